internal import Base
internal import Logging
internal import MartletAdmission
internal import MartletConnections
internal import MartletEtcdProto
internal import MartletHTTP2
internal import MartletProtoJSON
internal import NIOCore
internal import NIOHTTP1

/// Serves etcd's API as JSON over HTTP on one event loop, and is used on that loop only. To the services, the gateway
/// is a single connection whose streams are the HTTP requests of all clients. The requests that arrive in one iteration
/// of the loop are submitted to the member together.
final class Gateway: CallConnection {
    struct Limits: Sendable {
        /// The maximum size of a request in protobuf form, which is the same as for gRPC clients.
        var messageBytes = 1_572_864 + 524_288
        /// The maximum size of a request in JSON. Base64 adds a third, and field names and white space can take several
        /// times as much as the small values between them.
        var bodyBytes: Int { 8 * messageBytes }
        /// The budget for unfinished requests, and for responses that clients do not read.
        var memory = MemoryBudget(limit: ClientLimits.defaultBudget)
    }

    /// How long the writing of a large response pauses, so that other connections are served.
    private static let pause = TimeAmount.milliseconds(1)

    static let announcesLengths: Bool = false
    let id: UInt32 = 0
    /// Each call counts as a separate client, because an HTTP/1.1 connection has only one call at a time.
    func client(of stream: StreamID) -> UInt32 { UInt32(stream) }
    /// Charges a call in progress to the memory budget. It counts as `uncredited`, the memory that was taken without a
    /// prior grant, because JSON requests never wait for flow-control credit.
    func beginWork(requestBytes: Int) { memory.add(MemoryUsage(uncredited: requestBytes + ClientLimits.callBytes)) }
    func endWork(requestBytes: Int) { memory.add(MemoryUsage(uncredited: -requestBytes - ClientLimits.callBytes)) }
    var remoteAddress: SocketAddress? { nil }
    func remoteAddress(of stream: StreamID) -> SocketAddress? { calls[stream]?.remoteAddress }
    let eventLoop: any EventLoop
    let limits: Limits
    private let service: CallService<Gateway>

    /// The calls whose response is not complete.
    private var calls: [StreamID: GatewayCall] = [:]
    private var lastStream: StreamID = 0
    /// The unary calls that have arrived, which the next `run()` submits as one batch.
    private var unaryCalls: [UnaryCall] = []
    private var events: [StreamEvent] = []
    private var cancellations: [StreamID] = []
    /// The calls that have output, which the next `run()` writes to their clients.
    private var writers: [GatewayCall] = []
    private var drained: [GatewayCall] = []
    /// All calls that may hold memory, from the first byte of their request to the last byte of their response.
    var holders: [StreamID: GatewayCall] = [:]
    private var isScheduled = false
    /// Whether the server is shutting down.
    private(set) var isDraining = false

    /// The gateway's share of the memory budget, to which all its calls are charged.
    let memory: MemoryShare
    /// A scratch buffer for the JSON of a response. All calls share this buffer and `printer`, one call at a time.
    var text: [UInt8] = []
    var printer = MessagePrinter(GatewayRoute.catalog)

    /// Whether the member is currently not serving clients, so that any call may have to wait indefinitely.
    var mayHoldCalls: Bool { !service.member.servesClients }

    /// - Parameter service: a service that is used by this gateway only.
    init(eventLoop: any EventLoop, service: CallService<Gateway>, limits: Limits) {
        self.eventLoop = eventLoop
        self.service = service
        self.limits = limits
        memory = MemoryShare(of: limits.memory, on: eventLoop)
        memory.findStalled = { [weak self] level in
            guard let self, level.scarce(of: level.held) > 0 else { return [] }
            return holders.values.map { call in (call.stalledBytes(level), { call.evict() }) }
        }
    }

    func refused(_ cause: RefusalCause) { service.refused(cause) }

    /// The number of calls in progress.
    var openCalls: Int { calls.count }
    var metrics: CallCounters { service.metrics }
    var observation: CallObservation? { service.observation }

    /// Begins the shutdown: ends the streaming calls, and lets the other calls finish.
    func drain() {
        isDraining = true
        service.drain()
    }

    func failPendingCalls() -> [Task<Void, Never>] { service.failPendingCalls() }

    // MARK: Requests

    /// Begins a call for a request whose path satisfies ``GatewayRoute/isInside(_:)``. The request is a POST with a
    /// JSON body. For server-sent events it may also be a GET with the JSON in the query parameter `request`, because a
    /// browser's `EventSource` can send nothing else.
    /// - Parameter headers: the headers to add to the response, whether the call succeeds or fails.
    /// - Returns: the call that takes the request's body, or nil if an error response has already been sent.
    func begin(
        _ request: HTTPRequest, headers: HTTPHeaders, response: any HTTPResponseWriter
    ) -> GatewayCall? {
        guard let route = GatewayRoute.byPath[request.target] ?? GatewayRoute.byPath[String(request.path)] else {
            response.respond(GRPCStatus(.notFound, "Not Found"), isStream: false, headers)
            return nil
        }
        let sent = GatewayHeaders(request.headers)
        let wantsEvents = route.messages.isServerStream && sent.accept?.contains("text/event-stream") ?? false
        let parameter = request.method == "GET" && wantsEvents ? request.values(of: "request").first : nil
        guard request.method == "POST" || parameter != nil else {
            var headers = headers
            headers.add(name: "Allow", value: "POST")
            response.respond(
                GRPCStatus(.unimplemented, "Method Not Allowed"), as: .methodNotAllowed, isStream: false, headers)
            return nil
        }
        do throws(GRPCStatus) {
            guard let method = route.method else { throw route.unknownMethod }
            lastStream = lastStream == .max ? 1 : lastStream + 1
            let call = GatewayCall(
                lastStream, route, sent.metadata, deadline: try deadline(sent.timeout),
                framing: !wantsEvents ? .lines : .events(after: sent.lastEventID.flatMap { Int64($0) }),
                headers: headers, gateway: self, response: response)
            call.open(as: method)
            if let parameter {
                call.receive(ByteBuffer(string: parameter))
                call.endRequest()
            }
            return call
        } catch {
            response.respond(error, isStream: route.messages.isServerStream, headers)
            return nil
        }
    }

