internal import MartletAdmission
internal import NIOCore
internal import NIOHTTP1

/// The state of one call on the server's side of a connection. The connection keeps these in an array of slots, and
/// reuses a slot when its stream has closed.
struct ServerStream {
    /// The state of the call. A reset, a deadline or the loss of the connection ends it in any state.
    enum State {
        /// No stream uses this array element, so the connection can reuse it.
        case free
        case receivingHeaders
        case receivingMessage(MessageReader)
        /// The call has been passed to the service, which has not responded yet.
        case handedOver
        /// A unary response is being sent, as fast as flow control allows.
        case responding(MessageWriter)
        /// A streamed response has begun, and is being sent as fast as flow control allows.
        case streaming(OutgoingMessages)
        /// The client may send many messages while it receives the response.
        case exchanging(Exchange)
        /// The response is complete, or the call was refused; further input is dropped.
        case finished
    }

    private(set) var state = State.free
    var id: StreamID = 0
    var method = -1
    var encoding = MessageEncoding.identity
    var deadline: NIODeadline?
    var metadata: CallMetadata?
    /// The size of the call's metadata, which counts against the connection's memory while the stream is open.
    private(set) var metadataBytes = 0
    /// The bytes of request messages (`input`) and of response messages (`output`) that are in memory.
    private(set) var input: Int = 0
    private(set) var output: Int = 0
    private(set) var request: ClientAccount.Request = ClientAccount.Request()
    /// The bytes by which the stream's window has been widened beyond the initial window.
    var addedWindow: Int = 0

    /// Whether the client has sent END_STREAM.
    var requestEnded: Bool {
        get { request.isComplete }
        set { request.isComplete = newValue }
    }
    var isReceivingMessage: Bool {
        if case .receivingMessage = state { true } else { false }
    }
    var isOpen: Bool {
        if case .free = state { false } else { true }
    }
    /// Whether the call has been passed to the service, and the response has not begun.
    var isHandedOver: Bool {
        switch state {
        case .handedOver: true
        case .exchanging(let exchange): !exchange.response.hasBegun && exchange.isOpen
        default: false
        }
    }
    /// Whether the service is sending a streamed response.
    var isStreaming: Bool {
        switch state {
        case .streaming(let response): response.status == nil
        case .exchanging(let exchange): exchange.response.hasBegun && exchange.isOpen
        default: false
        }
    }
    /// Whether any of the response's body has been written.
    var hasSentData = false
    /// Whether this is a streaming call, in which the client may send many messages.
    var isExchange: Bool {
        if case .exchanging = state { true } else { false }
    }
    /// Whether this is a gRPC call, and not a plain HTTP request whose body is passed on unchanged.
    var isGRPC: Bool {
        if case .exchanging(let exchange) = state { exchange.response.isGRPC } else { true }
    }
    /// Whether the service is queuing a long response message piece by piece, and has not queued the last piece yet.
    var isInsideMessage: Bool {
        if case .streaming(let response) = state { response.missing > 0 } else { false }
    }
    /// Whether the call still needs its response, or the rest of it.
    var awaitsResponse: Bool {
        switch state {
        case .receivingMessage, .handedOver: true
        case .streaming(let response): response.status == nil
        case .exchanging(let exchange): exchange.isOpen
        case .free, .receivingHeaders, .responding, .finished: false
        }
    }

    mutating func open(id: StreamID) {
        precondition(!isOpen)
        self.id = id
        hasSentData = false
        request = ClientAccount.Request()
        addedWindow = 0
        state = .receivingHeaders
    }

    /// Records the request's headers, once they are complete and valid.
    /// - Parameter metadataBytes: how much memory `metadata` takes.
    mutating func endHeaders(
        method: Int, encoding: MessageEncoding, deadline: NIODeadline?, metadata: CallMetadata?, metadataBytes: Int
    ) {
        guard case .receivingHeaders = state else { preconditionFailure("headers end in \(state)") }
        self.metadataBytes = metadataBytes
        request.isCompressed = encoding != .identity
        self.method = method
        self.encoding = encoding
        self.deadline = deadline
        self.metadata = metadata
        state = .receivingMessage(MessageReader())
    }

