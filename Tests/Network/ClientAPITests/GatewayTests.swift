import Base
import Foundation
import HTTPTestSupport
import MartletClientAPI
import MartletEtcdProto
import MartletMemberCore
import MartletMemberRuntime
import NIOCore
import NIOPosix
import Platform
import SwiftProtobuf
import Synchronization
import TestSupport
import Testing

/// The JSON gateway over real sockets, with a member that a test answers for.
@Suite(.needsOwnProcess) struct GatewayTests {
    private func serve(
        _ member: FakeMember, _ change: (inout ClientServer.Configuration) -> Void = { _ in },
        _ body: (Int) async throws -> Void
    ) async throws {
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        var configuration = ClientServer.Configuration()
        change(&configuration)
        let server = ClientServer(
            configuration: configuration, member: member, group: group, authentication: passwords,
            processStatistics: { ProcessStatistics() }, logger: silent)
        let address = try await server.serveClients(at: .tcp(host: "127.0.0.1", port: 0))
        try await body(try #require(address?.port))
        await server.shutdown(drain: .milliseconds(200))
        try await group.shutdownGracefully()
    }

    /// The member's requests, once there are so many.
    private func requests(_ member: FakeMember, _ count: Int) async throws -> [ClientRequest] {
        _ = await becomesTrue { member.submissions.joined().count >= count }
        let requests = member.submissions.flatMap { $0 }
        try #require(requests.count == count)
        return requests
    }

    private static let found = Etcdserverpb_RangeResponse.with {
        $0.header = .with { $0.revision = 7 }
        $0.kvs = [.with { $0.key = Data("foo".utf8) }]
        $0.count = 1
    }

    @Test func aCall() async throws {
        let member = FakeMember()
        try await serve(member) { port in
            let socket = try await HTTPSocket(port: port)
            try await socket.post("/v3/kv/range", #"{"key":"Zm9v","limit":"3"}"#)
            let request = try await requests(member, 1)[0]
            guard case .range(let message) = request.body else { throw Unexpected(request.body) }
            let range = try Etcdserverpb_RangeRequest(serializedBytes: message)
            #expect(range == .with { ($0.key, $0.limit) = (Data("foo".utf8), 3) })
            member.answer([(request.callID, .success(try Self.found.serializedBytes()))])
            let body = #"{"header":{"revision":"7"},"kvs":[{"key":"Zm9v"}],"count":"1"}"#
            let text = try await socket.wait { $0.hasSuffix(body) }
            for line in [
                "HTTP/1.1 200 OK", "Content-Type: application/json", "Grpc-Metadata-Content-Type: application/grpc",
                "Access-Control-Allow-Origin: *", "Content-Length: \(body.utf8.count)",
            ] {
                #expect(text.contains("\(line)\r\n"), "\(line)")
            }
            await socket.close()
        }
    }

    private struct Unexpected: Error {
        init(_ body: ClientRequest.Body) {}
    }

    /// Many requests in one read, and many connections: all answers come, in order.
    @Test func manyCalls() async throws {
        let member = FakeMember()
        try await serve(member) { port in
            var sockets: [HTTPSocket] = []
            for _ in 0..<10 { sockets.append(try await HTTPSocket(port: port)) }
            let request = "POST /v3beta/kv/range HTTP/1.1\r\nHost: a\r\nContent-Length: 14\r\n\r\n"
            for socket in sockets {
                try await socket.send((1...5).map { request + #"{"key":"Zm9\#($0)"}"# }.joined())
            }
            for round in 1...5 {
                let requests = try await requests(member, 10 * round).suffix(10)
                member.answer(
                    requests.map { request in
                        guard case .range(let message) = request.body else { return (request.callID, .success([])) }
                        // The key, as the response's.
                        var response: [UInt8] = []
                        Wire.appendBytesField(2, message, to: &response)
                        return (request.callID, .success(response))
                    })
            }
            for socket in sockets {
                let text = try await socket.wait { $0.contains(#""key":"Zm95""#) }
                let keys = text.matches(of: /"key":"(\w+)"/).map(\.output.1)
                #expect(keys == (1...5).map { "Zm9\($0)" })
                await socket.close()
            }
        }
    }

    struct Refusal: Sendable, CustomTestStringConvertible {
        var request: String
        var status: String
        var body: String
        var testDescription: String { request }

        init(_ request: String, _ status: String, _ code: Int, _ message: String) {
            self.request = request
            self.status = status
            body = #"{"error":"\#(message)","code":\#(code),"message":"\#(message)"}"#
        }
    }

    static let refusals = [
        Refusal("POST /v3/nope", "404 Not Found", 5, "Not Found"),
        Refusal("POST /v3/kv/range/", "404 Not Found", 5, "Not Found"),
        Refusal("GET /v3/", "404 Not Found", 5, "Not Found"),
        Refusal("GET /v3/kv/range", "405 Method Not Allowed", 12, "Method Not Allowed"),
        Refusal("PUT /v3/kv/put", "405 Method Not Allowed", 12, "Method Not Allowed"),
        Refusal("DELETE /v3beta/kv/put?a=b", "405 Method Not Allowed", 12, "Method Not Allowed"),
        Refusal("POST /v3/kv/range", "400 Bad Request", 3, "etcdserver: key is not provided"),
        Refusal("POST /v3/kv/put?key=a", "400 Bad Request", 3, "etcdserver: key is not provided"),
    ]

    @Test(arguments: refusals) func refuses(refusal: Refusal) async throws {
        try await serve(FakeMember()) { port in
            let socket = try await HTTPSocket(port: port)
            try await socket.send("\(refusal.request) HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n")
            let text = try await socket.waitForEnd()
            #expect(text.hasPrefix("HTTP/1.1 \(refusal.status)\r\n") && text.hasSuffix("\r\n\r\n\(refusal.body)"))
            #expect(text.contains("Content-Type: application/json\r\n"))
            #expect(text.contains("Access-Control-Allow-Origin: *\r\n"))
        }
    }

    @Test(arguments: [
        (EtcdError.compacted, "400 Bad Request"), (.leaseNotFound, "404 Not Found"),
        (.noLeader, "503 Service Unavailable"),
        (.noSpace, "429 Too Many Requests"), (.tooManyRequests, "500 Internal Server Error"),
        (.corrupt, "500 Internal Server Error"), (EtcdError(.permissionDenied, "etcdserver: \"no\""), "403 Forbidden"),
        (EtcdError(.unauthenticated, "etcdserver: invalid auth token"), "401 Unauthorized"),
    ])
    func errorsOfTheServices(_ error: EtcdError, _ status: String) async throws {
        let member = FakeMember()
        try await serve(member) { port in
            let socket = try await HTTPSocket(port: port)
            try await socket.post("/v3/kv/range", #"{"key":"Zm9v"}"#)
            member.answer([(try await requests(member, 1)[0].callID, .failure(error))])
            let text = try await socket.wait { $0.hasSuffix("}") }
            #expect(text.hasPrefix("HTTP/1.1 \(status)\r\n"))
            let body = try JSON.parse((text.split(separator: "\r\n").last ?? "").utf8)
            #expect(body["error"]?.string == error.message && body["message"]?.string == error.message)
            #expect(body["code"]?.unsigned == UInt64(error.code.rawValue))
            #expect(text.contains("Www-Authenticate: \(error.message)") == (error.code == .unauthenticated))
            // The connection goes on.
            try await socket.post("/v3/kv/range", #"{"key":"Zm9v"}"#)
            member.answer([(try await requests(member, 2)[1].callID, .success([0x20, 1]))])
            try await socket.wait { $0.hasSuffix(#"{"count":"1"}"#) }
            await socket.close()
        }
    }

    @Test func bodiesAreLimited() async throws {
        let member = FakeMember()
        try await serve(member, { $0.maxRequestBytes = 1000 }) { port in
            let limit = 1000 + 512 << 10
            for (size, words) in [
                (limit, "grpc: received message larger than max"), (20 * limit, "a message of more than"),
            ] {
                let socket = try await HTTPSocket(port: port)
                let value = String(repeating: "AAAA", count: (size + 2) / 3)
                try await socket.post("/v3/kv/put", #"{"key":"Zm9v","value":"\#(value)"}"#)
                let text = try await socket.wait { $0.hasSuffix("}") }
                #expect(text.hasPrefix("HTTP/1.1 429 Too Many Requests\r\n") && text.contains(words), "\(text)")
                // What is left of the request is passed over.
                try await socket.post("/v3/kv/put", "{}")
                try await socket.wait { $0.contains("key is not provided") }
                await socket.close()
            }
            #expect(member.submissions.isEmpty)
        }
    }

    @Test func waitsForPermissionToSend() async throws {
        try await serve(FakeMember()) { port in
            let socket = try await HTTPSocket(port: port)
            try await socket.send(
                "POST /v3/kv/put HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\nExpect: 100-continue\r\n\r\n")
            try await socket.wait { $0 == "HTTP/1.1 100 Continue\r\n\r\n" }
            try await socket.send("{}")
            try await socket.wait { $0.contains("HTTP/1.1 400 Bad Request\r\n") }
            await socket.close()
        }
    }

    @Test func metadata() async throws {
        let member = FakeMember()
        try await serve(member) { port in
            let socket = try await HTTPSocket(port: port)
            try await socket.post("/v3/kv/range", #"{"key":"Zm9v"}"#, "grpc-metadata-HasLeader: true\r\n")
            let request = try await requests(member, 1)[0]
            #expect(request.requiresLeader)
            member.answer([(request.callID, .success([]))])
            try await socket.wait { $0.hasSuffix("{}") }
            for (timeout, status) in [("1n", "504 Gateway Timeout"), ("50m", "504 Gateway Timeout"), ("x", "400 Bad")] {
                let socket = try await HTTPSocket(port: port)
                try await socket.post("/v3/kv/range", #"{"key":"Zm9v"}"#, "Grpc-Timeout: \(timeout)\r\n")
                let text = try await socket.wait { $0.hasSuffix("}") }
                #expect(text.hasPrefix("HTTP/1.1 \(status)"))
                await socket.close()
            }
            await socket.close()
        }
    }

    // MARK: Streams

    private static let alive = Etcdserverpb_LeaseKeepAliveResponse.with { ($0.id, $0.ttl) = (5, 60) }
    private static let aliveLine = #"{"result":{"ID":"5","TTL":"60"}}"#

    /// Requests that come in pieces, cut anywhere, each answered at once; the call ends with the request.
    @Test func aStream() async throws {
        let member = FakeMember()
        try await serve(member) { port in
            let socket = try await HTTPSocket(port: port)
            try await socket.send(
                "POST /v3/lease/keepalive HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\nConnection: close\r\n\r\n"
            )
            // Each part, and how many requests have ended by then.
            let parts = [
                (#"{"ID":"5"#, 0), (#""} {"ID""#, 1), (#":5}"#, 2), ("\n", 2),
                (#"{"\u0049D":5,"x":"}{\"\\"}{"ID":5}"#, 4),
            ]
            var answered = 0
            for (part, count) in parts {
                try await socket.send("\(String(part.utf8.count, radix: 16))\r\n\(part)\r\n")
                for request in try await requests(member, count).dropFirst(answered) {
                    member.answer([(request.callID, .success(try Self.alive.serializedBytes()))])
                }
                answered = count
                try await socket.wait { $0.ranges(of: Self.aliveLine + "\n").count == count }
            }
            try await socket.send("0\r\n\r\n")
            let text = try await socket.waitForEnd()
            #expect(text.hasPrefix("HTTP/1.1 200 OK\r\n") && text.hasSuffix("\r\n0\r\n\r\n"))
            #expect(text.lowercased().contains("transfer-encoding: chunked\r\n"))
        }
    }

    @Test func serverSentEvents() async throws {
        let member = FakeMember()
        try await serve(member) { port in
            let socket = try await HTTPSocket(port: port)
            try await socket.post("/v3/lease/keepalive", #"{"ID":5}"#, "Accept: text/event-stream\r\n")
            let request = try await requests(member, 1)[0]
            member.answer([(request.callID, .success(try Self.alive.serializedBytes()))])
            let text = try await socket.wait { $0.hasSuffix("0\r\n\r\n") }
            #expect(
                text.contains("data: \(Self.aliveLine)\n\n") && text.contains("Content-Type: text/event-stream\r\n"))
            await socket.close()
        }
    }

    @Test func errorsOfStreams() async throws {
        let member = FakeMember()
        let words = #""message":"etcdserver: no leader","grpc_code":14,"http_code":503"#
        try await serve(member) { port in
            let first = try await HTTPSocket(port: port)
            try await first.post("/v3/lease/keepalive", #"{"ID":5}"#)
            let callID = try await requests(member, 1)[0].callID
            member.answer([(callID, .failure(.noLeader))])
            let early = try await first.wait { $0.contains(words) }
            #expect(early.hasPrefix("HTTP/1.1 503 "))

            // Behind a result.
            let second = try await HTTPSocket(port: port)
            try await second.post("/v3/lease/keepalive", #"{"ID":5}{"ID":5}"#)
            let callIDs = try await requests(member, 3).map(\.callID)
            member.answer([(callIDs[1], .success(try Self.alive.serializedBytes()))])
            try await second.wait { $0.contains(Self.aliveLine) }
            member.answer([(callIDs[2], .failure(.noLeader))])
            let late = try await second.wait { $0.contains(words) }
            #expect(late.hasPrefix("HTTP/1.1 200 "))

            let third = try await HTTPSocket(port: port)
            try await third.post("/v3/lease/keepalive", "7")
            let refused = try await third.wait { $0.contains("expected an object") }
            #expect(refused.hasPrefix("HTTP/1.1 400 "))
            await first.close()
            await second.close()
            await third.close()
        }
    }

    /// The services hear at once of a stream's client that closes its side.
    @Test func clientsThatGoAway() async throws {
        let member = FakeMember()
        try await serve(member) { port in
            let socket = try await HTTPSocket(port: port)
            try await socket.post("/v3/lease/keepalive", #"{"ID":5}"#)
            _ = try await requests(member, 1)
            await socket.close()
            let count =
                #"grpc_server_handled_total{grpc_code="Canceled",grpc_method="LeaseKeepAlive","#
                + #"grpc_service="etcdserverpb.Lease",grpc_type="bidi_stream"} 1"#
            let hasEnded = try await becomesTrue {
                let socket = try await HTTPSocket(port: port)
                try await socket.send("GET /metrics HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n")
                return try await socket.waitForEnd().contains(count)
            }
            #expect(hasEnded)
        }
    }

    // MARK: Around it

    @Test func canBeSwitchedOff() async throws {
        try await serve(FakeMember(), { $0.hasGateway = false }) { port in
            for path in ["/v3/kv/range", "/openapi.json"] {
                let socket = try await HTTPSocket(port: port)
                try await socket.post(path, "{}", "Connection: close\r\n")
                #expect(try await socket.waitForEnd().hasSuffix("404 page not found\n"))
            }
        }
    }

    @Test func accessControl() async throws {
        let change: (inout ClientServer.Configuration) -> Void = {
            $0.allowedHosts = ["a"]
            $0.corsOrigins = ["http://page"]
        }
        try await serve(FakeMember(), change) { port in
            for (host, origin, status, isOpen) in [
                ("a", "http://page", "400", true), ("a:1", "http://other", "403", false),
                ("b", "http://page", "421", false),
            ] {
                let socket = try await HTTPSocket(port: port)
                try await socket.send(
                    "POST /v3/kv/range HTTP/1.1\r\nHost: \(host)\r\nOrigin: \(origin)\r\nConnection: close\r\n"
                        + "Content-Length: 2\r\n\r\n{}")
                let text = try await socket.waitForEnd()
                #expect(text.hasPrefix("HTTP/1.1 \(status)"))
                #expect(text.contains("Access-Control-Allow-Origin: http://page\r\n") == isOpen)
            }
        }
    }

    /// Every path, and every schema that something refers to.
    @Test func openAPIDocument() async throws {
        try await serve(FakeMember()) { port in
            let socket = try await HTTPSocket(port: port)
            try await socket.send("GET /openapi.json HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n")
            let text = try await socket.waitForEnd()
            let body = try #require(text.firstRange(of: "\r\n\r\n")).upperBound
            let document = try JSON.parse(text[body...].utf8)
            #expect(document["openapi"]?.string == "3.0.3" && document["info"]?["version"]?.string == "3.7.1")
            let paths = try #require(document["paths"]?.members).map(\.name)
            #expect(paths.count == 51 && paths.contains("/v3/kv/range") && Set(paths).count == paths.count)
            let schemas = Set(try #require(document["components"]?["schemas"]?.members).map(\.name))
            let references = text.matches(of: /"\$ref":"#\/components\/schemas\/([^"]+)"/).map { String($0.output.1) }
            #expect(Set(references).isSubset(of: schemas) && references.count > 150)
        }
    }
}
