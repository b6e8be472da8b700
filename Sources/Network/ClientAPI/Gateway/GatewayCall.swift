internal import Base
internal import MartletAdmission
internal import MartletConnections
internal import MartletEtcdProto
internal import MartletHTTP2
internal import MartletProtoJSON
internal import NIOCore
internal import NIOHTTP1

/// One call of the gateway: converts the JSON in a request's body to messages, and the services' responses to JSON.
/// Used on its event loop only.
///
/// The HTTP handler that received the request calls ``receive(_:)``, ``endRequest()``, ``becameWritable()`` and
/// ``cancel()``, until the response has ended.
final class GatewayCall {
    /// The format of the messages of a streamed response.
    enum Framing {
        /// Each message is one line of JSON.
        case lines
        /// Each message is a server-sent event: <https://html.spec.whatwg.org/multipage/server-sent-events.html>.
        /// `after` is the revision up to which a reconnecting client has received all events; its watch resumes after
        /// that revision.
        case events(after: Int64?)

        fileprivate var isEvents: Bool { if case .events = self { true } else { false } }
        fileprivate var contentType: String { isEvents ? "text/event-stream" : "application/json" }
        fileprivate var prefix: String { isEvents ? "data: " : "" }
        fileprivate var suffix: String { isEvents ? "\n\n" : "\n" }
    }

    /// The size in bytes above which a unary response is written in pieces.
    private static let pieceBytes = 128 << 10
    /// The size in bytes above which a streamed message is written in pieces. It is large, because some clients take
    /// each chunk of the body for a whole message.
    private static let streamPieceBytes = 4 << 20
    /// The number of bytes that a call writes before it yields to other connections.
    private static let burstBytes = 512 << 10

    /// Identifies the call within the gateway.
    let stream: StreamID
    let route: GatewayRoute
    /// The client's address. It is read at the start of the call, because a write is audited even if its client has
    /// gone.
    let remoteAddress: SocketAddress?
    private let metadata: CallMetadata
    private let deadline: NIODeadline?
    private var timer: Scheduled<Void>?
    private let gateway: Gateway
    private let response: any HTTPResponseWriter
    /// The response's headers that do not depend on its content.
    private let headers: HTTPHeaders
    private let framing: Framing

    /// The part of a unary call's JSON body that has been received so far.
    private var body = ByteBuffer()
    /// The received JSON of a client-streaming call, or nil for a call with only one request.
    private var messages: JSONSequence?
    private var hasRequestEnded = false
    /// The state that lets a browser resume its watch after a reconnect.
    private var position = WatchPosition()
    private var isPaused = false
    /// Whether the call has been passed on to the ``CallService`` that executes it.
    private(set) var isHandedOver = false

    /// The total length of the response's only message, if the service sends that message in pieces.
    private var messageBytes: Int?
    /// The message or piece that is being written.
    private var current: ArraySlice<UInt8>?
    /// The state of the conversion to JSON within a partly written message, or nil at the start of a message.
    private var printer: MessagePrinter?
    /// The messages or pieces that are queued after `current`.
    private var waiting: ArraySlice<ArraySlice<UInt8>> = []
    private var hasBegun = false
    /// The final status, once it is known.
    private var outcome: GRPCStatus?
    /// Whether the ``CallService`` must be told when all queued output has been sent, so that it can produce more.
    private var awaitsDrained = false
    private var isOver = false

    /// Tracks this call's use of the memory budget. Each JSON call is accounted for as a separate client with one
    /// stream.
    private var account: ClientAccount {
        didSet { gateway.memory.add(account.held - exchange(&counted, with: account.held)) }
    }
    private var counted: MemoryUsage = MemoryUsage()
    /// The bytes that the call holds in memory: the JSON of its request, and the messages of its response.
    private var held: (input: Int, output: Int) = (0, 0) {
        didSet { count(moved: held.output == 0 ? max(0, held.input - oldValue.input) : 0) }
    }
    /// The size of the last write, for as long as the connection has not sent it.
    private var unsentBytes: Int = 0