    /// Appends received bytes to the request message.
    /// - Parameter allowance: the buffer size that the server's memory limits allow for the message.
    /// - Returns: whether surplus bytes follow the end of the message. Such bytes are dropped.
    mutating func receive<Chunk: RandomAccessCollection<UInt8>>(
        _ chunk: Chunk, limit: Int, allowance: Int
    ) -> Result<Bool, GRPCStatus> where Chunk.Index == Int {
        // Move the reader out of the enum and back, so that its buffer is not copied.
        switch replaceState(with: .finished) {
        case .receivingMessage(var reader):
            reader.allowance = allowance
            let tooLarge = reader.append(chunk, limit: limit)
            input = reader.bytes.count <= allowance ? reader.bytes.count : reader.heldBytes
            state = .receivingMessage(reader)
            request.length = reader.length
            request.arrived = reader.bytes.count
            return tooLarge.map { .failure(.messageTooLarge($0, limit: limit)) } ?? .success(reader.hasSurplus)
        case .free, .receivingHeaders, .handedOver, .responding, .streaming, .exchanging, .finished:
            preconditionFailure("data in front of the headers or behind the end")
        }
    }

    /// Completes the request after the client's END_STREAM, and returns the call to pass to the service.
    mutating func endRequest(limit: Int) -> Result<UnaryCall, GRPCStatus> {
        guard case .receivingMessage(let reader) = replaceState(with: .finished) else {
            preconditionFailure("a call is admitted that has ended")
        }
        input = 0
        guard reader.isComplete else {
            return .failure(GRPCStatus(code: GRPCStatus.unknown, message: reader.isEmpty ? "EOF" : "unexpected EOF"))
        }
        if reader.hasSurplus {
            let message = "cardinality violation: received multiple request messages for a unary call"
            return .failure(GRPCStatus(code: GRPCStatus.internal, message: message))
        }
        do throws(GRPCStatus) {
            let message = try reader.message(encoding: encoding, limit: limit)
            state = .handedOver
            return .success(
                UnaryCall(stream: id, method: method, message: message, deadline: deadline, metadata: metadata))
        } catch {
            return .failure(error)
        }
    }

    /// Stores the service's response to a unary call, for sending.
    mutating func respond(_ message: OutgoingPayload) {
        guard case .handedOver = state else { preconditionFailure("a response in \(state)") }
        metadata = nil
        output = message.bytes.count + MessageReader.prefixBytes
        state = .responding(
            MessageWriter(piece: message.bytes, ofMessage: message.bytes.count, isCompressed: message.isCompressed))
    }

    /// Copies an unsent unary response out of the larger array that it was sliced from, so that the array can be freed.
    mutating func detachResponse() {
        guard case .responding(let body) = state else { return }
        state = .responding(body.detached())
    }

    /// Queues the next message of a streamed response, or a piece of a message of which `left` bytes follow.
    /// - Returns: true if this is the first message of the response.
    mutating func send(_ piece: OutgoingPayload, left: Int) -> Bool {
        metadata = nil
        if case .handedOver = state { state = .streaming(OutgoingMessages()) }
        return withStreamedResponse { response in
            let isFirst = !response.hasBegun
            response.append(piece.bytes, left: left, isCompressed: piece.isCompressed)
            return isFirst
        }
    }

    /// Ends a streamed response that has begun. An error drops what has not been sent.
    mutating func endStreaming(_ status: GRPCStatus) {
        withStreamedResponse { response in
            if status.code != GRPCStatus.ok { response.dropQueued() }
            response.end(status)
        }
    }

    /// Returns whether nghttp2 has found the response's queue empty, and must now be told that there is more to send.
    /// The next call returns false, unless that happens again.
    mutating func takeDeferral() -> Bool {
        withStreamedResponse { response in
            defer { response.isDeferred = false }
            return response.isDeferred
        }
    }

