import Base
import Foundation
import HTTP2TestSupport
import HTTPTestSupport
import MartletEtcdProto
import NIOCore
import SwiftProtobuf
import TestSupport
import Testing

/// The JSON gateway beside that of etcd 3.5.1, and under clients that mean it no good.
@Suite(.serialized, .needsOwnProcess) struct GatewayTests {
    @Test func answersAgreeWithEtcd() async throws {
        let purpose = "the JSON gateway"
        guard let martlet = Programs.martlet(for: purpose), let etcd = Programs.etcd35(for: purpose) else { return }
        let expected = try await answers(etcd)
        let found = try await answers(martlet)
        for ((step, expected), found) in zip(zip(GatewayStep.script, expected), found) {
            if let difference = step.difference {
                #expect(found.status == difference.status, "\(step): \(difference.reason)")
                #expect(step.comparable(found) != step.comparable(expected), "no difference any more: \(step)")
            } else {
                #expect(step.comparable(found) == step.comparable(expected), "\(step)")
            }
            #expect(
                found.headers["access-control-allow-origin"] == expected.headers["access-control-allow-origin"])
        }
        // The control: the script has done something.
        #expect(expected.count(where: { $0.status == 200 }) > 30 && expected.count(where: { $0.status == 400 }) > 10)
    }

    private func answers(_ program: ServerProgram) async throws -> [RawHTTP.Answer] {
        try await withServer(program) { server in
            var answers: [RawHTTP.Answer] = []
            for step in GatewayStep.script {
                let answer = try await RawHTTP.ask(
                    step.method, step.path, port: server.options.clientPort, headers: step.headers,
                    body: Array(step.body.utf8))
                answers.append(try #require(answer, "\(program), \(step)"))
            }
            return answers
        }
    }

    // MARK: Watches

    private static let create = #"{"create_request":{"key":"YQ==","range_end":"Yg==","start_revision":"1"}}"#

    /// Two watches on one request, each event on a line of its own; the request ends before the answer.
    @Test func watchesAgreeWithEtcd() async throws {
        let purpose = "watches through the JSON gateway"
        guard let martlet = Programs.martlet(for: purpose), let etcd = Programs.etcd35(for: purpose) else { return }
        let expected = try await watch(etcd)
        #expect(try await watch(martlet) == expected)
        #expect(expected.count == 6)
    }

    private func watch(_ program: ServerProgram) async throws -> [String] {
        try await withServer(program) { server in
            let port = server.options.clientPort
            try await put("a1", port)
            let socket = try await HTTPSocket(port: port)
            try await socket.post(
                "/v3/watch", Self.create + "\n" + #"{"create_request":{"key":"YTI=","watch_id":"7"}}"#)
            try await socket.wait { text in
                text.ranges(of: #""created":true"#).count == 2 && text.contains(#""events":["#)
            }
            for key in ["a2", "a1"] { try await put(key, port) }
            let text = try await socket.wait { $0.ranges(of: #""events":["#).count == 4 }
            await socket.close()
            // The two watches' events come in any order.
            let step = GatewayStep.post("watch")
            return text.split(whereSeparator: \.isNewline).compactMap { line in
                (try? JSON.parse(line.utf8)).flatMap { $0["result"] == nil ? nil : step.normal($0).text }
            }.sorted()
        }
    }

    private func put(_ key: String, _ port: Int) async throws {
        let body = #"{"key":"\#(Data(key.utf8).base64EncodedString())"}"#
        let answer = try await RawHTTP.ask("POST", "/v3/kv/put", port: port, body: Array(body.utf8))
        #expect(answer?.status == 200)
    }

    @Test func serverSentEvents() async throws {
        guard let martlet = Programs.martlet(for: "server-sent events") else { return }
        try await withServer(martlet) { server in
            let port = server.options.clientPort
            let socket = try await HTTPSocket(port: port)
            try await socket.post("/v3/watch", Self.create, "Accept: text/event-stream\r\n")
            try await socket.wait { $0.contains(#""created":true"#) }
            try await put("a1", port)
            let text = try await socket.wait { $0.contains(#""key":"YTE=""#) && $0.hasSuffix("\n\n\r\n") }
            #expect(text.contains("Content-Type: text/event-stream\r\n"))
            #expect(text.ranges(of: #"data: {"result":{"#).count == 2)
            await socket.close()

            // A browser whose connection has failed: it goes on behind the last event that it has seen.
            let id = try #require(text.firstMatch(of: /id: (\d+)/)).output.1
            try await put("a2", port)
            let again = try await HTTPSocket(port: port)
            let parameter = Self.create.addingPercentEncoding(withAllowedCharacters: .alphanumerics) ?? ""
            try await again.send(
                "GET /v3/watch?request=\(parameter) HTTP/1.1\r\nHost: localhost\r\nAccept: text/event-stream\r\n"
                    + "Last-Event-ID: \(id)\r\n\r\n")
            let rest = try await again.wait { $0.contains(#""key":"YTI=""#) }
            #expect(!rest.contains(#""key":"YTE=""#))
            await again.close()
        }
    }

    // MARK: Other ways than HTTP/1.1

    @Test func webSocketsAgreeWithEtcd() async throws {
        let purpose = "WebSockets"
        guard let martlet = Programs.martlet(for: purpose), let etcd = Programs.etcd35(for: purpose) else { return }
        for program in [etcd, martlet] {
            try await withServer(program) { server in
                let port = server.options.clientPort
                let socket = try await HTTPSocket(port: port)
                try await socket.send(
                    "GET /v3/watch HTTP/1.1\r\nHost: 127.0.0.1\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
                        + "Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n")
                // The example of RFC 6455, section 1.3.
                try await socket.wait { $0.hasPrefix("HTTP/1.1 101 ") && $0.contains("s3pPLMBiTxaQ9kYGzzhZRbK+xOo=") }
                for (count, key) in [(1, "YTE="), (2, "YTI=")] {
                    try await socket.send(Self.webSocketText(#"{"create_request":{"key":"\#(key)"}}"#))
                    try await socket.wait { $0.ranges(of: #""created":true"#).count == count }
                }
                for key in ["a1", "a2"] { try await put(key, port) }
                let text = try await socket.wait { $0.contains("YTE=") && $0.contains("YTI=") }
                #expect(text.ranges(of: #"{"result":{"#).count == 4, "\(program): \(text)")
                await socket.close()
            }
        }
    }

    /// One frame from a client, which has to mask it; by zeros here.
    private static func webSocketText(_ text: String) -> [UInt8] {
        [0x81, 0x80 | UInt8(text.utf8.count), 0, 0, 0, 0] + Array(text.utf8)
    }

    /// etcd serves them over TLS only.
    @Test func requestsOverHTTP2() async throws {
        guard let martlet = Programs.martlet(for: "JSON over HTTP/2") else { return }
        try await withServer(martlet) { server in
            let port = server.options.clientPort
            try await put("a1", port)
            func ask(_ path: String, _ body: String, lines: Int = .max) async throws -> [ReceivedFrame] {
                let fields = Call.fields(path, [("content-type", "application/json"), ("te", "")])
                let request = Frame.hello + Frame.headers(1, fields) + Frame.data(1, Array(body.utf8), end: true)
                return try await FrameSocket.exchange(port: port, request) { frames in
                    frames.count { $0.type == 0 } >= lines
                }
            }
            let range = try await ask("/v3/kv/range", #"{"key":"YTE="}"#)
            #expect(range.first?.fields[":status"] == "200" && range.last?.endsStream == true)
            let body = try JSON.parse(range.filter { $0.type == 0 }.flatMap(\.payload))
            #expect(body["count"]?.string == "1")
            #expect(try await ask("/version", "").first?.fields[":status"] == "405")

            let watch = try await ask("/v3/watch", Self.create, lines: 2).filter { $0.type == 0 }
            #expect(watch.count == 2 && watch.allSatisfy { $0.payload.last == UInt8(ascii: "\n") && !$0.endsStream })
        }
    }

    /// Every example of the guide, as it is written there but for the port and the duration of watches.
    @Test func examplesOfTheGuideRun() async throws {
        guard let martlet = Programs.martlet(for: "the guide's examples") else { return }
        let guide = try String(contentsOfFile: "\(PackageFiles.root)/docs/using/http.md", encoding: .utf8)
        let examples = guide.split(separator: "```", omittingEmptySubsequences: false).enumerated()
            .filter { $0.offset % 2 == 1 }.map(\.element)
        #expect(examples.count > 7)
        // A watch runs until its first event, however long that takes.
        let timeout = #"timeout() { shift; hash $1 || return 127; exec < <(exec "$@"); sed /events/q; kill $!; }"#
        try await withServer(martlet) { server in
            for example in examples {
                let script = String(example).replacing(":2379", with: ":\(server.options.clientPort)")
                let result = try await Subprocess.run("/bin/bash", ["-euc", timeout + "\n" + script])
                if result.status == 127 {
                    Skip.part("an example of the guide (\(result.errorText.split(separator: "\n").last ?? ""))")
                    continue
                }
                #expect(result.status == 0 && !result.output.isEmpty, "\(script)\n\(result.errorText)")
                #expect(example.contains("compaction") == result.text.contains(#""error""#), "\(result.text)")
            }
        }
    }

    // MARK: Clients that mean no good

    /// Watches whose clients do not read cost little memory, and do not hold up others.
    @Test func watchesThatAreNotRead() async throws {
        guard let martlet = Programs.martlet(for: "watches that are not read") else { return }
        try await withServer(martlet) { server in
            let client = try await UnaryClient.connect(to: server)
            let put = KVRequest.put(
                .with {
                    $0.key = Data("a1".utf8)
                    $0.value = Data(count: 1 << 20)
                })
            /// By how much the memory grows with 50 puts: the log keeps these without watches, too.
            func growth() async throws -> Int {
                let before = try #require(server.anonymousBytes)
                for _ in 0..<50 {
                    guard case .put = try await client.call(put) else {
                        Issue.record("a put was refused")
                        break
                    }
                }
                // The last changes are in memory until they are committed.
                try await Task.sleep(for: .milliseconds(500))
                return try #require(server.anonymousBytes) - before
            }
            let usual = try await growth()
            var idle: [HTTPSocket] = []
            for _ in 0..<20 {
                let socket = try await HTTPSocket(port: server.options.clientPort, reads: false)
                try await socket.post("/v3/watch", Self.create)
                idle.append(socket)
            }
            // Their events take 1,400 MB in JSON.
            let watched = try await growth()
            #expect(watched < usual + 100 << 20, "\(watched), without watches \(usual)")
            for socket in idle { await socket.close() }
            await client.close()
        }
    }

    /// Bodies that are too large, too deep, cut off or slow; the member serves others all the while.
    @Test func hostileBodies() async throws {
        guard let martlet = Programs.martlet(for: "hostile bodies") else { return }
        try await withServer(martlet) { server in
            let port = server.options.clientPort
            // Each begins a request and never ends it.
            var slow: [HTTPSocket] = []
            for _ in 0..<100 {
                let socket = try await HTTPSocket(port: port)
                try await socket.send("POST /v3/kv/put HTTP/1.1\r\nHost: a\r\nContent-Length: 1000\r\n\r\n{\"key\"")
                slow.append(socket)
            }
            let before = try #require(server.residentBytes)
            let large = Array(#"{"key":"YQ==","value":""#.utf8) + [UInt8](repeating: 65, count: 100 << 20)
            #expect(try await status("/v3/kv/put", large, port) == 429)
            #expect(try #require(server.residentBytes) - before < 64 << 20)
            for (path, unit) in [("kv/txn", #"{"success":[{"request_txn":"#), ("kv/put", #"{"a":"#), ("watch", "[")] {
                let deep = Array(String(repeating: unit, count: 100_000).utf8)
                #expect(try await status("/v3/\(path)", deep, port) == 400)
            }
            #expect(try await status("/v3/kv/put", Array(#"{"key":"YQ=="}"#.utf8), port) == 200)
            for socket in slow { await socket.close() }
        }
    }

    /// A client that ends while it waits for a lock leaves the queue: the next one gets it.
    @Test func waitingClientsThatGoAway() async throws {
        guard let martlet = Programs.martlet(for: "clients that go away") else { return }
        try await withServer(martlet) { server in
            let port = server.options.clientPort
            func lock() async throws -> HTTPSocket {
                let socket = try await HTTPSocket(port: port)
                try await socket.post("/v3/lock/lock", #"{"name":"bA=="}"#)
                return socket
            }
            let holder = try await lock()
            let text = try await holder.wait { $0.hasSuffix("}") }
            let key = try #require(text.firstMatch(of: /"key":"([^"]+)"/)).output.1
            func queue() async throws -> [Substring] {
                let all = Array(#"{"key":"AA==","range_end":"AA=="}"#.utf8)
                let body = try await RawHTTP.ask("POST", "/v3/kv/range", port: port, body: all)?.body ?? ""
                return body.matches(of: /"key":"([^"]+)"/).map(\.1)
            }
            let gone = try await lock()
            #expect(try await becomesTrue { try await queue().count == 2 })
            await gone.close()
            // The holder's lease is the older one, so no expiry has this result.
            #expect(try await becomesTrue { try await queue() == [key] })
            let next = try await lock()
            try await holder.post("/v3/lock/unlock", #"{"key":"\#(key)"}"#)
            try await next.wait { $0.hasPrefix("HTTP/1.1 200 ") }
            await holder.close()
            await next.close()
        }
    }

    private func status(_ path: String, _ body: [UInt8], _ port: Int) async throws -> Int? {
        try await RawHTTP.ask("POST", path, port: port, body: body)?.status
    }
}
