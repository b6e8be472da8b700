internal import MartletGRPC
internal import NIOCore
internal import NIOHPACK
internal import NIOHTTP2
internal import NIOSSL

/// The channel handler that runs gRPC calls on the frames of one HTTP/2 connection. `install` adds it to a channel, and
/// `attend` gives it calls. It uses no stream multiplexer, which would create a channel for each call.
///
/// 1. A call gets a stream only when NIO can send its headers at once. So a call that still waits is known not to have
///    reached the server, and can be retried anywhere.
/// 2. Every call that `attend` has been given ends, at the latest when the connection closes.
/// 3. One timer serves the keepalive and all deadlines. It is moved only to an earlier time, so most calls leave it be.
final class CallHandler: ChannelInboundHandler, NIOHTTP2FrameDelegate {
    typealias InboundIn = HTTP2Frame
    typealias OutboundOut = HTTP2Frame

    enum Event {
        /// The server's first frame has arrived.
        case established
        case read(isInsideMessage: Bool)
        /// The connection takes no new calls, and closes when its last call ends.
        case draining
        case closed((any Error)?)
    }

    static let unanswered: CallError = .unavailable(
        "the server has closed the connection before completing the HTTP/2 connection preface")
    private static let silence: CallError = .unavailable("the member does not answer on its connection")
    private static let declined: CallError = .unavailable("the connection takes no new calls", from: .untaken)
    private static let blocked: CallError = .unavailable("flow control holds back the end of the requests")
    /// The least time between two runs of the timer, each of which looks at all calls.
    private static let timerResolution: Duration = .milliseconds(2)
    /// The most bytes of a GOAWAY's debug data that an error quotes.
    private static let maxReasonBytes: Int = 200

    private let scheme: String
    private let authority: String
    private let report: (Event) -> Void
    private let pingInterval: PingInterval
    private let continuation: HeaderContinuation = HeaderContinuation()
    private var context: ChannelHandlerContext?
    private var keepalive: Keepalive
    private var timer: (due: ContinuousClock.Instant, task: Scheduled<Void>)?
    private var waiting: WaitingCalls = WaitingCalls()
    private var streams: [HTTP2StreamID: Call] = [:]
    private var nextStream: Int = 1
    private var maxStreams: Int = HTTP2Limits.defaultStreams
    /// The server's limit on the headers of a request, as `size(of:)` counts them.
    private var maxHeaderBytes: Int = .max
    /// The bytes that the server may still send on the connection.
    private var window: Int = HTTP2Limits.initialWindow
    /// The bytes that the client may still send on the connection.
    private var sendWindow: Int = HTTP2Limits.initialWindow
    /// The window with which the server lets a stream begin. A change applies to the open streams too.
    private var initialSendWindow: Int = HTTP2Limits.initialWindow
    private var sentResets: Int = 0
    /// The number of resets that the server has read, as it has shown by answering a later stream.
    private var confirmedResets: Int = 0
    /// Whether the last DATA frame of the current read has left a message incomplete.
    private var isInsideMessage: Bool = false
    private var needsFlush: Bool = false
    private var isEstablished: Bool = false
    private var isDraining: Bool = false
    private var isClosing: Bool = false
    private var firstError: (any Error)?

    init(_ route: Route, report: @escaping (Event) -> Void) {
        scheme = route.isSecure ? "https" : "http"
        authority = route.authority
        pingInterval = route.pingInterval
        keepalive = Keepalive(route.configuration, interval: route.pingInterval.current, now: .now)
        self.report = report
    }

    func install(on channel: any Channel) throws {
        try channel.pipeline.syncOperations.addHandlers(
            WriteCoalescer(), continuation, HTTP2Limits.makeHandler(delegate: self), self)
    }

    private var hasCalls: Bool { !streams.isEmpty || !waiting.isEmpty }

    // MARK: Requests

