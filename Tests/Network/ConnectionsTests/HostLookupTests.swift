import Dispatch
import MartletConnections
import MartletPlatformLinux
import NIOCore
import NIOPosix
import Synchronization
import TestSupport
import Testing

@Suite(.needsOwnProcess) struct HostLookupTests {
    private let loop = MultiThreadedEventLoopGroup.singleton.next()

    private final class Names: Sendable {
        let asked = Mutex<[String]>([])
        let answer = DispatchSemaphore(value: 0)
    }

    private func connect(_ lookups: NameService, _ host: String, _ port: Int) -> EventLoopFuture<any Channel> {
        ClientBootstrap(group: loop).connectTimeout(TimeAmount(patience)).dial(
            host, port: port, on: loop, names: lookups)
    }

    private func withPort(_ body: (Int) async throws -> Void) async throws {
        let server = try await ServerBootstrap(group: loop).bind(host: "127.0.0.1", port: 0).get()
        defer { server.close(promise: nil) }
        try await body(try #require(server.localAddress?.port))
    }

    @Test func silentNamesDelayNoOtherHost() async throws {
        let names = Names()
        let addresses = SharedLookups<[String]>(deadline: patience) { host in
            names.asked.withLock { $0.append(host) }
            if host == "alive" { return .success(["127.0.0.1"]) }
            names.answer.wait()
            return .failure(NameServiceError(name: host, reason: "silence"))
        }
        let lookups = NameService(addresses: addresses, names: addresses)
        try await withPort { port in
            let dead = (0..<8).map { "dead\($0)" }
            let attempts = (dead + dead).map { connect(lookups, $0, port) }
            for host in ["127.0.0.1", "alive"] { try await connect(lookups, host, port).get().close() }
            for _ in attempts { names.answer.signal() }
            for attempt in attempts { await #expect(throws: NIOConnectionError.self) { try await attempt.get() } }
            #expect(names.asked.withLock { $0.sorted() } == ["alive"] + dead)
        }
    }

    /// Nobody listens, so the failures show the order of the attempts.
    @Test(arguments: [["127.0.0.1", "::1"], ["::1", "127.0.0.1"]])
    func theFirstAddressIsDialledFirst(_ found: [String]) async throws {
        let addresses = SharedLookups<[String]> { _ in .success(found) }
        let error = await #expect(throws: NIOConnectionError.self) {
            try await connect(NameService(addresses: addresses, names: addresses), "a.test", LoopbackPorts.next()).get()
        }
        #expect(error?.connectionErrors.map(\.target.ipAddress) == found)
    }

    @Test func anAddressWithAnUnknownZoneLeavesTheOthers() async throws {
        let addresses = SharedLookups<[String]> { _ in .success(["fe80::1%missing0", "127.0.0.1"]) }
        try await withPort { port in
            try await connect(NameService(addresses: addresses, names: addresses), "a.test", port).get().close()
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