    /// Modifies the streamed response, which must exist.
    private mutating func withStreamedResponse<R>(_ body: (inout OutgoingMessages) -> R) -> R {
        // Move the response out of the enum and back, so that its queue is not copied.
        switch replaceState(with: .finished) {
        case .streaming(var response):
            defer {
                state = .streaming(response)
                output = response.held
            }
            return body(&response)
        case .exchanging(let exchange):
            state = .exchanging(exchange)
            defer { output = exchange.response.held }
            return body(&exchange.response)
        case .free, .receivingHeaders, .receivingMessage, .handedOver, .responding, .finished:
            preconditionFailure("no streamed response")
        }
    }

    // MARK: Streaming calls

    /// Starts a call in which the client may send any number of messages, once its headers are complete. Returns the
    /// call to pass to the service.
    /// - Parameter request: the head of a request that is not gRPC, or nil for a gRPC call.
    mutating func beginExchange(_ request: HTTPRequestHead? = nil) -> StreamingCall {
        guard case .receivingMessage = state else { preconditionFailure("an exchange begins in \(state)") }
        state = .exchanging(Exchange(isGRPC: request == nil))
        return StreamingCall(stream: id, method: method, deadline: deadline, metadata: metadata, request: request)
    }

    /// Records that the response's headers are queued, although its first message is not.
    mutating func beginResponse() { withStreamedResponse { $0.begin() } }

    /// Lets `body` change the receiving state of a streaming call. Returns nil without running `body` if the call has
    /// ended.
    mutating func withRequest<R>(_ body: (Exchange) throws(GRPCStatus) -> R) throws(GRPCStatus) -> R? {
        guard case .exchanging(let exchange) = state else { preconditionFailure("no streaming call") }
        defer { input = exchange.heldBytes }
        return exchange.isOpen ? try body(exchange) : nil
    }

    /// The payload of the next DATA frame, which takes at most `limit` bytes.
    mutating func nextFrame(limit: Int) -> OutgoingMessages.Frame {
        switch state {
        case .responding(let body):
            return body.remaining <= limit ? .last(body.remaining, .success) : .bytes(limit)
        case .streaming, .exchanging:
            return withStreamedResponse { $0.nextFrame(limit: limit) }
        case .free, .receivingHeaders, .receivingMessage, .handedOver, .finished:
            // The response has been dropped, and the stream is about to be reset.
            return .wait
        }
    }

    /// Moves the next `count` bytes of the response to `output`.
    /// - Returns: true when the service may send more: the response is streamed, and all queued messages have been
    ///   sent.
    mutating func write(_ count: Int, to output: inout ByteBuffer) -> Bool {
        switch replaceState(with: .finished) {
        case .responding(var body):
            body.write(count, to: &output)
            if body.remaining > 0 { state = .responding(body) } else { self.output = 0 }
            return false
        case .streaming(var response):
            self.output -= response.write(count, to: &output)
            state = .streaming(response)
            return response.awaitsMore
        case .exchanging(let exchange):
            self.output -= exchange.response.write(count, to: &output)
            state = .exchanging(exchange)
            return exchange.response.awaitsMore
        case .free, .receivingHeaders, .receivingMessage, .handedOver, .finished:
            preconditionFailure("a DATA frame without a response")
        }
    }

    /// Ends the call and drops its messages. Only trailers may be sent afterwards.
    mutating func finish() {
        state = .finished
        metadata = nil
        input = 0
        output = 0
    }

    /// Marks this value as free for reuse, because its HTTP/2 stream has closed.
    /// - Returns: true if the service is still working on the call, and must be told of the cancellation.
    mutating func close() -> Bool {
        let isServed: Bool = awaitsResponse && !isReceivingMessage
        finish()
        state = .free
        metadataBytes = 0
        deadline = nil
        return isServed
    }

    private mutating func replaceState(with next: State) -> State {
        var other = next
        swap(&state, &other)
        return other
    }
}
