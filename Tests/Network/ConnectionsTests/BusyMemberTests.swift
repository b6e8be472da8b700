import Dispatch
import MartletConnections
import NIOCore
import NIOHTTP1
import NIOPosix
import Synchronization
import TestSupport
import Testing

/// Clients load all members alike. Probes and peers must get through all the same.
@Suite(.needsOwnProcess) struct BusyMemberTests {
    private final class Counter: Sendable {
        private let count: Atomic<Int> = Atomic(0)
        var value: Int { count.load(ordering: .relaxed) }
        func add() { count.add(1, ordering: .relaxed) }

        func reaches(_ wanted: Int) async -> Bool { await becomesTrue { value >= wanted } }
    }

    /// Calls a closure for whatever it reads.
    private final class Reader<Part>: ChannelInboundHandler {
        typealias InboundIn = Part
        private let read: (Part, any Channel) -> Void

        init(_ read: @escaping (Part, any Channel) -> Void) { self.read = read }
        func channelRead(context: ChannelHandlerContext, data: NIOAny) { read(unwrapInboundIn(data), context.channel) }
    }

    private func listen(
        on group: any EventLoopGroup, limit: ConnectionLimit = ConnectionLimit(maximum: 1000),
        _ accepted: @escaping @Sendable (any Channel) throws -> Void
    ) async throws -> SocketAddress {
        let channel: any Channel = try await Listener(group: group, limit: limit)
            .bind(accepted: accepted) { $0.bind(host: "127.0.0.1", port: 0) }.get()
        return try #require(channel.localAddress)
    }

    private func connect(
        _ count: Int, to address: SocketAddress, on group: any EventLoopGroup = MultiThreadedEventLoopGroup.singleton,
        read: @escaping @Sendable (any Channel) -> Void = { _ in }
    ) async throws -> [any Channel] {
        var channels: [any Channel] = []
        for _ in 0..<count {
            let bootstrap: ClientBootstrap = ClientBootstrap(group: group).channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandler(Reader<ByteBuffer> { read($1) })
                }
            }
            channels.append(try await bootstrap.connect(to: address).get())
        }
        return channels
    }

    /// The ports for clients and for metrics share a limit.
    @Test func probesConnectWhileClientsHaveUsedUpTheLimit() async throws {
        let group: MultiThreadedEventLoopGroup = MultiThreadedEventLoopGroup(numberOfThreads: 2)
        let limit: ConnectionLimit = ConnectionLimit(maximum: 20)
        let (clients, probes): (Counter, Counter) = (Counter(), Counter())
        let clientPort: SocketAddress = try await listen(on: group, limit: limit) { _ in clients.add() }
        let metricsPort: SocketAddress = try await listen(on: group, limit: limit) { _ in probes.add() }
        var open: [any Channel] = try await connect(30, to: clientPort)
        #expect(await clients.reaches(20))
        for number in 1...20 {
            let probe: [any Channel] = try await connect(1, to: metricsPort)
            let isAccepted: Bool = await probes.reaches(number)
            try await probe[0].close()
            try #require(isAccepted, "probe \(number)")
        }
        // Files remain for the log.
        open += try await connect(30, to: metricsPort)
        #expect(await probes.reaches(28))
        try await Task.sleep(for: .milliseconds(300))
        #expect((clients.value, probes.value) == (20, 28))
        for channel in open { try await channel.close() }
        try await group.shutdownGracefully()
    }

    @Test func peersConnectWhileClientsWaitForALoop() async throws {
        let group: MultiThreadedEventLoopGroup = MultiThreadedEventLoopGroup(numberOfThreads: 2)
        let (clients, peers): (Counter, Counter) = (Counter(), Counter())
        let loops: [any EventLoop] = Array(group.makeIterator())
        let clientPort: SocketAddress = try await listen(on: group) { _ in clients.add() }
        let peerPort: SocketAddress = try await listen(on: loops[0]) { _ in peers.add() }
        let gate: DispatchSemaphore = DispatchSemaphore(value: 0)
        loops[1].execute { gate.wait() }
        let open: [any Channel] = try await connect(60, to: clientPort) + connect(40, to: peerPort)
        #expect(await peers.reaches(40))
        #expect(clients.value < 25, "the control: the clients' listener is paused")
        gate.signal()
        #expect(await clients.reaches(60))
        for channel in open { try await channel.close() }
        try await group.shutdownGracefully()
    }

    /// Followers forward each renewal of a lease in a request. All sockets are on one loop, so its iterations count
    /// the time.
    @Test func requestsOfPeersDoNotWaitForAnIdleLoop() async throws {
        let group: MultiThreadedEventLoopGroup = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        let (iterations, answered): (Counter, Counter) = (Counter(), Counter())
        let work: @Sendable (any Channel) -> Void = { channel in
            iterations.add()
            let end: NIODeadline = .now() + .milliseconds(2)
            while NIODeadline.now() < end {}
            channel.writeAndFlush(ByteBuffer(string: "x"), promise: nil)
        }
        let clientPort: SocketAddress = try await listen(on: group) { channel in
            try channel.pipeline.syncOperations.addHandler(Reader<ByteBuffer> { work($1) })
        }
        let peerPort: SocketAddress = try await listen(on: group) { channel in
            try channel.pipeline.syncOperations.addHTTP1Requests()
            try channel.pipeline.syncOperations.addHandler(
                Reader<HTTPServerRequestPart> { part, channel in
                    guard case .end = part else { return }
                    // The member's response comes as a task.
                    channel.eventLoop.execute {
                        let head = HTTPResponseHead(version: .http1_1, status: .ok, headers: ["Content-Length": "0"])
                        channel.write(HTTPServerResponsePart.head(head), promise: nil)
                        channel.writeAndFlush(HTTPServerResponsePart.end(nil), promise: nil)
                    }
                })
        }
        let request: ByteBuffer = ByteBuffer(string: "GET /leases HTTP/1.1\r\n\r\n")
        let peers: [any Channel] = try await connect(16, to: peerPort, on: group) { channel in
            if iterations.value >= 100 { return }
            answered.add()
            channel.writeAndFlush(request, promise: nil)
        }
        let client: [any Channel] = try await connect(1, to: clientPort, on: group, read: work)
        try await group.next().submit {
            for peer in peers { peer.writeAndFlush(request, promise: nil) }
            work(client[0])
        }.get()
        #expect(await iterations.reaches(100))
        // An exchange takes two iterations, so 800 are possible.
        #expect(answered.value > 400)
        for channel in peers + client { try await channel.close() }
        try await group.shutdownGracefully()
    }
}
