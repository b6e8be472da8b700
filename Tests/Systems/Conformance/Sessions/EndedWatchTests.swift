import Foundation
import MartletEtcdProto
import MartletHTTP2
import SwiftProtobuf
import Synchronization
import TestSupport
import Testing

/// The ID of a watch that the server has ended, at a member and at `martlet grpc-proxy`.
@Suite(.serialized, .needsOwnProcess) struct EndedWatchTests {
    /// A watch stream that describes each response in a word, followed by the watch's ID.
    private final class Stream: Sendable {
        private final class Log: Sendable { let lines = Mutex<[String]>([]) }

        private let log: Log
        private let stream: GRPCClientStream

        init(_ client: UnaryClient) {
            let log = Log()
            self.log = log
            stream = client.open("/etcdserverpb.Watch/Watch") { event in
                guard case .message(let bytes) = event,
                    let response = try? Etcdserverpb_WatchResponse(serializedBytes: bytes)
                else { return }
                let end: String = response.compactRevision != 0 ? "compacted" : "cancelled"
                let word: String = response.canceled ? end : response.created ? "created" : "event"
                log.lines.withLock { $0.append("\(word) \(response.watchID)") }
            }
        }

        func create(_ key: String, id: Int64, from start: Int64 = 0) throws {
            var request = Etcdserverpb_WatchRequest()
            request.createRequest.key = Data(key.utf8)
            request.createRequest.watchID = id
            request.createRequest.startRevision = start
            stream.send(try request.serializedBytes())
        }

        func cancel(_ id: Int64) throws {
            stream.send(try Etcdserverpb_WatchRequest.with { $0.cancelRequest.watchID = id }.serializedBytes())
        }

        /// Waits for `count` responses that begin with `word`, and returns all responses since the last call.
        func take(_ count: Int = 1, _ word: String) async -> [String] {
            _ = await becomesTrue { log.lines.withLock { $0.count { $0.hasPrefix(word) } } >= count }
            return log.lines.withLock { lines in
                defer { lines = [] }
                return lines
            }
        }
    }

    private func withStream(
        throughProxy: Bool, _ body: (Stream, _ member: UnaryClient) async throws -> Void
    ) async throws {
        guard let martlet = Programs.martlet(for: "ended watches") else { return }
        try await withServer(martlet, arguments: ["--unsafe-no-fsync"]) { server in
            let member = try await UnaryClient.connect(to: server)
            for request in [EdgeCase.put("k"), EdgeCase.put("k"), EdgeCase.put("k"), EdgeCase.compact(4)] {
                _ = try await member.call(request)
            }
            var client: UnaryClient = member
            var proxy: ChildProcess?
            defer { proxy?.signal(.kill) }
            if throughProxy {
                let port: Int = LoopbackPorts.next()
                let log: String = server.options.dataDirectory + "/proxy.log"
                let flags: [String] = ["--endpoints", server.endpoint, "--listen-addr", "127.0.0.1:\(port)"]
                proxy = try ChildProcess(
                    martlet.path, ["grpc-proxy", "start"] + flags, outputPath: log, errorPath: log)
                let hasStarted: Bool = await becomesTrue {
                    (try? String(contentsOfFile: log, encoding: .utf8))?.contains("started gRPC proxy") == true
                }
                try #require(hasStarted)
                client = try await UnaryClient.connect(port: port, security: nil)
            }
            try await body(Stream(client), member)
            if throughProxy { await client.close() }
            await member.close()
        }
    }

    @Test(arguments: [false, true]) func theClientMayUseItAgain(throughProxy: Bool) async throws {
        try await withStream(throughProxy: throughProxy) { stream, member in
            // The first watch starts before the compaction, and the second far ahead of the cluster.
            for start: Int64 in [2, 1_000_000] {
                try stream.create("k", id: 7, from: start)
                let responses: [String] = await stream.take(1, "compacted")
                try #require(responses == ["created 7", "compacted 7"])
            }
            try stream.create("k", id: 7)
            #expect(await stream.take(1, "created") == ["created 7"])
            _ = try await member.call(EdgeCase.put("k"))
            #expect(await stream.take(1, "event") == ["event 7"])
        }
    }

    @Test(arguments: [false, true]) func aLateCancellationEndsNoOtherWatch(throughProxy: Bool) async throws {
        try await withStream(throughProxy: throughProxy) { stream, member in
            try stream.create("k", id: 1, from: 2)
            #expect(await stream.take(1, "compacted") == ["created 1", "compacted 1"])
            // The server chooses these IDs, and would count up from 0.
            for _ in 0..<2 { try stream.create("k", id: 0) }
            try stream.cancel(1)
            try stream.create("other", id: 9)
            let created: [String] = await stream.take(3, "created")
            try #require(!created.contains("created 1"))
            _ = try await member.call(EdgeCase.put("k"))
            #expect(await stream.take(2, "event").count == 2)
        }
    }
}
