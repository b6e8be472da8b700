import NIOCore
import NIOPosix
import TestSupport

/// Passes connections on to a member, as a balancer or a firewall does.
final class Relay: Sendable {
    struct State {
        var port: Int
        var accepted = 0
        /// Connections with numbers up to this one stay open and carry nothing.
        var silentUpTo = 0
        var channels: [any Channel] = []
        /// How late, and how fast, the member's bytes arrive.
        var delay: TimeAmount = .zero
        var bytesPerSecond: Int64?
        /// All that clients have sent.
        var requests: [UInt8] = []
    }

    let state: Locked<State>
    private let listener: any Channel

    var endpoint: String { "127.0.0.1:\(listener.localAddress?.port ?? 0)" }
    var connections: Int { state.value.accepted }

    init(to member: TestServer) async throws {
        let state = Locked(State(port: member.options.clientPort))
        self.state = state
        listener = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .childChannelOption(.autoRead, value: false)
            .childChannelInitializer { near in
                state.change { ($0.accepted, $0.channels) = ($0.accepted + 1, $0.channels + [near]) }
                let number = state.value.accepted
                let carries: @Sendable () -> Bool = { number > state.value.silentUpTo }
                return ClientBootstrap(group: near.eventLoop)
                    .channelInitializer { $0.pipeline.addHandlers(Throttle(state), Carrier(to: near, while: carries)) }
                    .connect(host: "127.0.0.1", port: state.value.port)
                    .flatMap { near.pipeline.addHandlers(Recorder(state), Carrier(to: $0, while: carries)) }
                    .flatMap { near.setOption(.autoRead, value: true) }
            }
            .bind(host: "127.0.0.1", port: 0).get()
    }

    deinit {
        listener.close(promise: nil)
        cut()
    }

    /// Whether a client has sent these bytes in one piece.
    func hasReceived(_ bytes: some Collection<UInt8>) -> Bool { state.value.requests.firstRange(of: bytes) != nil }

    /// Silences the connections that exist, and so many further ones.
    func forget(andNext further: Int = 0) { state.change { $0.silentUpTo = $0.accepted + further } }

    func cut() { for channel in state.value.channels { channel.close(promise: nil) } }
}

private final class Carrier: ChannelInboundHandler, Sendable {
    typealias InboundIn = ByteBuffer

    private let other: any Channel
    private let carries: @Sendable () -> Bool

    init(to other: any Channel, while carries: @escaping @Sendable () -> Bool) {
        (self.other, self.carries) = (other, carries)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let bytes = Self.unwrapInboundIn(data)
        // Later, because the near end is not active before the far one is connected.
        if carries() { context.eventLoop.execute { [other] in other.writeAndFlush(bytes, promise: nil) } }
    }

    func channelInactive(context: ChannelHandlerContext) {
        if carries() { context.eventLoop.execute { [other] in other.close(promise: nil) } }
    }
}

private final class Recorder: ChannelInboundHandler, Sendable {
    typealias InboundIn = ByteBuffer

    private let state: Locked<Relay.State>

    init(_ state: Locked<Relay.State>) { self.state = state }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let bytes: ByteBuffer = Self.unwrapInboundIn(data)
        state.change { $0.requests += bytes.readableBytesView }
        context.fireChannelRead(data)
    }
}

private final class Throttle: ChannelInboundHandler, Sendable {
    typealias InboundIn = ByteBuffer

    private let state: Locked<Relay.State>
    /// When the bytes that it holds will have passed.
    private let free = Locked(NIODeadline.distantPast)

    init(_ state: Locked<Relay.State>) { self.state = state }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let (delay, speed) = (state.value.delay, state.value.bytesPerSecond)
        guard delay > .zero || speed != nil else { return context.fireChannelRead(data) }
        var bytes = Self.unwrapInboundIn(data)
        while let piece = bytes.readSlice(length: max(1, min(bytes.readableBytes, 1_400))) {
            let time = TimeAmount.nanoseconds(speed.map { Int64(piece.readableBytes) * 1_000_000_000 / $0 } ?? 1)
            free.change { $0 = max($0, .now() + delay) + time }
            context.eventLoop.assumeIsolated().scheduleTask(deadline: free.value) {
                context.fireChannelRead(NIOAny(piece))
            }
        }
    }
}
