internal import Base
internal import Logging
internal import MartletAdmission
internal import MartletConnections
public import NIOCore

/// The server side of one HTTP/2 connection. Used on its event loop only.
///
/// Calls are passed to the service once for each read from the socket; responses are queued and written together.
///
/// Invariants:
/// 1. An element of `streams`, called a slot, is in use exactly while nghttp2 knows its stream (from `didBeginRequest`
///    to `didCloseStream`).
/// 2. `account` and `loop.memory` both count the memory of all open streams, and of the calls that the service is
///    working on.
/// 3. The service receives each call once. It receives a cancellation at most once, and only before it has responded.
public final class ServerConnection {
    /// Identifies the connection on its event loop. The ID is not reused for the next 2^32 connections.
    public let id: UInt32

    let loop: ServerLoop
    /// Whether the service gets requests that are not gRPC.
    let takesHTTP: Bool
    /// Whether grpc-go's limits on client pings are enforced. etcd does not enforce them on a TLS port that also serves
    /// HTTP, and clients and proxies rely on that. A ping flood still ends the connection there, through the rate limit
    /// on frames that serve no call.
    private let limitsPings: Bool
    let session: Session
    private var longHeaders = LongHeaderFilter()
    var streams: [ServerStream] = []
    var freeSlots: [Int] = []
    var openStreams = 0 {
        didSet { loop.openStreams += openStreams - oldValue }
    }
    var account: ClientAccount {
        didSet { if account.held != counted { loop.memory.add(account.held - exchange(&counted, with: account.held)) } }
    }
    private var counted: MemoryUsage = MemoryUsage()
    /// The indexes in `streams` of the requests that received data in this socket read while the connection was over
    /// its memory limit. They are refused at the end of the read, unless memory is granted to them by then.
    var slotsOverLimit: [Int] = []
    var hasNarrowWindows: Bool = false
    /// The party with whose other connections this one takes turns; see ``SocketTurns``.
    var party: Party = .outside
    /// Whether the client has answered the ping that is sent when its streams make no progress; nil before that ping.
    /// An answer shows that the streams block each other, while silence shows that the client has merely paused.
    var hasAnsweredProbe: Bool?
    /// While the channel is unwritable: the bytes that wait for the socket, and when the socket last accepted any.
    /// Otherwise nil.
    private(set) var blocked: (bytes: Int, since: NIODeadline)? {
        didSet { loop.memory.add(MemoryUsage(responses: (blocked?.bytes ?? 0) - (oldValue?.bytes ?? 0))) }
    }
    private var hasBeenBlocked: Bool = false
    /// The indexes in `streams` of the calls whose responses were queued since the last write.
    private var unsentResponses: [Int] = []
    /// The headers of the request that is being received.
    let head = RequestHead()
    /// The index in `streams` of the request whose headers are arriving, or -1 if those headers are ignored.
    var headSlot = -1
    var lastMetadata: (encoded: [UInt8], value: CallMetadata)?
    /// Scratch arrays that ``admitRequests()`` reuses, to avoid allocations.
    var admitted: [Int] = []
    var calls: [UnaryCall] = []
    /// The events of streaming calls that have not been passed to the service yet.
    var streamEvents: [StreamEvent] = []
    var cancellations: [StreamID] = []
    /// Streamed responses whose queued messages have all been sent.
    var drained: [StreamID] = []
    /// The streams whose responses ended while the client was still sending. They are reset once the response is sent.
    var refusedEarly: [StreamID] = []
    /// The time at which the connection began to handle the current socket read or write.
    var now: NIODeadline
    var deadlineTimer = DeadlineTimer()
    var pings: PingPolicy
    var resets: TokenBucket
    var idleFrames: TokenBucket

    private(set) var context: ChannelHandlerContext?
    /// True while the connection writes nothing, not even its SETTINGS; see ``GRPCService/isReady``.
    var isSilent: Bool = false
    private var isWriting = false
    var isReading = false
    private var flushIsScheduled = false
    /// True once the last bytes have been written. The connection closes when they are sent.
    private var isClosing = false
    private var lastRead: NIODeadline
    private var keepaliveTask: Scheduled<Void>?
    /// When the unacknowledged keepalive ping was sent, or nil if there is none.
    private var keepalivePingSent: NIODeadline?
    private var awaitsDrainAcknowledgement = false
    private var isDraining = false
    /// True once a GOAWAY with the last accepted stream ID is queued. Streams that open later must be ignored, because
    /// the client will retry them. nghttp2 itself accepts them until the GOAWAY is sent.
    private(set) var hasNamedLastStream: Bool = false
    /// True once a GOAWAY with an error is queued. Further input is ignored.
    private(set) var hasErrorGoAway = false