    private func deadline(_ timeout: String?) throws(GRPCStatus) -> NIODeadline? {
        guard let timeout else { return nil }
        do throws(GRPCTimeout.Malformed) { return .now() + (try GRPCTimeout.parse(Array(timeout.utf8))) } catch {
            throw GRPCStatus(.invalidArgument, "invalid grpc-timeout: \(timeout)")
        }
    }

    func submit(_ call: UnaryCall, _ owner: GatewayCall) {
        calls[call.stream] = owner
        unaryCalls.append(call)
        schedule()
    }

    func open(_ call: StreamingCall, _ owner: GatewayCall) {
        calls[call.stream] = owner
        receive(.opened(call))
    }

    func receive(_ event: StreamEvent) {
        events.append(event)
        schedule()
    }

    /// Ends a write that still waits for its tenant's rate, because its client may have gone. Any other call goes on.
    func withdraw(_ stream: StreamID) { service.withdraw(CallKey(connection: id, stream: stream)) }

    /// Tells the service that a call is cancelled, unless the service has not received the call or has already
    /// responded.
    func cancel(_ stream: StreamID) {
        guard calls[stream] != nil else { return }
        cancellations.append(stream)
        schedule()
    }

    // MARK: The loop's iterations

    /// Schedules an event-loop task, unless one is pending, in which `call` writes its queued output.
    func schedule(_ call: GatewayCall) {
        writers.append(call)
        schedule()
    }

    /// Lets a call continue writing after other connections have been served.
    func scheduleLater(_ call: GatewayCall) {
        eventLoop.assumeIsolated().scheduleTask(in: Self.pause) { self.schedule(call) }
    }

    func report(drained call: GatewayCall) {
        drained.append(call)
        schedule()
    }

    private func schedule() {
        guard !isScheduled else { return }
        isScheduled = true
        eventLoop.assumeIsolated().execute { self.run() }
    }

    private func run() {
        isScheduled = false
        if !unaryCalls.isEmpty {
            var batch: [UnaryCall] = []
            swap(&batch, &unaryCalls)
            service.receive(&batch, on: self)
            batch.removeAll(keepingCapacity: true)
            if unaryCalls.isEmpty { swap(&batch, &unaryCalls) }
        }
        if !events.isEmpty {
            var batch: [StreamEvent] = []
            swap(&batch, &events)
            service.receive(&batch, on: self)
        }
        for stream in Self.take(&cancellations) where calls.removeValue(forKey: stream) != nil {
            service.cancelled(stream, on: self)
        }
        for call in Self.take(&writers) { call.write() }
        for call in Self.take(&drained) where calls[call.stream] === call { service.drained(call.stream, on: self) }
    }

    /// Empties a list before it is processed, because processing may add to it.
    private static func take<Element>(_ list: inout [Element]) -> [Element] {
        defer { list = [] }
        return list
    }
}

// MARK: The services' side

extension Gateway {
    func reserve(_ bytes: Int, for stream: StreamID) -> Bool { calls[stream]?.reserve(bytes) ?? true }

    func hold(_ bytes: Int, for stream: StreamID) { calls[stream]?.hold(bytes) }

    func lastProgress(of stream: StreamID) -> NIODeadline? { calls[stream]?.lastProgress }

    func respond(_ stream: StreamID, message: ArraySlice<UInt8>) {
        calls.removeValue(forKey: stream)?.finish(.success, message)
    }

    func send(_ stream: StreamID, message: ArraySlice<UInt8>) {
        guard let call = calls[stream] else { return }
        call.send(message)
        schedule(call)
    }

    func send(_ stream: StreamID, piece: ArraySlice<UInt8>, left: Int) {
        guard let call = calls[stream] else { return }
        call.send(piece: piece, left: left)
        schedule(call)
    }

    func end(_ stream: StreamID) { calls.removeValue(forKey: stream)?.finish(.success) }

    func fail(_ stream: StreamID, code: UInt8, message: String) {
        calls.removeValue(forKey: stream)?.finish(GRPCStatus(code: code, message: message))
    }

    /// Does nothing, because queuing output already schedules an event-loop task that writes it.
    func flush() {}

    func pauseReading(_ stream: StreamID) { calls[stream]?.pauseReading() }
    func resumeReading(_ stream: StreamID) { calls[stream]?.resumeReading() }
}