    /// Acts on what the callers of these calls have done.
    func attend(to calls: [Call]) {
        for call in calls {
            switch call.stream.phase {
            case .new where isDraining: end(call, Self.declined)
            case .new where !call.isCancelled:
                waiting.append(call)
                if let deadline = call.head.deadline { wake(by: deadline) }
            case .new, .waiting: if call.isCancelled { end(call, nil) }
            case .open(let id): sendNews(of: call, on: id)
            case .ended: break
            }
        }
        proceed()
    }

    /// Opens the streams that can be opened, and sends all frames that are due. Every event ends with this method.
    private func proceed() {
        guard let context, !isClosing else { return }
        while streams.count < maxStreams, context.channel.isWritable, let call = waiting.popFirst() { open(call) }
        if window <= HTTP2Limits.window / 2, isEstablished, !isFinished, context.channel.isWritable {
            write(.windowUpdate(windowSizeIncrement: HTTP2Limits.window - window), on: .rootStream)
            window = HTTP2Limits.window
        }
        flush()
        if let due = keepalive.due(hasCalls: hasCalls) { wake(by: due) }
        if isFinished {
            isClosing = true
            context.close(promise: nil)
        }
    }

    private var isFinished: Bool { isDraining && streams.isEmpty }

    private func open(_ call: Call) {
        var fields: HPACKHeaders = headers(of: call.head)
        var continued: ByteBuffer?
        if call.head.metadata.size < HeaderContinuation.threshold {
            call.head.metadata.append(to: &fields)
        } else {
            do { continued = try encode(call.head.metadata, following: fields) } catch { return end(call, error) }
        }
        guard !call.isCancelled, call.beginSending() else { return end(call, Self.declined) }
        let id: HTTP2StreamID = HTTP2StreamID(nextStream)
        nextStream += 2
        streams[id] = call
        call.stream.phase = .open(id)
        call.stream.earlierResets = sentResets
        if let continued { continuation.add(continued, to: id) }
        write(.headers(.init(headers: fields)), on: id)
        sendNews(of: call, on: id)
        if nextStream >= Int(HTTP2StreamID.maxID) { beginDraining() }
    }

    /// Returns the headers of a call, without its metadata.
    private func headers(of head: Call.Head) -> HPACKHeaders {
        let isQualified: Bool = head.method.utf8.contains(UInt8(ascii: "."))
        var headers: HPACKHeaders = HPACKHeaders()
        headers.reserveCapacity(10)
        headers.add(name: ":method", value: "POST")
        headers.add(name: ":scheme", value: scheme)
        headers.add(name: ":path", value: (isQualified ? "/" : "/etcdserverpb.") + head.method)
        headers.add(name: ":authority", value: authority)
        if let deadline = head.deadline {
            // Whole milliseconds repeat from call to call, so HPACK can send an index. They are rounded up, so that the
            // member does not give up before the client.
            let left: Int64 = TimeAmount((deadline - .now).bounded).nanoseconds
            headers.add(name: "grpc-timeout", value: GRPCTimeout.encode(.milliseconds(left / 1_000_000 + 1)))
        }
        headers.add(name: "te", value: "trailers")
        headers.add(name: "content-type", value: "application/grpc")
        return headers
    }

    /// Encodes large metadata for CONTINUATION frames.
    /// - Throws: if the server does not take such large headers. It might end the connection, and the other calls.
    private func encode(_ metadata: Metadata, following first: HPACKHeaders) throws(CallError) -> ByteBuffer {
        var fields: HPACKHeaders = HPACKHeaders()
        metadata.append(to: &fields)
        let size: Int = Self.size(of: first) + Self.size(of: fields)
        guard size <= maxHeaderBytes else {
            let text: String =
                "the headers with the token and trace context have \(size) bytes; the server takes \(maxHeaderBytes)"
            throw CallError(GRPCStatus(code: GRPCStatus.resourceExhausted, message: text), from: .client)
        }
        do { return try HeaderContinuation.encode(fields) } catch {
            throw CallError(GRPCStatus(code: GRPCStatus.internal, message: "\(error)"), from: .client)
        }
    }

    /// Returns the size of a list of fields, in which each field has an overhead of 32 bytes (RFC 9113 section 6.5.2).
    private static func size(of fields: HPACKHeaders) -> Int {
        fields.reduce(0) { $0 + $1.name.utf8.count + $1.value.utf8.count + 32 }
    }

