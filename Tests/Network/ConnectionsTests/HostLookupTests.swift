import Dispatch
import MartletConnections
import NIOCore
import NIOPosix
import Synchronization
import TestSupport
import Testing

@Suite struct HostLookupTests {
    private let loop = MultiThreadedEventLoopGroup.singleton.next()

    private struct Silence: Error {}

    private final class Names: Sendable {
        let asked = Mutex<[String]>([])
        let answer = DispatchSemaphore(value: 0)
    }

    private func connect(_ lookups: HostLookups, _ host: String, _ port: Int) -> EventLoopFuture<any Channel> {
        lookups.connect(
            ClientBootstrap(group: loop).connectTimeout(TimeAmount(patience)), to: host, port: port, on: loop)
    }

    private func withPort(_ body: (Int) async throws -> Void) async throws {
        let server = try await ServerBootstrap(group: loop).bind(host: "127.0.0.1", port: 0).get()
        defer { server.close(promise: nil) }
        try await body(try #require(server.localAddress?.port))
    }

    @Test func silentNamesDelayNoOtherHost() async throws {
        let names = Names()
        let lookups = HostLookups { host, port in
            names.asked.withLock { $0.append(host) }
            if host == "alive" { return [try SocketAddress(ipAddress: "127.0.0.1", port: port)] }
            names.answer.wait()
            throw Silence()
        }
        try await withPort { port in
            let dead = (0..<8).map { "dead\($0)" }
            let attempts = (dead + dead).map { connect(lookups, $0, port) }
            for host in ["127.0.0.1", "alive", "alive"] { try await connect(lookups, host, port).get().close() }
            for _ in attempts { names.answer.signal() }
            for attempt in attempts { await #expect(throws: NIOConnectionError.self) { try await attempt.get() } }
            #expect(names.asked.withLock { $0.sorted() } == ["alive", "alive"] + dead)
        }
    }

    @Test func theSystemIsAsked() async throws {
        try await withPort { port in
            try await connect(.system, "localhost", port).get().close()
            // No valid name, so that no name server is asked.
            let error = await #expect(throws: NIOConnectionError.self) {
                try await connect(.system, "a..b", port).get()
            }
            #expect(error.map(NetworkErrorText.text) == "dial tcp: lookup a..b: no such host")
        }
    }
}
