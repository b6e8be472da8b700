import MartletHTTP2
import NIOCore
import NIOPosix
import Synchronization
import TestSupport
import Testing

@Suite(.needsOwnProcess) struct ListenerTests {
    /// The loops on which connections were accepted, in order.
    private final class Accepted: Sendable {
        let loops = Mutex<[ObjectIdentifier]>([])
        func note(_ channel: any Channel) { loops.withLock { $0.append(ObjectIdentifier(channel.eventLoop)) } }
    }

    private func withServer(
        loops: Int, _ body: (GRPCServer, [any EventLoop], Int, Accepted) async throws -> Void
    ) async throws {
        let group = MultiThreadedEventLoopGroup(numberOfThreads: loops)
        let eventLoops = Array(group.makeIterator())
        let accepted = Accepted()
        let server = GRPCServer(group: group) { TestService(eventLoop: $0) }
        let channel = try await server.bind(host: "127.0.0.1", port: 0, security: .tls { accepted.note($0) }).get()
        let port = try #require(channel.localAddress?.port)
        try await body(server, eventLoops, port, accepted)
        await server.shutdown(drain: .zero)
        try await group.shutdownGracefully()
    }

    @Test("Connections that stay are spread evenly, and all of them are served, however they come")
    func spread() async throws {
        try await withServer(loops: 3) { server, loops, port, accepted in
            var clients: [GRPCClientConnection] = []
            let connections = (0..<60).map { _ in
                GRPCClientConnection.connect(
                    host: "127.0.0.1", port: port, group: MultiThreadedEventLoopGroup.singleton)
            }
            for connection in connections {
                let client = try await connection.get()
                clients.append(client)
                #expect(try await client.call(.echo, [7]).get() == [7])
            }
            let seen = accepted.loops.withLock { $0 }
            #expect(seen.count == 60)
            for loop in loops {
                #expect(seen.count { $0 == ObjectIdentifier(loop) } == 20)
            }
            for client in clients { try await client.close().get() }
        }
    }

    @Test("Connections that come and go in numbers are all accepted")
    func comingAndGoing() async throws {
        try await withServer(loops: 4) { _, loops, port, accepted in
            try await withThrowingTaskGroup(of: Void.self) { group in
                for _ in 0..<16 {
                    group.addTask {
                        for _ in 0..<150 {
                            let channel = try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
                                .connect(host: "127.0.0.1", port: port).get()
                            try await channel.close()
                        }
                    }
                }
                try await group.waitForAll()
            }
            let client = try await GRPCClientConnection.connect(
                host: "127.0.0.1", port: port, group: MultiThreadedEventLoopGroup.singleton
            ).get()
            #expect(try await client.call(.echo, [3]).get() == [3])
            try await client.close().get()
            // All of them have been taken: the last one waited behind the others.
            for loop in loops { try await loop.submit {}.get() }
            #expect(accepted.loops.withLock { $0.count } == 16 * 150 + 1)
        }
    }

    @Test("When the server has been shut down nobody listens any more")
    func closes() async throws {
        try await withServer(loops: 2) { server, _, port, _ in
            await server.shutdown(drain: .zero)
            await #expect(throws: (any Error).self) {
                try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
                    .connect(host: "127.0.0.1", port: port).get()
            }
        }
    }
}