    private func sendNews(of call: Call, on id: HTTP2StreamID) {
        let news: Call.News = call.takeNews()
        guard !news.isCancelled else { return end(call, nil) }
        credit(call, on: id)
        guard !call.stream.hasQueuedEnd else { return }
        call.stream.hasQueuedEnd = news.endsRequests
        if let bytes = news.bytes {
            call.stream.sendBalance -= bytes.readableBytes
            write(.data(.init(data: .byteBuffer(bytes), endStream: news.endsRequests)), on: id)
        } else if news.endsRequests {
            sendEmptyEnd(of: call, on: id)
        }
    }

    /// Ends the requests with an empty frame if that can leave at once, and otherwise resets the stream.
    ///
    /// NIO traps if it comes to an empty DATA frame while the stream's window is negative. The server's next SETTINGS
    /// can make it so (RFC 9113 section 6.9.2), so such a frame must never wait in NIO's buffer.
    private func sendEmptyEnd(of call: Call, on id: HTTP2StreamID) {
        // The frames that are due may use up the connection's window, or fill the socket.
        flush()
        guard initialSendWindow + call.stream.sendBalance >= 0, sendWindow > 0, context?.channel.isWritable == true
        else { return end(call, Self.blocked) }
        write(.data(.init(data: .byteBuffer(ByteBuffer()), endStream: true)), on: id)
        flush()
    }

    /// Refills the window of a stream if it is half used up and the receiver has room.
    private func credit(_ call: Call, on id: HTTP2StreamID) {
        // While the socket is full, NIO would hold the frame back, and report an error if the stream ended meanwhile.
        guard call.stream.uncredited >= HTTP2Limits.window / 2, call.receiver.hasRoom,
            context?.channel.isWritable == true
        else { return }
        write(.windowUpdate(windowSizeIncrement: call.stream.uncredited), on: id)
        call.stream.uncredited = 0
    }

    private func write(_ payload: HTTP2Frame.FramePayload, on id: HTTP2StreamID) {
        guard !isClosing else { return }
        needsFlush = true
        context?.write(Self.wrapOutboundOut(HTTP2Frame(streamID: id, payload: payload)), promise: nil)
    }

    private func flush() {
        guard needsFlush else { return }
        needsFlush = false
        context?.flush()
    }

    func wroteFrame(_ frame: HTTP2Frame) {
        if case .headers = frame.payload { return continuation.expectHeaders(of: frame.streamID) }
        guard case .data(let data) = frame.payload else { return }
        sendWindow -= data.data.readableBytes
        if data.endStream { streams[frame.streamID]?.stream.hasSentEnd = true }
    }

    /// Ends a call, and frees its stream.
    /// - Parameter reset: the code with which an open stream is reset; nil if the stream has closed by itself.
    private func end(_ call: Call, _ failure: CallError?, reset: HTTP2ErrorCode? = .cancel) {
        let phase: Call.Stream.Phase = call.stream.phase
        call.stream.phase = .ended
        switch phase {
        case .ended: return
        case .new: break
        case .waiting: waiting.hasEnded()
        case .open(let id):
            streams[id] = nil
            if let reset { self.reset(id, reset) }
        }
        call.end(failure)
    }

    private func reset(_ id: HTTP2StreamID, _ code: HTTP2ErrorCode) {
        // At the limit the stream stays open, and ends with the connection, which is replaced.
        guard sentResets - confirmedResets < HTTP2Limits.maxUnconfirmedResets else { return beginDraining() }
        sentResets += 1
        write(.rstStream(code), on: id)
    }