    init(
        _ stream: StreamID, _ route: GatewayRoute, _ metadata: CallMetadata, deadline: NIODeadline?, framing: Framing,
        headers: HTTPHeaders, gateway: Gateway, response: any HTTPResponseWriter
    ) {
        self.stream = stream
        self.route = route
        self.metadata = metadata
        self.deadline = deadline
        self.framing = framing
        self.headers = headers
        self.gateway = gateway
        self.response = response
        remoteAddress = response.channel?.remoteAddress
        account = ClientAccount(gateway.limits.memory.parts, largestMessage: gateway.limits.messageBytes)
        account.open(0)
    }

    private var now: Int64 { Int64(gateway.eventLoop.now.uptimeNanoseconds) }

    private func count(moved: Int) {
        account.update(0, input: held.input, output: held.output + unsentBytes, moved: moved, at: now)
    }

    /// Charges `bytes` of output to this call's share of memory. If they do not fit, counts a refusal in the metrics
    /// and returns false.
    private func queue(_ bytes: Int) -> Bool {
        let fits: Bool = account.queue(bytes, in: 0, gateway.memory.level)
        if fits { held.output += bytes } else { gateway.refused(.responseMemory) }
        return fits
    }

    var lastProgress: NIODeadline { .uptimeNanoseconds(UInt64(account.lastProgress(of: 0))) }

    func stalledBytes(_ level: MemoryLevel) -> Int { account.stalled(level, at: now).bytes }

    /// Registers the call with the gateway and starts its deadline. Call this once, before any other method.
    func open(as method: Method) {
        gateway.holders[stream] = self
        if let deadline {
            timer = gateway.eventLoop.assumeIsolated().scheduleTask(deadline: deadline) { self.refuse(.deadlinePassed) }
        }
        guard route.messages.isClientStream else { return }
        messages = JSONSequence()
        isHandedOver = true
        gateway.open(
            StreamingCall(stream: stream, method: method.rawValue, deadline: deadline, metadata: metadata), self)
    }

    /// Ends the call because the client has disconnected or cancelled it.
    func cancel() {
        guard !isOver else { return }
        close()
        gateway.cancel(stream)
    }

    /// Ends a call whose client does not finish its request, or does not read its response.
    func evict() {
        gateway.refused(hasBegun ? .responseMemory : .requestMemory)
        guard hasBegun else { return refuse(.tooManyHeldBytes) }
        response.abort()
        cancel()
    }

    /// Ends the call with an error of the gateway itself.
    private func refuse(_ status: GRPCStatus) {
        guard outcome == nil, !isOver else { return }
        gateway.cancel(stream)
        finish(status)
    }

    private func close() {
        isOver = true
        gateway.holders[stream] = nil
        timer?.cancel()
        timer = nil
        body = ByteBuffer()
        messages = nil
        current = nil
        waiting = []
        held = (0, 0)
        account.close(0)
    }
}

// MARK: The request

extension GatewayCall {
    /// Takes the next bytes of the body.
    func receive(_ bytes: ByteBuffer) {
        guard !isOver, !hasRequestEnded else { return }
        held.input += bytes.readableBytes
        let limit = gateway.limits.bodyBytes
        guard (messages?.count ?? body.readableBytes) + bytes.readableBytes <= limit else {
            return refuse(GRPCStatus(.resourceExhausted, "martlet: a message of more than \(limit) bytes of JSON"))
        }
        if account.isExcessive(0, gateway.memory.level) {
            gateway.refused(.requestMemory)
            return refuse(.tooManyHeldBytes)
        }
        if messages != nil {
            messages?.append(bytes)
            readMessages()
        } else if body.readableBytes == 0 {
            body = bytes
        } else {
            body.writeImmutableBuffer(bytes)
        }
    }

    /// Handles the end of the request's body. A unary call is parsed and submitted now.
    func endRequest() {
        guard !isOver, !hasRequestEnded else { return }
        hasRequestEnded = true
        guard messages == nil else { return readMessages() }
        do throws(GRPCStatus) {
            guard let method = route.method else { preconditionFailure("opened without a method: \(route.rpc)") }
            let message = try parse(body)
            body = ByteBuffer()
            held.input = 0
            isHandedOver = true
            gateway.submit(
                UnaryCall(
                    stream: stream, method: method.rawValue, message: message, deadline: deadline, metadata: metadata),
                self)
        } catch {
            refuse(error)
        }
    }