    var configuration: HTTP2ServerConfiguration { loop.configuration }

    init(id: UInt32, loop: ServerLoop, takesHTTP: Bool, isSecure: Bool, context: ChannelHandlerContext)
        throws(HTTP2Error)
    {
        limitsPings = !(isSecure && takesHTTP)
        self.id = id
        self.loop = loop
        account = ClientAccount(loop.configuration.memory.parts, largestMessage: loop.configuration.maxMessageBytes)
        self.takesHTTP = takesHTTP && loop.service.takesHTTP
        self.context = context
        let configuration = loop.configuration
        head.takesTraceParent = configuration.tracesCalls
        now = context.eventLoop.now
        lastRead = now
        pings = PingPolicy(
            minTime: configuration.keepaliveMinTime, permitWithoutStream: configuration.keepalivePermitWithoutStream)
        resets = TokenBucket(burst: configuration.resetBurst, perSecond: configuration.resetsPerSecond, now: now)
        idleFrames = TokenBucket(
            burst: configuration.idleFrameBurst, perSecond: configuration.idleFramesPerSecond, now: now)
        session = try Session(role: .server)
        session.report(to: self)
        try session.submitSettings(
            [
                // Clamp the value, because OkHttp reads it as a signed integer.
                (Setting.maxConcurrentStreams, min(configuration.maxConcurrentStreams, UInt32(Int32.max))),
                (Setting.initialWindowSize, UInt32(configuration.streamWindow)),
                (Setting.maxHeaderListSize, UInt32(configuration.maxHeaderListBytes)),
                // Without this setting, nghttp2 ignores the priority that `Session.interleave(_:)` sets.
                (Setting.noRFC7540Priorities, 1),
            ], window: configuration.connectionWindow)
    }

    /// The channel, which gives access to the client's TLS certificate; nil once it is closed.
    public var channel: (any Channel)? { context?.channel }

    /// The client's address.
    public var remoteAddress: SocketAddress? { context?.channel.remoteAddress }

    // MARK: Responses

    /// Queues a successful response. Ignored when the call has been cancelled.
    /// - Parameter message: the encoded response message; its storage is shared until it has been sent.
    public func respond(_ stream: StreamID, message: ArraySlice<UInt8>) {
        guard let slot = handedOverSlot(stream) else { return }
        let message = OutgoingPayload(message, encoding: streams[slot].encoding)
        guard queue(message.bytes, in: slot) else { return respond(to: slot, with: .tooManyQueuedBytes) }
        streams[slot].respond(message)
        count(slot)
        unsentResponses.append(slot)
        beginBody(slot, isLong: message.bytes.count > ClientLimits.frameBytes)
    }

    /// Submits the headers of a response and starts its body.
    /// - Parameter isLong: whether the body is interleaved with other long bodies. Short responses are sent first.
    func beginBody(_ slot: Int, isLong: Bool) {
        let stream = streams[slot].id
        if isLong { session.interleave(stream) }
        if !session.submitResponse(stream, slot: slot, isGzip: streams[slot].encoding == .gzip) {
            session.submitReset(stream, error: ErrorCode.cancel)
        }
    }

    /// Queues a successful response that is part of a larger array.
    public func respond(_ stream: StreamID, bytes: [UInt8], range: Range<Int>) {
        respond(stream, message: bytes[range])
    }

    /// Queues an error as the response. Ignored when the call has been cancelled.
    public func fail(_ stream: StreamID, code: UInt8, message: String) {
        guard let slot = streamingSlot(stream) else { return }
        respond(to: slot, with: GRPCStatus(code: code, message: message))
    }

    /// Sends responses queued outside ``GRPCService/receive(_:on:)``: one write for each iteration of the event loop,
    /// however often it is called.
    public func flush() {
        if flushIsScheduled || isReading { return }
        flushIsScheduled = true
        loop.scheduleFlush(self)
    }

    private func handedOverSlot(_ stream: StreamID) -> Int? {
        guard context != nil, let slot = session.slot(of: stream), streams[slot].isHandedOver else { return nil }
        return slot
    }

    /// Returns the index in `streams` of a call to which the service may still respond or send messages, and nil for
    /// any other call.
    func streamingSlot(_ stream: StreamID) -> Int? {
        guard context != nil, let slot = session.slot(of: stream) else { return nil }
        return streams[slot].isHandedOver || streams[slot].isStreaming ? slot : nil
    }

    // MARK: The channel's events

    func open() {
        scheduleKeepalive(in: configuration.keepaliveInterval)
        loop.service.connectionOpened(self)
        isSilent = !loop.service.isReady
        guard isSilent else { return write() }
        loop.waiters.wait(id) { [self] in
            if loop.service.isReady { isSilent = false }
            write()
            return !isSilent || context == nil
        }
    }

