internal import NIOCore
internal import NIOHTTP2
internal import NIOSSL

/// A channel handler between TLS and HTTP/2 that closes dead or finished connections. It closes a connection if the
/// server goes silent or never sends a first frame, or once the connection has drained.
///
/// grpc-swift's own keepalive cannot be used. By default it stops for good when the last call ends. It can be set to
/// ping without calls, but etcd closes a connection that does so.
final class Keepalive: ChannelDuplexHandler {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer
    typealias OutboundIn = IOData
    typealias OutboundOut = IOData

    enum Event { case established, receiving, draining, closed((any Error)?) }

    struct Silence: Error, CustomStringConvertible {
        var description: String { "the member does not answer on its connection" }
    }

    /// The limit on ping acknowledgements that are buffered for a server that does not read.
    private static let maxWaitingAnswerBytes: Int = 1 << 14

    private let interval: TimeAmount?
    private let timeout: TimeAmount
    private let connectTimeout: TimeAmount
    private let report: (Event) -> Void
    private var filter: FrameFilter = FrameFilter()
    private var lastRead: NIODeadline = .now()
    /// Whether the connection is aborted unless a frame arrives before the timer fires.
    private var awaitsAnswer: Bool = true
    /// The timer for the next keepalive check; nil while there are no calls.
    private var timer: Scheduled<Void>?
    private var waitingAnswerBytes: Int = 0
    private var needsFlush: Bool = false
    private var hasConnected: Bool = false
    private var isClosed: Bool = false
    private var firstError: (any Error)?
    private var context: ChannelHandlerContext?
    private var streams: [ObjectIdentifier: CallStream] = [:]
    /// Whether the connection accepts no new calls, and closes when its last call ends.
    private(set) var isDraining: Bool = false