    /// Converts the JSON objects received so far to protobuf requests and submits them, unless reading is paused.
    private func readMessages() {
        do throws(GRPCStatus) {
            while !isPaused, let text = try nextMessage() {
                held.input = messages?.count ?? 0
                gateway.receive(.message(stream, try parse(text)))
            }
            guard hasRequestEnded, !isPaused, let rest = messages else { return }
            guard rest.isAtEnd else { throw GRPCStatus(.invalidArgument, "unexpected end of the request") }
            messages = nil
            gateway.receive(.halfClosed(stream))
        } catch {
            refuse(error)
        }
    }

    private func nextMessage() throws(GRPCStatus) -> ByteBuffer? {
        do throws(JSONError) { return try messages?.next() } catch {
            throw GRPCStatus(.invalidArgument, error.description)
        }
    }

    private func parse(_ text: ByteBuffer) throws(GRPCStatus) -> [UInt8] {
        let message: [UInt8]
        do throws(JSONError) {
            message = try MessageParser.parse(
                text.readableBytesUInt8Span, as: route.messages.request, in: GatewayRoute.catalog)
        } catch {
            throw GRPCStatus(.invalidArgument, error.description)
        }
        let limit = gateway.limits.messageBytes
        guard message.count <= limit else { throw .messageTooLarge(message.count, limit: limit) }
        if case .events(let revision) = framing, route.method == .watch {
            return position.request(message, after: revision)
        }
        return message
    }

    /// Holds back further messages until ``resumeReading()``.
    func pauseReading() {
        guard !isPaused, !isOver else { return }
        isPaused = true
        response.pauseReading()
    }

    func resumeReading() {
        guard isPaused, !isOver else { return }
        isPaused = false
        response.resumeReading()
        if messages != nil { readMessages() }
    }
}

// MARK: The response

extension GatewayCall {
    /// Reserves memory for the call's next messages; see ``ServerConnection/reserve(_:for:)``.
    func reserve(_ bytes: Int) -> Bool { isOver || account.reserve(bytes, for: 0, gateway.memory.level) }

    /// Charges the call for bytes that are already in memory; see ``ServerConnection/hold(_:for:)``.
    func hold(_ bytes: Int) {
        if !isOver { account.hold(bytes, for: 0) }
    }

    /// Queues the next protobuf message of the response. A later event-loop task writes it as JSON.
    func send(_ message: ArraySlice<UInt8>) {
        guard !isOver, outcome == nil else { return }
        guard queue(message.count) else { return refuse(.tooManyQueuedBytes) }
        if current == nil { current = message } else { waiting.append(message) }
        awaitsDrained = true
    }

    /// Queues one piece of a response that consists of a single long message. `left` is the number of bytes that follow
    /// this piece.
    func send(piece: ArraySlice<UInt8>, left: Int) {
        if messageBytes == nil { messageBytes = piece.count + left }
        send(piece)
    }

    /// Ends the response with the service's final status.
    /// - Parameter message: the response of a unary call, unless that has already been sent in pieces.
    func finish(_ status: GRPCStatus, _ message: ArraySlice<UInt8>? = nil) {
        guard !isOver, outcome == nil else { return }
        timer?.cancel()
        timer = nil
        outcome = status
        if let message {
            // A small response is written at once, so it is accepted even if memory is scarce.
            if message.count < Self.pieceBytes { hold(max(1, message.count)) }
            guard queue(message.count) else {
                outcome = .tooManyQueuedBytes
                return write()
            }
            current = message
        } else if status.code != GRPCStatus.ok {
            // After an error, queued messages are dropped, but a partly written message is completed.
            waiting = []
            if printer == nil { current = nil }
        }
        write()
    }

    /// Resumes writing. Called when the client's connection is writable again.
    func becameWritable() {
        if current != nil || awaitsDrained { gateway.schedule(self) }
    }