    func receive(_ buffer: ByteBuffer) {
        guard let context, !isClosing, !hasErrorGoAway else { return }
        isReading = true
        now = context.eventLoop.now
        lastRead = now
        keepalivePingSent = nil
        let heldBefore = longHeaders.heldBytes
        let input = longHeaders.filter(buffer) { didReceiveIdleFrame() }
        if longHeaders.heldBytes != heldBefore { account.count(uncredited: longHeaders.heldBytes - heldBefore) }
        do {
            try session.receive(input)
        } catch {
            close()
        }
        if longHeaders.holdsBlock, holdsTooMuch { goAway("too_many_header_bytes") }
    }

    /// Sets `now` to the current time. This is skipped during a socket read, which has set `now` at its start.
    func readClock() { if !isReading, let context { now = context.eventLoop.now } }

    func endOfRead() {
        isReading = false
        guard context != nil else { return }
        withdrawStreamEvents()
        reportCancellations()
        admitRequests()
        holdBackRequests()
        handOverStreamEvents()
        write()
    }

    func flushNow() {
        flushIsScheduled = false
        handOverStreamEvents()
        write()
    }

    /// Writes everything that may be sent, while the channel is writable.
    func write() {
        guard let context, !isWriting, !isClosing, !isSilent || hasErrorGoAway else { return }
        isWriting = true
        defer { isWriting = false }
        readClock()
        if blocked != nil, context.channel.isWritable { blocked = nil }
        do throws(HTTP2Error) {
            var unsent = Session.Unsent.anyFrames
            while unsent != .nothing && context.channel.isWritable && context.channel.isActive {
                unsent = try writeFrames(to: context)
                if unsent != .anyFrames, resetRefusedStreams() { unsent = .anyFrames }
            }
            if loop.output.capacity > 2 * configuration.maxWriteBytes { loop.output = ByteBuffer() }
            if session.isFinished || (hasErrorGoAway && unsent != .anyFrames) {
                closeAfterOutput()
            } else if hasErrorGoAway {
                // The client is not reading, so the GOAWAY cannot be delivered.
                close()
            }
        } catch {
            close()
        }
        updateBacklog()
        reportCancellations()
        reportDrained()
    }

    private func writeFrames(to context: ChannelHandlerContext) throws(HTTP2Error) -> Session.Unsent {
        // A short write to a slow client gets a small buffer of its own. Otherwise the client's channel would keep the
        // event loop's large shared buffer alive.
        let isShort: Bool = hasBeenBlocked && account.held.responses < configuration.maxWriteBytes / 2
        let shared: ByteBuffer? =
            isShort
            ? exchange(&loop.output, with: context.channel.allocator.buffer(capacity: account.held.responses)) : nil
        defer { if let shared { loop.output = shared } }
        loop.output.clear()
        let unsent: Session.Unsent = try session.fill(&loop.output, limit: configuration.maxWriteBytes)
        if loop.output.readableBytes > 0 { context.writeAndFlush(NIOAny(loop.output), promise: nil) }
        return unsent
    }

    /// Records how many bytes wait to be sent to the client, and since when.
    private func updateBacklog() {
        measureChannel()
        // Copy each unsent response. It is a slice of an array that also holds other clients' responses, and would keep
        // that whole array in memory.
        for slot in unsentResponses where streams[slot].output > 0 { streams[slot].detachResponse() }
        // Keep only a small capacity, because there may be many idle connections.
        unsentResponses.removeAll(keepingCapacity: unsentResponses.capacity <= 256)
    }

    /// If the channel is unwritable, records in `blocked` how many bytes wait in its write buffer.
    func measureChannel() {
        guard let channel = context?.channel, !channel.isWritable else { return }
        let bytes: Int = (try? channel.syncOptions?.getOption(.bufferedWritableBytes)) ?? 0
        hasBeenBlocked = true
        blocked = (bytes, blocked.flatMap { bytes < $0.bytes ? nil : $0.since } ?? now)
    }

    /// Cancels the open calls and releases their memory. Called when the channel has closed.
    func closed() {
        guard context != nil else { return }
        context = nil
        isClosing = true
        keepaliveTask?.cancel()
        deadlineTimer.cancel()
        loop.waiters.remove(id)
        for slot in streams.indices { account.close(slot) }
        account.count(uncredited: -account.held.uncredited)
        withdrawStreamEvents()
        reportCancellations()
        withdrawUnopenedStreams()
        for slot in streams.indices where streams[slot].isHandedOver || streams[slot].isStreaming {
            streams[slot].finish()
            loop.service.cancelled(streams[slot].id, on: self)
        }
        loop.unregister(self)
        loop.service.connectionClosed(self)
        streams = []
        openStreams = 0
        blocked = nil
        unsentResponses = []
    }

