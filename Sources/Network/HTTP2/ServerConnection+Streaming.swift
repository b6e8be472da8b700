internal import MartletAdmission
internal import NIOCore
public import NIOHTTP1

// The methods with which a service sends a response as a stream of messages.
extension ServerConnection {
    /// Begins the response to a request that is not gRPC. Data passed to ``send(_:message:)`` then becomes its body
    /// unchanged, and ``end(_:)`` ends it.
    public func begin(_ stream: StreamID, status: HTTPResponseStatus, headers: HTTPHeaders) {
        guard let slot = streamingSlot(stream), streams[slot].isHandedOver, !streams[slot].isGRPC else { return }
        streams[slot].beginResponse()
        session.interleave(stream)
        if !session.submitResponse(stream, slot: slot, status: status, headers) {
            session.submitReset(stream, error: ErrorCode.cancel)
        }
    }

    /// Queues one message of a streamed response. Ignored when the call has been cancelled.
    ///
    /// A response that does not fit into memory must be sent in parts: queue one or a few messages, then wait for
    /// ``GRPCService/drained(_:on:)``.
    /// - Parameter message: the encoded response message; its storage is shared until it has been sent.
    public func send(_ stream: StreamID, message: ArraySlice<UInt8>) { send(stream, piece: message, left: 0) }

    /// Queues a piece of a message that is too long for memory; otherwise like ``send(_:message:)``.
    /// - Parameter left: bytes of the message that follow this piece. The size of `piece` plus `left` must equal the
    ///   previous `left`.
    public func send(_ stream: StreamID, piece: ArraySlice<UInt8>, left: Int) {
        guard let slot = streamingSlot(stream) else { return }
        let hasPrefix = streams[slot].isGRPC && !streams[slot].isInsideMessage
        // A message that is sent in pieces cannot be compressed, because its prefix must state the final length.
        let piece = OutgoingPayload(piece, encoding: hasPrefix && left == 0 ? streams[slot].encoding : .identity)
        guard queue(piece.bytes, in: slot, hasPrefix: hasPrefix) else {
            cancellations.append(stream)
            return respond(to: slot, with: streams[slot].isExchange ? .stalled : .tooManyQueuedBytes)
        }
        if streams[slot].send(piece, left: left) {
            beginBody(slot, isLong: true)
        } else if streams[slot].takeDeferral() {
            session.resumeBody(stream)
        }
        count(slot)
    }

    /// Ends a streamed response successfully, after the queued messages. ``fail(_:code:message:)`` ends it with an
    /// error at once.
    public func end(_ stream: StreamID) {
        guard let slot = streamingSlot(stream) else { return }
        if streams[slot].isStreaming { endStreaming(slot, .success) } else { respond(to: slot, with: .success) }
    }

    func endStreaming(_ slot: Int, _ status: GRPCStatus) {
        streams[slot].endStreaming(status)
        if streams[slot].takeDeferral() { session.resumeBody(streams[slot].id) }
    }

    /// Reports to the service the streamed responses whose queued messages have all been sent.
    func reportDrained() {
        if drained.isEmpty { return }
        var streams: [StreamID] = []
        swap(&streams, &drained)
        for stream in streams where streamingSlot(stream) != nil { loop.service.drained(stream, on: self) }
    }
}

// The handling of calls whose clients send a stream of messages.
extension ServerConnection {
    /// Holds back the incoming messages of a streaming call until ``resumeReading(_:)``. Messages that are already
    /// queued for the service are still delivered. The stream's flow-control window is not reopened, which limits how
    /// much the client can send.
    public func pauseReading(_ stream: StreamID) {
        guard let slot = streamingSlot(stream), streams[slot].isExchange else { return }
        changeRequest(slot) { exchange in exchange.pause() }
    }

    /// Undoes ``pauseReading(_:)``. Messages held back are delivered in the next iteration of the event loop.
    public func resumeReading(_ stream: StreamID) {
        guard let slot = streamingSlot(stream), streams[slot].isExchange else { return }
        let count = changeRequest(slot) { exchange in exchange.resume(into: &streamEvents) }
        if let count, count > 0 { session.consumeWithheld(count, of: stream) }
        flush()
    }

    /// Lets `body` change the receiving state of a streaming call. The call fails if `body` throws.
    @discardableResult
    private func changeRequest<R>(_ slot: Int, _ body: (Exchange) throws(GRPCStatus) -> R) -> R? {
        let before: Int = streams[slot].input
        do throws(GRPCStatus) {
            let result = try streams[slot].withRequest(body)
            count(slot)
            guard streams[slot].input <= before || !account.isExcessive(slot, level) else { throw refusalOfRequest() }
            return result
        } catch {
            cancellations.append(streams[slot].id)
            respond(to: slot, with: error)
            return nil
        }
    }

    func receiveMessages<Bytes: RandomAccessCollection<UInt8>>(_ slot: Int, _ bytes: Bytes) where Bytes.Index == Int {
        let stream = streams[slot].id
        let encoding = streams[slot].encoding
        let isPaused = changeRequest(slot) { (exchange) throws(GRPCStatus) in
            try exchange.receive(
                bytes, on: stream, encoding: encoding, limit: configuration.maxMessageBytes, into: &streamEvents)
            return exchange.isPaused
        }
        // For the detection of stalled streams, received bytes count as progress only while the stream buffers more
        // input than output. A client that keeps sending but reads no responses still counts as stalled.
        if streams[slot].input > streams[slot].output { count(slot, moved: bytes.count) }
        session.consume(bytes.count, of: isPaused == true ? nil : stream)
    }

    func endMessages(_ slot: Int) {
        let stream = streams[slot].id
        streams[slot].requestEnded = true
        changeRequest(slot) { (exchange) throws(GRPCStatus) in try exchange.endRequest(stream, into: &streamEvents) }
    }

    /// Passes the pending stream events to the service, including those that ``resumeReading(_:)`` has released.
    func handOverStreamEvents() {
        if streamEvents.isEmpty { return }
        // Responses that the service gives from here on need no flush, because this method's caller writes them.
        isReading = true
        defer { isReading = false }
        while !streamEvents.isEmpty, context != nil {
            var events: [StreamEvent] = []
            swap(&events, &streamEvents)
            loop.service.receive(&events, on: self)
        }
    }

    /// Drops the events of cancelled calls that have not reached the service yet. If a call's opening event is among
    /// them, the service never hears of the call. Otherwise it gets only the cancellation.
    func withdrawStreamEvents() {
        if cancellations.isEmpty || streamEvents.isEmpty { return }
        let gone = Set(cancellations)
        var unopened: Set<StreamID> = []
        streamEvents.removeAll { event in
            guard gone.contains(event.stream) else { return false }
            if case .opened = event { unopened.insert(event.stream) }
            return true
        }
        if !unopened.isEmpty { cancellations.removeAll { unopened.contains($0) } }
    }

    /// Drops the events that have not reached the service. Called when the connection is lost.
    func withdrawUnopenedStreams() {
        for case .opened(let call) in streamEvents {
            if let slot = session.slot(of: call.stream) { streams[slot].finish() }
        }
        streamEvents = []
    }
}