    /// Writes pending output while the connection is writable.
    func write() {
        var written = 0
        while !isOver, current != nil, written < Self.burstBytes, response.isWritable || !hasBegun {
            do { written += try writePiece() } catch {
                // The service has produced an invalid protobuf message, so the response cannot be completed.
                response.abort()
                return close()
            }
        }
        if !isOver, current != nil || outcome == nil { response.flush() }
        if isOver { return }
        unsentBytes = response.isWritable ? 0 : written > 0 ? written : unsentBytes
        count(moved: written)
        if written > 0 { account.grantOutput(of: 0) }
        if current != nil {
            if response.isWritable { gateway.scheduleLater(self) }
        } else if let outcome {
            end(outcome)
        } else {
            guard awaitsDrained, response.isWritable else { return }
            awaitsDrained = false
            gateway.report(drained: self)
        }
    }

    /// Converts the next piece of the current message to JSON and writes it. Returns the number of bytes written.
    private func writePiece() throws(WireError) -> Int {
        guard let message = current else { return 0 }
        let isStream = route.messages.isServerStream
        gateway.text.removeAll(keepingCapacity: gateway.text.capacity <= Self.streamPieceBytes)
        if let printer {
            gateway.printer = printer
        } else {
            if framing.isEvents, route.method == .watch, let revision = position.revision(of: message) {
                gateway.text.append(contentsOf: "id: \(revision)\n".utf8)
            }
            if isStream { gateway.text.append(contentsOf: "\(framing.prefix){\"result\":".utf8) }
            gateway.printer.begin(route.messages.response, 0..<(messageBytes ?? message.count), to: &gateway.text)
        }
        let limit = isStream ? Self.streamPieceBytes : Self.pieceBytes
        let isComplete: Bool = try gateway.printer.write(message.span, to: &gateway.text, limit: limit)
        if isComplete, isStream { gateway.text.append(contentsOf: "}\(framing.suffix)".utf8) }
        if isComplete || gateway.printer.leavePiece(of: message.count) {
            held.output -= message.count
            current = takeWaiting()
        }
        printer = isComplete ? nil : gateway.printer
        let piece = ByteBuffer(bytes: gateway.text)
        if !hasBegun, !isStream, isComplete {
            response.respond(.ok, successHeaders, piece)
            close()
        } else {
            begin()
            response.write(piece)
        }
        return piece.readableBytes
    }

    /// Removes and returns the next queued message. Its slot is cleared first, because an `ArraySlice` keeps the
    /// elements that it has dropped alive.
    private func takeWaiting() -> ArraySlice<UInt8>? {
        guard let first = waiting.indices.first else { return nil }
        defer { waiting.removeFirst() }
        return exchange(&waiting[first], with: [])
    }

    private func begin() {
        guard !hasBegun else { return }
        hasBegun = true
        response.begin(.ok, successHeaders)
    }

    private var successHeaders: HTTPHeaders {
        var headers = headers
        headers.add(name: "Content-Type", value: framing.contentType)
        headers.add(name: "Grpc-Metadata-Content-Type", value: "application/grpc")
        return headers
    }

    private func end(_ status: GRPCStatus) {
        let isStream = route.messages.isServerStream
        if status.code == GRPCStatus.ok {
            begin()
            response.end()
        } else if printer != nil {
            // An error cannot be appended to a partly written message, so abort the response.
            response.abort()
        } else if hasBegun {
            response.write(ByteBuffer(string: framing.prefix + status.jsonResult + framing.suffix))
            response.end()
        } else {
            response.respond(status, isStream: isStream, headers)
        }
        close()
    }
}

extension HTTPResponseWriter {
    /// Sends a failure as the whole response.
    /// - Parameter httpStatus: the HTTP status, or nil to derive it from the gRPC code.
    func respond(
        _ status: GRPCStatus, as httpStatus: HTTPResponseStatus? = nil, isStream: Bool, _ headers: HTTPHeaders
    ) {
        var headers = headers
        headers.add(name: "Content-Type", value: "application/json")
        if status.code == GRPCStatus.unauthenticated { headers.add(name: "Www-Authenticate", value: status.message) }
        let body = ByteBuffer(string: isStream ? status.jsonResult : status.jsonBody)
        respond(httpStatus ?? status.httpStatus, headers, body)
    }
}
