internal import NIOCore

/// Runs the client's side of an HTTP/2 connection, as the last handler of its channel. ``GRPCClientConnection`` is its
/// thread-safe interface.
///
/// Invariants:
/// 1. A call occupies an element of `calls` from `start` until nghttp2 has closed or refused its stream.
/// 2. Promises are fulfilled outside of nghttp2's callbacks, so that their observers may start further calls.
final class ClientConnection: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private static let keepalivePing: UInt64 = 0x6d61_7274_6c65_7421

    private let authority: String
    private let configuration: ClientConfiguration
    private var context: ChannelHandlerContext?
    private var sessionIfOpen: Session?
    private var calls: [ClientCall?] = []
    private var freeSlots: [Int] = []
    private var slots: [StreamID: Int] = [:]
    private var queuedBytes = 0
    /// The total bytes of the response messages that are still arriving.
    private var incompleteBytes: Int = 0
    private var headSlot = -1
    private var done: [Delivery] = []
    private var output = ByteBuffer()
    private var isWriting = false
    private var writeIsScheduled = false
    private var isGoingAway = false
    private var resets: Int = 0
    /// The error with which an earlier handler, such as TLS, ended the connection.
    private var closeReason: String?
    private var lastRead = NIODeadline.uptimeNanoseconds(0)
    private var keepaliveTask: Scheduled<Void>?
    /// When the unacknowledged keepalive ping was sent, or nil if there is none.
    private var pingSent: NIODeadline?

    /// A result for a caller, kept until nghttp2's callbacks have returned.
    private enum Delivery {
        case result(EventLoopPromise<[UInt8]>, Result<[UInt8], GRPCStatus>)
        case event(@Sendable (GRPCClientStream.Event) -> Void, GRPCClientStream.Event)

        /// Creates the result that reports `status` to the caller, for a call that the server has not ended.
        init(_ caller: ClientCall.Caller, _ status: GRPCStatus) {
            switch caller {
            case .unary(let promise): self = .result(promise, .failure(status))
            case .streaming(let handler): self = .event(handler, .ended(status))
            }
        }
    }

    init(authority: String, configuration: ClientConfiguration) {
        self.authority = authority
        self.configuration = configuration
    }

    // MARK: Calls

    /// Starts a call. An immediate error reaches the caller before this returns.
    /// - Returns: the call's stream, or nil if the call has failed.
    @discardableResult
    func start(_ request: ClientRequestParts, _ caller: ClientCall.Caller) -> StreamID? {
        do throws(GRPCStatus) { return try open(request, caller) } catch {
            done.append(Delivery(caller, error))
            deliver()
            return nil
        }
    }

    private func open(_ request: ClientRequestParts, _ caller: ClientCall.Caller) throws(GRPCStatus) -> StreamID {
        guard let context, let session = sessionIfOpen, !isGoingAway else { throw closingStatus }
        let call = ClientCall(caller, message: request.message)
        let bytes = call.request.queued
        guard slots.count < configuration.maxOpenCalls, queuedBytes + bytes <= configuration.maxQueuedRequestBytes,
            bytes <= UInt32.max
        else {
            let text = "too many calls are open on the connection"
            throw GRPCStatus(code: GRPCStatus.resourceExhausted, message: text)
        }
        let now = context.eventLoop.now
        if let deadline = request.deadline, deadline <= now { throw .deadlinePassed }
        let slot: Int
        if let free = freeSlots.popLast() {
            slot = free
            calls[slot] = call
        } else {
            slot = calls.count
            calls.append(call)
        }
        guard let stream = session.submitRequest(fields(request, now: now), slot: slot) else {
            calls[slot] = nil
            freeSlots.append(slot)
            throw closingStatus
        }
        queuedBytes += bytes
        slots[stream] = slot
        calls[slot]?.stream = stream
        if let deadline = request.deadline {
            calls[slot]?.deadline = context.eventLoop.assumeIsolated().scheduleTask(deadline: deadline) {
                self.expire(stream)
            }
        }
        scheduleWrite()
        return stream
    }

    // MARK: Streaming calls

    /// Queues a message of a streaming call, or half-closes the call if `message` is nil. Does nothing if the call has
    /// ended.
    func send(_ message: [UInt8]?, on stream: StreamID) {
        guard let slot = slots[stream], calls[slot]?.isFinished == false, calls[slot]?.request.status == nil else {
            return
        }
        if let message {
            let bytes = message.count + MessageReader.prefixBytes
            guard queuedBytes + bytes <= configuration.maxQueuedRequestBytes, message.count <= UInt32.max else {
                let text = "the server does not read the messages on this connection"
                end(slot, GRPCStatus(code: GRPCStatus.resourceExhausted, message: text), reset: ErrorCode.cancel)
                return scheduleWrite()
            }
            queuedBytes += bytes
            calls[slot]?.request.append(message[...])
        } else {
            calls[slot]?.request.end(.success)
        }
        if calls[slot]?.request.isDeferred == true {
            calls[slot]?.request.isDeferred = false
            sessionIfOpen?.resumeBody(stream)
        }
        scheduleWrite()
    }

    /// Pauses or resumes a call. The flow-control window of a paused call is not reopened, so the server can send only
    /// what is left of that window.
    func setPaused(_ isPaused: Bool, _ stream: StreamID) {
        guard let slot = slots[stream], isPaused != (calls[slot]?.withheldBytes != nil) else { return }
        if let bytes = calls[slot]?.withheldBytes, bytes > 0 {
            sessionIfOpen?.consumeWithheld(bytes, of: stream)
            scheduleWrite()
        }
        calls[slot]?.withheldBytes = isPaused ? 0 : nil
    }

    /// Whether new calls can start: false once the connection is closed or the server has sent a GOAWAY.
    var takesCalls: Bool { context != nil && !isGoingAway }

    var load: ConnectionLoad {
        ConnectionLoad(
            openCalls: slots.count, callLimit: sessionIfOpen?.remoteStreamLimit ?? 0, resets: resets, lastRead: lastRead
        )
    }

    /// Ends a call without waiting for the server.
    func cancel(_ stream: StreamID) {
        guard let slot = slots[stream] else { return }
        end(slot, GRPCStatus(code: GRPCStatus.cancelled, message: "context canceled"), reset: ErrorCode.cancel)
        scheduleWrite()
    }

    private func fields(_ request: ClientRequestParts, now: NIODeadline) -> [([UInt8], [UInt8])] {
        var fields: [(String, String)] = [
            (":method", "POST"), (":scheme", configuration.secure == nil ? "http" : "https"), (":path", request.path),
            (":authority", authority),
            ("content-type", "application/grpc"), ("te", "trailers"), ("user-agent", configuration.userAgent),
            ("grpc-accept-encoding", "identity,gzip"),
        ]
        if let deadline = request.deadline { fields.append(("grpc-timeout", GRPCTimeout.encode(deadline - now))) }
        for (name, value) in request.metadata { fields.append((name, value)) }
        return fields.map { (Array($0.0.utf8), Array($0.1.utf8)) }
    }

    private func expire(_ stream: StreamID) {
        guard let slot = slots[stream], let call = calls[slot], !call.isFinished else { return }
        end(slot, .deadlinePassed, reset: ErrorCode.cancel)
        write()
    }

    /// Fails the call while its stream is still open, and resets the stream.
    private func end(_ slot: Int, _ status: GRPCStatus, reset error: UInt32) {
        guard let call = calls[slot], !call.isFinished else { return }
        done.append(Delivery(call.caller, status))
        call.deadline?.cancel()
        calls[slot]?.isFinished = true
        resets += 1
        sessionIfOpen?.submitReset(call.stream, error: error)
    }

    private func deliver() {
        while !done.isEmpty {
            var deliveries: [Delivery] = []
            swap(&deliveries, &done)
            for delivery in deliveries {
                switch delivery {
                case .result(let promise, let result): promise.completeWith(result.mapError { $0 })
                case .event(let handler, let event): handler(event)
                }
            }
        }
    }

    // MARK: Events from nghttp2

    func didBeginHeaders(_ stream: StreamID) {
        headSlot = slots[stream] ?? -1
        if headSlot >= 0 { calls[headSlot]?.headerListBytes = 0 }
    }

    /// - Returns: false when the header list has grown too long.
    func didReceiveHeader(
        name: some RandomAccessCollection<UInt8>, value: some RandomAccessCollection<UInt8>
    ) -> Bool {
        guard headSlot >= 0, calls[headSlot] != nil else { return true }
        calls[headSlot]?.headerListBytes += name.count + value.count + 32
        if let bytes = calls[headSlot]?.headerListBytes, bytes > configuration.maxHeaderListBytes { return false }
        calls[headSlot]?.receiveHeader(name: name, value: value)
        return true
    }

    func didReceiveData<Bytes: RandomAccessCollection<UInt8>>(_ stream: StreamID, _ bytes: Bytes)
    where Bytes.Index == Int {
        let withholds: Bool = slots[stream].map { calls[$0]?.withheldBytes != nil } ?? false
        sessionIfOpen?.consume(bytes.count, of: withholds ? nil : stream)
        guard let slot = slots[stream], calls[slot]?.isFinished == false else { return }
        calls[slot]?.withheldBytes? += bytes.count
        let before: Int = calls[slot]?.response.bytes.count ?? 0
        defer {
            incompleteBytes += (calls[slot]?.response.bytes.count ?? 0) - before
            // Count only the other calls' bytes against the limit, so that a single response may reach the maximum
            // message size.
            if incompleteBytes - (calls[slot]?.response.bytes.count ?? 0) > configuration.maxIncompleteBytes {
                end(slot, .tooManyQueuedBytes, reset: ErrorCode.cancel)
            }
        }
        let limit = configuration.maxMessageBytes
        switch calls[slot]?.caller {
        case .streaming(let handler):
            do throws(GRPCStatus) {
                for message in try calls[slot]?.receive(bytes, limit: limit) ?? [] {
                    done.append(.event(handler, .message(message)))
                }
            } catch {
                end(slot, error, reset: ErrorCode.cancel)
            }
        case .unary:
            if let tooLarge = calls[slot]?.response.append(bytes, limit: limit) {
                end(slot, .messageTooLarge(tooLarge, limit: limit), reset: ErrorCode.cancel)
            }
        case nil: break
        }
    }

    func didReceiveGoAway() { isGoingAway = true }

    func didCloseStream(_ stream: StreamID, error: UInt32) {
        guard let slot = slots.removeValue(forKey: stream), let call = calls[slot] else { return }
        if headSlot == slot { headSlot = -1 }
        calls[slot] = nil
        freeSlots.append(slot)
        queuedBytes -= call.request.queued
        incompleteBytes -= call.response.bytes.count
        call.deadline?.cancel()
        if call.isFinished { return }
        switch call.caller {
        case .unary(let promise):
            done.append(.result(promise, call.outcome(error: error, limit: configuration.maxMessageBytes)))
        case .streaming(let handler): done.append(.event(handler, .ended(call.status(error: error))))
        }
    }

    func nextFrame(slot: Int, limit: Int) -> OutgoingMessages.Frame {
        calls[slot]?.request.nextFrame(limit: limit) ?? .last(0, .success)
    }

    /// Writes one DATA frame of a request.
    /// - Returns: the return value for nghttp2's `send_data` callback.
    func writeBody(slot: Int, count: Int, frameHeader: some Collection<UInt8>) -> Int32 {
        guard let session = sessionIfOpen else { preconditionFailure("a body without a session") }
        session.output.writeBytes(frameHeader)
        calls[slot]?.request.write(count, to: &session.output)
        queuedBytes -= count
        return session.resultOfBody
    }

    // MARK: The channel's events

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        lastRead = context.eventLoop.now
        do throws(HTTP2Error) {
            let session = try Session(role: .client)
            session.report(to: self)
            try session.submitSettings(
                [
                    (Setting.enablePush, 0), (Setting.initialWindowSize, UInt32(configuration.streamWindow)),
                    (Setting.maxHeaderListSize, UInt32(configuration.maxHeaderListBytes)),
                ], window: configuration.connectionWindow)
            sessionIfOpen = session
        } catch {
            context.fireErrorCaught(error)
            context.close(promise: nil)
            return
        }
        if let interval = configuration.keepaliveInterval { scheduleKeepalive(in: interval) }
        write()
    }

    func handlerRemoved(context: ChannelHandlerContext) { closed() }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard self.context != nil, let session = sessionIfOpen else { return }
        lastRead = context.eventLoop.now
        pingSent = nil
        do throws(HTTP2Error) {
            try session.receive(unwrapInboundIn(data))
        } catch {
            context.close(promise: nil)
        }
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        deliver()
        write()
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        if context.channel.isWritable { write() }
        context.fireChannelWritabilityChanged()
    }

    func channelInactive(context: ChannelHandlerContext) {
        closed()
        context.fireChannelInactive()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        // An I/O error is not worth reporting: it only means that the server has closed the socket.
        if closeReason == nil, !(error is IOError) { closeReason = "\(error)" }
        context.close(promise: nil)
    }

    private var closingStatus: GRPCStatus {
        closeReason.map { GRPCStatus(code: GRPCStatus.unavailable, message: "transport is closing: \($0)") }
            ?? .transportClosing
    }

    /// Schedules a write, so that the calls started in one iteration of the event loop are written together.
    private func scheduleWrite() {
        guard !writeIsScheduled, let context else { return }
        writeIsScheduled = true
        context.eventLoop.assumeIsolated().execute {
            self.writeIsScheduled = false
            self.write()
        }
    }

    private func write() {
        guard let context, let session = sessionIfOpen, !isWriting else { return }
        isWriting = true
        do throws(HTTP2Error) {
            var more = true
            while more && context.channel.isWritable && context.channel.isActive {
                output.clear()
                more = try session.fill(&output, limit: configuration.maxWriteBytes) != .nothing
                if output.readableBytes > 0 { context.writeAndFlush(NIOAny(output), promise: nil) }
            }
            if output.capacity > 2 * configuration.maxWriteBytes { output = ByteBuffer() }
            if session.isFinished { context.close(promise: nil) }
        } catch {
            context.close(promise: nil)
        }
        isWriting = false
        deliver()
    }

    private func closed() {
        guard context != nil else { return }
        context = nil
        keepaliveTask?.cancel()
        for slot in calls.indices {
            guard let call = calls[slot], !call.isFinished else { continue }
            call.deadline?.cancel()
            done.append(Delivery(call.caller, closingStatus))
        }
        calls = []
        slots = [:]
        freeSlots = []
        headSlot = -1
        deliver()
    }

    // MARK: Keepalive

    private func scheduleKeepalive(in delay: TimeAmount) {
        keepaliveTask = context?.eventLoop.assumeIsolated().scheduleTask(in: delay) { self.checkKeepalive() }
    }

    private func checkKeepalive() {
        guard let context, let interval = configuration.keepaliveInterval else { return }
        let now = context.eventLoop.now
        let timeout = configuration.keepaliveTimeout
        if let pingSent {
            if now - pingSent >= timeout {
                context.close(promise: nil)
            } else {
                scheduleKeepalive(in: min(interval, timeout - (now - pingSent)))
            }
        } else if slots.isEmpty || now - lastRead < interval {
            scheduleKeepalive(in: slots.isEmpty ? interval : interval - (now - lastRead))
        } else {
            pingSent = now
            sessionIfOpen?.submitPing(Self.keepalivePing)
            scheduleKeepalive(in: min(interval, timeout))
            write()
        }
    }
}

extension GRPCStatus {
    static let transportClosing = GRPCStatus(code: unavailable, message: "transport is closing")
}