    /// Ends the connection at once.
    func close() {
        isClosing = true
        context?.close(promise: nil)
    }

    /// How long a closing connection waits for the client to read the last bytes.
    private static let closeTimeout = TimeAmount.seconds(10)

    private func closeAfterOutput() {
        guard let context, !isClosing else { return }
        isClosing = true
        let limit = context.eventLoop.assumeIsolated().scheduleTask(in: Self.closeTimeout) {
            self.context?.close(promise: nil)
        }
        // An empty write completes when all earlier writes have.
        let done = context.eventLoop.makePromise(of: Void.self)
        context.writeAndFlush(NIOAny(ByteBuffer()), promise: done)
        done.futureResult.assumeIsolated().whenComplete { _ in
            limit.cancel()
            self.context?.close(promise: nil)
        }
    }

    /// Sends a GOAWAY with a reason and closes the connection. Safe inside a callback of nghttp2: it only queues.
    func goAway(_ reason: String) {
        guard !hasErrorGoAway else { return }
        hasErrorGoAway = true
        session.submitGoAway(error: ErrorCode.enhanceYourCalm, debug: reason)
    }

    // MARK: Shutdown

    /// The payloads that tell the server's own pings apart. It pings during a shutdown, to test a client whose streams
    /// make no progress, and for keepalive.
    private static let drainPing: UInt64 = 0x6d61_7274_6472_6169
    static let probePing: UInt64 = 0x6d61_7274_7072_6f62
    private static let keepalivePing: UInt64 = 0x6d61_7274_6b65_6570
    /// During a graceful shutdown, how long the server waits for the client to acknowledge the ping that follows the
    /// first GOAWAY.
    private static let drainNotice = TimeAmount.seconds(1)

    /// Shuts the connection down gracefully: notifies the client, lets open calls finish, and then closes.
    ///
    /// Two GOAWAY frames are sent. The first sets no limit on stream IDs, so that calls in transit are not lost. The
    /// second follows after one round trip, and names the last accepted stream.
    func drain() {
        guard let context, !isDraining else { return }
        if isSilent { return close() }
        isDraining = true
        session.submitShutdownNotice()
        session.submitPing(Self.drainPing)
        awaitsDrainAcknowledgement = true
        context.eventLoop.assumeIsolated().scheduleTask(in: Self.drainNotice) {
            self.endDrainNotice()
            self.write()
        }
        write()
    }

    private func endDrainNotice() {
        guard awaitsDrainAcknowledgement, context != nil else { return }
        awaitsDrainAcknowledgement = false
        hasNamedLastStream = true
        session.submitGoAway(error: ErrorCode.noError, debug: "graceful_stop")
    }

    // MARK: Keepalive

    func didReceivePing(_ payload: UInt64, isAcknowledgement: Bool) {
        if isAcknowledgement {
            if payload == Self.drainPing { endDrainNotice() }
            if payload == Self.probePing { hasAnsweredProbe? = true }
            return
        }
        let answersData = pings.serverSentData
        if !pings.receivePing(now: now, hasOpenCalls: openStreams > 0), limitsPings { goAway("too_many_pings") }
        if !answersData { didReceiveIdleFrame() }
    }

    private func scheduleKeepalive(in delay: TimeAmount) {
        keepaliveTask = context?.eventLoop.assumeIsolated().scheduleTask(in: delay) { self.checkKeepalive() }
    }

    private func checkKeepalive() {
        guard let context, !isClosing else { return }
        let now = context.eventLoop.now
        let interval = configuration.keepaliveInterval
        let timeout = configuration.keepaliveTimeout
        if let sent = keepalivePingSent {
            if now - sent >= timeout {
                close()
            } else {
                scheduleKeepalive(in: min(interval, timeout - (now - sent)))
            }
        } else if now - lastRead < interval {
            scheduleKeepalive(in: interval - (now - lastRead))
        } else {
            keepalivePingSent = now
            session.submitPing(Self.keepalivePing)
            scheduleKeepalive(in: min(interval, timeout))
            write()
        }
    }

    /// Schedules the task that fails the calls whose deadlines have passed; see ``DeadlineTimer``.
    func scheduleDeadline(at deadline: NIODeadline) -> Scheduled<Void>? {
        context?.eventLoop.assumeIsolated().scheduleTask(deadline: deadline) {
            guard let context = self.context else { return }
            self.expireDeadlines(now: context.eventLoop.now)
        }
    }
}