    init(_ configuration: EtcdClient.Configuration, report: @escaping (Event) -> Void) {
        interval = configuration.keepaliveInterval.map { TimeAmount($0.bounded) }
        timeout = TimeAmount(configuration.keepaliveTimeout.bounded)
        connectTimeout = TimeAmount(configuration.connectTimeout)
        self.report = report
    }

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        arm(.now() + connectTimeout, context)
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        timer?.cancel()
        needsFlush = false
        self.context = nil
        report(.closed(firstError))
        // If the connect failed, fire `channelInactive` by hand, because NIO does not. grpc-swift's handler and its
        // idle timer retain each other until that event, so each refused connection would leak.
        if !hasConnected {
            try? context.pipeline.syncOperations.context(handlerType: NIOHTTP2Handler.self).fireChannelInactive()
        }
    }

    func channelActive(context: ChannelHandlerContext) {
        hasConnected = true
        context.fireChannelActive()
    }

    func channelInactive(context: ChannelHandlerContext) {
        isClosed = true
        isDraining = true
        report(.draining)
        context.fireChannelInactive()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        firstError = firstError ?? error
        context.fireErrorCaught(error)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let isFirst = !filter.hasReceivedFrame
        let lastTaken = filter.lastTaken
        var answers = ByteBuffer()
        let frames = filter.received(Self.unwrapInboundIn(data), answers: &answers)
        if filter.hasReceivedFrame {
            lastRead = .now()
            if awaitsAnswer {
                awaitsAnswer = false
                awaitSilence(context)
            }
            if isFirst { report(.established) }
            if filter.isInsideFrame { report(.receiving) }
        }
        waitingAnswerBytes = context.channel.isWritable ? 0 : waitingAnswerBytes + answers.readableBytes
        if answers.readableBytes > 0, waitingAnswerBytes <= Self.maxWaitingAnswerBytes, !hasUnopenedStreamsAfterGoAway {
            context.write(Self.wrapOutboundOut(.byteBuffer(answers)), promise: nil)
            flush(context: context)
        }
        if frames.readableBytes > 0 { context.fireChannelRead(Self.wrapInboundOut(frames)) }
        if filter.lastTaken != lastTaken { drain() }
    }

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        if case .byteBuffer(let bytes) = Self.unwrapOutboundIn(data) { filter.sent(bytes) }
        if timer == nil { awaitSilence(context) }
        context.write(data, promise: promise)
    }

    /// Defers the flush until the other ready calls on this event loop have written, so one system call serves them
    /// all.
    func flush(context: ChannelHandlerContext) {
        guard !needsFlush else { return }
        needsFlush = true
        context.eventLoop.assumeIsolated().execute { self.flushNow(context) }
    }

    func close(context: ChannelHandlerContext, mode: CloseMode, promise: EventLoopPromise<Void>?) {
        flushNow(context)
        context.close(mode: mode, promise: promise)
    }

    private func flushNow(_ context: ChannelHandlerContext) {
        guard needsFlush else { return }
        needsFlush = false
        context.flush()
    }

    private func awaitSilence(_ context: ChannelHandlerContext) {
        timer?.cancel()
        timer = nil
        if let interval, filter.hasCalls { arm(lastRead + interval, context) }
    }

    private func arm(_ deadline: NIODeadline, _ context: ChannelHandlerContext) {
        timer = context.eventLoop.assumeIsolated().scheduleTask(deadline: deadline) { self.check(context) }
    }

    private func check(_ context: ChannelHandlerContext) {
        if awaitsAnswer { return abort() }
        guard let interval, filter.hasCalls, lastRead + interval <= .now() else { return awaitSilence(context) }
        awaitsAnswer = true
        arm(.now() + timeout, context)
        context.writeAndFlush(Self.wrapOutboundOut(.byteBuffer(FrameFilter.ping())), promise: nil)
    }

    func abort() {
        guard let context else { return }
        // The close bypasses the TLS handler, which would wait for the server to confirm the shutdown.
        let socket = try? context.pipeline.syncOperations.context(handlerType: NIOSSLClientHandler.self)
        firstError = firstError ?? Silence()
        (socket ?? context).close(promise: nil)
    }

    // MARK: Calls

    func add(_ stream: CallStream) { streams[ObjectIdentifier(stream)] = stream }

    func remove(_ stream: CallStream) {
        streams[ObjectIdentifier(stream)] = nil
        closeIfDrained()
    }

    /// Whether a GOAWAY has arrived while some streams have an ID but have not yet been sent to the server.
    ///
    /// The client does not acknowledge pings in this state. An acknowledgement would overtake the unsent streams, and
    /// the server would announce a last stream ID that excludes them. Yet Martlet before 0.5.0 still serves such
    /// streams if they arrive in the same socket read as the acknowledgement.
    private var hasUnopenedStreamsAfterGoAway: Bool {
        filter.lastTaken != nil && streams.values.contains { $0.number ?? 0 > filter.lastOpened }
    }

    /// Whether NIO still buffers the first frames of a stream, because of the server's stream limit or a full socket.
    func holdsBack(_ stream: UInt32) -> Bool { stream > filter.lastOpened && !isClosed }

    /// Whether the server may have accepted a stream. This is false if the stream's ID is above the last ID in the
    /// server's GOAWAY, or if the connection closed before the stream's first frame was sent.
    func mayHaveTaken(_ stream: UInt32) -> Bool {
        stream <= filter.lastTaken ?? .max && (stream <= filter.lastOpened || !isClosed)
    }

    func drain() {
        isDraining = true
        report(.draining)
        // Fail the streams that the server has not accepted, newest first. Ending an older, open stream first would let
        // NIO open a newer one that is waiting.
        for stream in streams.values.sorted(by: { $0.number ?? .max > $1.number ?? .max }) { stream.refuseIfUntaken() }
        closeIfDrained()
    }

    private func closeIfDrained() { if isDraining, !isClosed, streams.isEmpty { context?.channel.close(promise: nil) } }
}

extension EtcdClient.Configuration {
    /// How long a new connection may wait for the server's first frame. Without keepalive, this is Go's 20 seconds.
    var connectTimeout: Duration { keepaliveInterval.map { $0.bounded + keepaliveTimeout.bounded } ?? .seconds(20) }
}

extension Duration {
    /// This duration, clamped so that it is not negative and can be added to an instant without overflow.
    var bounded: Duration { max(.zero, min(self, .seconds(1 << 30))) }
}
