import Foundation
import MartletEtcdProto
import MartletHTTP2
import NIOCore
import NIOPosix
import SwiftProtobuf
import TestSupport
import Testing

/// `--enable-distributed-tracing`: what a collector gets.
@Suite(.serialized, .needsOwnProcess) struct TracingTests {
    /// How often a text, as a field of a message, stands in messages.
    private func count(_ text: String, in bytes: [UInt8]) -> Int {
        let field = [UInt8(text.utf8.count)] + Array(text.utf8)
        return bytes.indices.count { bytes[$0...].starts(with: field) }
    }

    @Test func spansOfCallsAndTheirStages() async throws {
        guard let martlet = Programs.martlet(for: "spans") else { return }
        let collector = try await SpanCollector()
        let arguments = [
            "--enable-distributed-tracing", "--distributed-tracing-address=127.0.0.1:\(collector.port)",
            "--distributed-tracing-service-name=shop", "--distributed-tracing-sampling-rate=1000000",
        ]
        try await withServer(martlet, arguments: arguments) { server in
            let client = try await UnaryClient.connect(to: server)
            _ = try await client.call(.put(.with { $0.key = .init("a".utf8) }))
            _ = try await client.call(.range(.with { $0.key = .init("a".utf8) }))
            #expect(await becomesTrue { count("etcdserverpb.KV/Range", in: collector.received) > 0 })
            let spans = collector.received
            #expect(count("shop", in: spans) > 0)
            // Only changes have stages.
            for name in ["etcdserverpb.KV/Put", "etcdserverpb.KV/Range", "queue", "sync", "quorum", "apply"] {
                #expect(count(name, in: spans) == 1, "\(name)")
            }
            await client.close()
        }
        try await collector.stop()
    }

    @Test("Spans that still wait are sent before the process ends") func spansOfTheLastSecond() async throws {
        guard let martlet = Programs.martlet(for: "spans at the end") else { return }
        let collector = try await SpanCollector()
        let arguments = [
            "--enable-distributed-tracing", "--distributed-tracing-address=127.0.0.1:\(collector.port)",
            "--distributed-tracing-sampling-rate=1000000",
        ]
        try await withServer(martlet, arguments: arguments) { server in
            let client = try await UnaryClient.connect(to: server)
            _ = try await client.call(.range(.with { $0.key = .init("a".utf8) }))
            await client.close()
        }
        #expect(count("etcdserverpb.KV/Range", in: collector.received) == 1)
        try await collector.stop()
    }

    /// Without samples of its own the member records what clients record.
    @Test func tracesOfClientsGoOn() async throws {
        guard let martlet = Programs.martlet(for: "traces of clients") else { return }
        let collector = try await SpanCollector()
        let arguments = ["--enable-distributed-tracing", "--distributed-tracing-address=127.0.0.1:\(collector.port)"]
        try await withServer(martlet, arguments: arguments) { server in
            let connection = try await GRPCClientConnection.connect(
                host: "127.0.0.1", port: server.options.clientPort, group: MultiThreadedEventLoopGroup.singleton
            ).get()
            let parent = "4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7"
            for header in ["00-\(parent)-00", "x", "00-\(parent)-01"] {
                // A range of the key "a".
                _ = try await connection.call(
                    path: "/etcdserverpb.KV/Range", message: [0x0a, 1, 0x61], metadata: [("traceparent", header)]
                ).get()
            }
            #expect(await becomesTrue { !collector.received.isEmpty })
            #expect(count("etcdserverpb.KV/Range", in: collector.received) == 1)
            let trace: [UInt8] = [0x0a, 16, 0x4b, 0xf9, 0x2f, 0x35, 0x77]
            #expect(collector.received.indices.contains { collector.received[$0...].starts(with: trace) })
            try await connection.close().get()
        }
        try await collector.stop()
    }
}