    // MARK: Responses

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let frame: HTTP2Frame = Self.unwrapInboundIn(data)
        switch frame.payload {
        case .headers(let headers): if let call = streams[frame.streamID] { receive(headers, of: call) }
        case .data(let data): if let call = streams[frame.streamID] { receive(data, of: call, on: frame.streamID) }
        case .rstStream(let code):
            guard let call = streams[frame.streamID] else { break }
            // Every reset is transient, whatever its code: a proxy resets the streams of a member that has died.
            let text: String = GRPCStatus.reset(UInt32(truncatingIfNeeded: code.networkCode)).message
            let isUntaken: Bool = code == .refusedStream && !call.stream.isAnswered
            fail(call, .unavailable(text, from: isUntaken ? .untaken : .client), reset: nil)
        case .windowUpdate(let increment) where frame.streamID == .rootStream: sendWindow += increment
        case .windowUpdate(let increment): streams[frame.streamID]?.stream.sendBalance += increment
        case .settings(.settings(let settings)):
            for setting in settings where setting.parameter == .maxConcurrentStreams { maxStreams = setting.value }
            for setting in settings where setting.parameter == .initialWindowSize { initialSendWindow = setting.value }
            for setting in settings where setting.parameter == .maxHeaderListSize { maxHeaderBytes = setting.value }
            guard !isEstablished else { break }
            isEstablished = true
            report(.established)
        case .goAway(let last, let code, let reason): goAway(after: last, code, reason)
        // NIO acts on all other frames itself.
        default: break
        }
    }

    private func receive(_ frame: HTTP2Frame.FramePayload.Headers, of call: Call) {
        call.stream.isAnswered = true
        confirmedResets = max(confirmedResets, call.stream.earlierResets)
        let reset: HTTP2ErrorCode? = resetCode(of: call, hasServerEnded: frame.endStream)
        do {
            try call.stream.response.receive(frame.headers, endsStream: frame.endStream)
            if frame.endStream { end(call, nil, reset: reset) }
        } catch {
            fail(call, error, reset: reset)
        }
    }

    private func receive(_ frame: HTTP2Frame.FramePayload.Data, of call: Call, on id: HTTP2StreamID) {
        guard case .byteBuffer(let bytes) = frame.data else { return }
        let receiver: any ResponseReceiver = call.receiver
        var endsRequests: Bool = false
        do {
            try call.stream.response.receive(
                bytes.readableBytesView, endsStream: frame.endStream, limit: call.head.maxResponseBytes
            ) { message throws(CallError) in
                if try receiver.receive(message) { endsRequests = true }
            }
        } catch {
            return fail(call, error, reset: resetCode(of: call, hasServerEnded: frame.endStream))
        }
        if endsRequests { call.endRequests() }
        isInsideMessage = call.stream.response.isInsideMessage
        call.stream.uncredited += bytes.readableBytes + (frame.paddingBytes.map { $0 + 1 } ?? 0)
        credit(call, on: id)
    }

    /// Returns the reset that frees a stream whose call is over, or nil if both sides have ended the stream.
    private func resetCode(of call: Call, hasServerEnded: Bool) -> HTTP2ErrorCode? {
        guard hasServerEnded else { return .cancel }
        return call.stream.hasSentEnd ? nil : .noError
    }

    /// Ends a call that the server has failed. After the deadline that counts as a timeout, because the server has the
    /// same deadline, and its timer may be the first to fire.
    private func fail(_ call: Call, _ failure: CallError, reset: HTTP2ErrorCode?) {
        let isLate: Bool = call.head.deadline.map { $0 <= .now } ?? false
        end(call, isLate ? .timedOut : failure, reset: reset)
    }

    private func goAway(after last: HTTP2StreamID, _ code: HTTP2ErrorCode, _ reason: ByteBuffer?) {
        if code != .noError {
            let bytes: [UInt8] = Array(reason?.readableBytesView.prefix(Self.maxReasonBytes) ?? ByteBufferView())
            let text: String = String(decoding: bytes, as: UTF8.self).debugDescription
            firstError = firstError ?? CallError.unavailable("GOAWAY with error code \(code.networkCode): \(text)")
            if code == .enhanceYourCalm, bytes.starts(with: "too_many_pings".utf8), let interval = keepalive.interval {
                pingInterval.wasTooShort(interval)
            }
        }
        beginDraining()
        for call in openCalls(above: last) { end(call, call.stream.isAnswered ? .closed : Self.declined, reset: nil) }
    }

    private func openCalls(above last: HTTP2StreamID = .rootStream) -> [Call] {
        streams.filter { $0.key > last }.sorted { $0.key < $1.key }.map(\.value)
    }

    /// Follows the connection's window, which also shrinks by the frames that NIO drops for reset streams.
    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        guard type(of: event) == NIOHTTP2WindowUpdatedEvent.self, let update = event as? NIOHTTP2WindowUpdatedEvent,
            update.streamID == .rootStream, let size = update.inboundWindowSize
        else { return }
        window = size
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        guard isEstablished else { return }
        keepalive.heard(at: .now)
        report(.read(isInsideMessage: isInsideMessage))
        isInsideMessage = false
        proceed()
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        guard context.channel.isWritable else { return }
        for (id, call) in streams { credit(call, on: id) }
        proceed()
    }

    // MARK: Time

    /// Makes sure that the timer fires no later than `due`.
    private func wake(by due: ContinuousClock.Instant) {
        guard let context, !isClosing, timer.map({ due + Self.timerResolution < $0.due }) ?? true else { return }
        timer?.task.cancel()
        let wait: TimeAmount = TimeAmount(max(due - .now, Self.timerResolution).bounded)
        timer = (due, context.eventLoop.assumeIsolated().scheduleTask(in: wait) { self.checkTimes() })
    }

    private func checkTimes() {
        let now: ContinuousClock.Instant = .now
        var next: ContinuousClock.Instant?
        timer = nil
        for call in waiting.all + streams.values {
            guard let deadline = call.head.deadline else { continue }
            if deadline <= now { end(call, .timedOut) } else { next = min(next ?? deadline, deadline) }
        }
        switch keepalive.check(hasCalls: hasCalls, now: now) {
        case .none: break
        case .ping: write(.ping(HTTP2PingData(), ack: false), on: .rootStream)
        case .drain: beginDraining()
        case .abort: return abort(Self.silence)
        }
        if let next { wake(by: next) }
        proceed()
    }

    // MARK: The connection

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        proceed()
    }

    /// Takes no new calls, and closes the connection when the calls in flight have ended.
    func drain() {
        beginDraining()
        proceed()
    }

    private func beginDraining() {
        guard !isDraining else { return }
        isDraining = true
        report(.draining)
        while let call = waiting.popFirst() { end(call, Self.declined) }
    }

    /// Closes the connection at once, and fails its calls with the first error that it has had.
    func abort(_ error: any Error) {
        guard let context else { return }
        firstError = firstError ?? error
        isClosing = true
        // The close bypasses the TLS handler, which would wait for the server to confirm the shutdown.
        let socket = try? context.pipeline.syncOperations.context(handlerType: NIOSSLClientHandler.self)
        (socket ?? context).close(promise: nil)
    }

    /// Ends the connection at any error. NIO also reports frames that break only one stream, but it does not say which.
    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        let error: any Error = reworded(error)
        firstError = firstError ?? error
        isClosing = true
        // The handler that has reported the error may still be at work, and may have a last frame or alert to send.
        context.eventLoop.assumeIsolated().execute { self.abort(error) }
    }

    /// Replaces an error of NIO's HTTP/2, whose text names NIO's source files. Other errors are returned as they are.
    private func reworded(_ error: any Error) -> any Error {
        let cause: any Error = (error as? NIOHTTP2Errors.StreamError)?.baseError ?? error
        guard cause is any NIOHTTP2Error else { return cause }
        // A server that speaks TLS or HTTP/1 in place of HTTP/2 causes an error whose name would mislead.
        return isEstablished ? CallError.unavailable("HTTP/2 protocol error: \(type(of: cause))") : Self.unanswered
    }

    func channelInactive(context: ChannelHandlerContext) { failAll() }

    func handlerRemoved(context: ChannelHandlerContext) {
        failAll()
        self.context = nil
        report(.closed(firstError))
    }

    private func failAll() {
        isClosing = true
        timer.take()?.task.cancel()
        beginDraining()
        let failure: CallError = firstError.map { .unavailable("\($0)") } ?? .closed
        for call in openCalls() { end(call, failure, reset: nil) }
    }
}
