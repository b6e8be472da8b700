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
/// 1. A slot in `streams` is open exactly while nghttp2 knows its stream (from `didBeginRequest` to `didCloseStream`).
/// 2. `account` counts the bytes of all open slots and of the service's work, and so does `loop.memory`.
/// 3. The service receives a call once, and its cancellation at most once and only before it has responded.
public final class ServerConnection {
    /// Identifies the connection on its event loop. The ID is not reused for the next 2^32 connections.
    public let id: UInt32

    let loop: ServerLoop
    /// Whether the service gets requests that are not gRPC.
    let takesHTTP: Bool
    /// Whether grpc-go's rules for pings are enforced. etcd applies them only where grpc-go owns the connection, which
    /// it does not over TLS on a port that also serves HTTP. Clients and proxies are configured for that behaviour.
    /// Without the rules, the limit on idle frames still ends a ping flood.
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
    /// The slots that received data in this read while the connection was over its memory share. They are refused at
    /// the end of the read, unless they get credit then.
    var slotsOverLimit: [Int] = []
    var hasNarrowWindows: Bool = false
    /// Whether the client has answered the ping that probes a stalled connection; nil before that ping is sent. A
    /// client whose streams block each other answers it, and a client that has merely paused does not.
    var hasAnsweredProbe: Bool?
    /// The bytes that the socket has not accepted, and when it last accepted any. It is nil unless the channel is full.
    private(set) var blocked: (bytes: Int, since: NIODeadline)? {
        didSet { loop.memory.add(MemoryUsage(responses: (blocked?.bytes ?? 0) - (oldValue?.bytes ?? 0))) }
    }
    private var hasBeenBlocked: Bool = false
    /// The slots whose responses were queued since the last write.
    private var unsentResponses: [Int] = []
    /// The headers of the request that is being received.
    let head = RequestHead()
    /// The slot of the stream that `head` belongs to, or -1 if its headers are ignored.
    var headSlot = -1
    var lastMetadata: (encoded: [UInt8], value: CallMetadata)?
    /// Scratch arrays that ``admitRequests()`` reuses, to avoid allocations.
    var admitted: [Int] = []
    var calls: [UnaryCall] = []
    /// Events of streaming calls since the last hand-over to the service.
    var streamEvents: [StreamEvent] = []
    var cancellations: [StreamID] = []
    /// Streamed responses whose queued messages have all been sent.
    var drained: [StreamID] = []
    /// Streams whose responses were complete before their requests had ended.
    var refusedEarly: [StreamID] = []
    /// The time at which processing of the current event began.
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
    /// True once a GOAWAY that names the last stream is queued. nghttp2 accepts later streams until the frame is sent,
    /// but they must be ignored, because their clients will retry them.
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

    /// Returns the slot of a call that awaits its response or the next part of a streamed response, and nil for any
    /// other call.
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

    /// Updates `now`, except during a read, which has read the clock at its start.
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
        // Use a small buffer of its own for a short write to a slow client. Otherwise the client's channel would retain
        // the loop's large shared buffer.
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

    /// Records how much data waits for the client, and since when.
    private func updateBacklog() {
        measureChannel()
        // Copy the unsent responses: they are slices of arrays shared with other clients, and would keep those arrays
        // in memory.
        for slot in unsentResponses where streams[slot].output > 0 { streams[slot].detachResponse() }
        // Keep only a small capacity, because there may be many idle connections.
        unsentResponses.removeAll(keepingCapacity: unsentResponses.capacity <= 256)
    }

    /// Records in `blocked` how many bytes the channel buffers. Those bytes are counted only while the channel is full.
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

    /// Timeout for the client to read the last bytes.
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

    /// The payloads that tell the server's own pings apart: for draining, for probing a stall, and for keepalive.
    private static let drainPing: UInt64 = 0x6d61_7274_6472_6169
    static let probePing: UInt64 = 0x6d61_7274_7072_6f62
    private static let keepalivePing: UInt64 = 0x6d61_7274_6b65_6570
    /// How long the server waits for a client to acknowledge the ping that follows the first GOAWAY of a drain.
    private static let drainNotice = TimeAmount.seconds(1)

    /// Stops accepting calls once the client has been notified, lets open ones finish, then closes.
    ///
    /// The first GOAWAY names no last stream, so that calls in transit are not lost; the second, after one round trip,
    /// does.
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
