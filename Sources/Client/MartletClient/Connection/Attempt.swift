internal import MartletEtcdProto
internal import SwiftProtobuf
internal import Synchronization

/// One attempt of a call at one member. `Connections.attempting` creates one for each retry. The attempt tracks whether
/// its request may have left this process, which decides whether a write is safe to retry.
final class Attempt: Sendable {
    enum Stage: UInt8, AtomicRepresentable {
        case connecting
        /// The client gave up on the attempt before a gRPC stream was opened. The request will never be sent.
        case abandoned
        case sent
        /// A response has been delivered to the caller.
        case delivered
    }

    /// The settings for detecting that an attempt is waiting on an unhealthy member. An attempt has these settings only
    /// if its call could fail over to another endpoint.
    struct Monitoring {
        let kind: CallKind
        let probeTimeout: Duration
    }

    static let renewal: String = "Lease/LeaseKeepAlive"

    let endpoint: Endpoint
    let dial: Dial
    let start: ContinuousClock.Instant = .now
    private let metadata: Metadata
    private let deadline: ContinuousClock.Instant
    private let maxRequestBytes: Int
    private let maxResponseBytes: Int
    private let monitor: Monitor<Endpoint>
    private let monitoring: Monitoring?
    /// Whether the attempt goes ahead of other calls that wait for a stream.
    private let isUrgent: Bool
    private let state: Atomic<Stage> = Atomic(.connecting)

    init(
        at endpoint: Endpoint, _ metadata: Metadata, until deadline: ContinuousClock.Instant,
        _ configuration: EtcdClient.Configuration, monitor: Monitor<Endpoint>, monitoring: Monitoring? = nil,
        isUrgent: Bool = false
    ) {
        self.monitor = monitor
        self.monitoring = monitoring
        self.isUrgent = isUrgent
        self.endpoint = endpoint
        dial = endpoint.dialForCall()
        self.metadata = metadata
        self.deadline = deadline
        maxRequestBytes = configuration.maxRequestBytes
        maxResponseBytes = configuration.maxResponseBytes
    }

    /// Creates an attempt for a follow-up call at the same member as `other`, with the same token and deadline.
    init(following other: Attempt) {
        endpoint = other.endpoint
        dial = other.dial
        metadata = other.metadata
        deadline = other.deadline
        maxRequestBytes = other.maxRequestBytes
        maxResponseBytes = other.maxResponseBytes
        monitoring = other.monitoring
        monitor = other.monitor
        isUrgent = other.isUrgent
    }

    /// Whether the client must fetch the raft term before it makes this call. An idempotent write is retried after an
    /// election, and the client can detect an election only if it knows the earlier term.
    var needsTerm: Bool { monitoring?.kind == .idempotent && !monitor.knowsTerm }

    /// Returns the stage that the attempt has reached. An attempt that is still connecting is abandoned, so it can no
    /// longer send its request.
    func end() -> Stage {
        state.compareExchange(expected: .connecting, desired: .abandoned, ordering: .sequentiallyConsistent).original
    }

    func hasDelivered() { state.store(.delivered, ordering: .sequentiallyConsistent) }

    private func makeCall(_ method: String, isTimed: Bool, receiver: any ResponseReceiver) -> Call {
        let head: Call.Head = Call.Head(
            method: method, metadata: metadata, deadline: isTimed ? deadline : nil, isUrgent: isUrgent,
            maxResponseBytes: maxResponseBytes)
        return Call(head, receiver: receiver) { [self] in
            state.compareExchange(expected: .connecting, desired: .sent, ordering: .sequentiallyConsistent).exchanged
        }
    }

    private func beginMonitoring(leave: @escaping @Sendable (Monitor<Endpoint>.Move) -> Void) {
        guard let monitoring else { return }
        monitor.begin(
            ObjectIdentifier(self), at: endpoint, as: monitoring.kind, probeTimeout: monitoring.probeTimeout,
            leave: leave)
    }

    private func endMonitoring(isAbandoned: Bool = false) {
        if monitoring != nil { monitor.end(ObjectIdentifier(self), isAbandoned: isAbandoned) }
    }

    /// Records whether this stream is waiting for the response to a request. If the response is overdue, the client
    /// checks the member's health and may move the stream to another member.
    func expectResponse(_ isExpected: Bool) {
        if monitoring != nil { monitor.expectResponse(isExpected, for: ObjectIdentifier(self)) }
    }

    /// Sends one request and returns its response.
    /// - Parameter hedge: keeps this request in flight if the call fails over to another member, so that whichever
    ///   member responds first can answer the call.
    func unary<Response: Message>(_ method: String, _ request: some Message, hedge: Hedge? = nil) async throws
        -> Response
    {
        let bytes: [UInt8] = try encode(request)
        let isLast: SingleResponse.LastTest? = if method == Self.renewal { { _ in true } } else { nil }
        let response: Response
        do {
            response = try Self.decode(await perform(method, [bytes], hedge, isLast: isLast))
        } catch let error as CallError {
            throw error.disambiguated(requestBytes: bytes.count)
        }
        if let header = (response as? any ResponseWithHeader)?.header { monitor.observe(term: header.raftTerm) }
        return response
    }

    /// Renews leases on one stream.
    func renew(
        _ leases: Set<Int64>, receive: @escaping @Sendable (Etcdserverpb_LeaseKeepAliveResponse) -> Void
    ) async throws {
        let requests: [[UInt8]] = try leases.sorted().map { id in
            try encode(Etcdserverpb_LeaseKeepAliveRequest.with { $0.id = id })
        }
        let open: Mutex<Set<Int64>> = Mutex(leases)
        _ = try await perform(Self.renewal, requests, nil) { message throws(CallError) in
            let response: Etcdserverpb_LeaseKeepAliveResponse = try Self.decode(message)
            // etcd's proxy also renews leases by itself and forwards every response, so duplicates are ignored.
            if open.withLock({ $0.remove(response.id) }) != nil { receive(response) }
            return open.withLock { $0.isEmpty }
        }
    }

    /// Sends the requests on a new stream and returns the last response.
    /// - Parameter isLast: nil for a unary method. Otherwise the sending side stays open until this finds the last
    ///   response, because etcd's gRPC proxy cancels a lease renewal when that side is closed.
    private func perform(_ method: String, _ requests: [[UInt8]], _ hedge: Hedge?, isLast: SingleResponse.LastTest?)
        async throws -> [UInt8]
    {
        // A task that is already cancelled must not send a write.
        try Task.checkCancellation()
        let hedge: Hedge? = monitoring == nil ? nil : hedge
        let response: SingleResponse = SingleResponse(isLast: isLast, hedge: hedge)
        let call: Call = makeCall(method, isTimed: true, receiver: response)
        for request in requests { call.send(request, isLast: isLast == nil) }
        hedge?.add(response)
        if monitoring != nil { beginMonitoring { response.resolve(.failure($0)) } }
        defer { endMonitoring(isAbandoned: Task.isCancelled) }
        dial.submit(call)
        do {
            let message: [UInt8] = try await response.value()
            // The response may be that of an earlier attempt.
            if hedge != nil { call.cancel() }
            return message
        } catch {
            if let hedge, error is Monitor<Endpoint>.Move { hedge.keep(call) } else { call.cancel() }
            throw error
        }
    }

    /// Runs a bidirectional stream. The request side is closed with the last request, or when `send` returns.
    /// - Parameters:
    ///   - isTimed: whether the stream ends at the attempt's deadline.
    ///   - longestWait: the timeout for each response; nil for no limit.
    ///   - isResumable: whether the stream may fail over to another member even after its first response.
    ///   - receive: gets the responses in order, in batches of those that have arrived together.
    func stream<Response: Message>(
        _ method: String, isTimed: Bool, longestWait: Duration? = nil, isResumable: Bool = false,
        send: @escaping @Sendable (_ write: (any Message, _ isLast: Bool) throws -> Void) async throws -> Void,
        receive: @escaping @Sendable ([Response]) async throws -> Void
    ) async throws {
        let responses: ResponseQueue = ResponseQueue()
        let call: Call = makeCall(method, isTimed: isTimed, receiver: responses)
        let wait: Wait? = longestWait.map(Wait.init)
        beginMonitoring { responses.interrupt(with: $0) }
        defer { endMonitoring() }
        dial.submit(call)
        // Each task returns whether the stream is over.
        try await withThrowingTaskGroup(of: Bool.self) { group in
            group.addTask { [self] in
                try await send { call.send(try encode($0), isLast: $1) }
                call.endRequests()
                return false
            }
            group.addTask { [self] in
                while let messages = try await responses.next(of: call) {
                    if !isResumable { endMonitoring() }
                    wait?.since.withLock { $0 = nil }
                    try await receive(messages.map(Self.decode))
                    wait?.since.withLock { $0 = .now }
                }
                return true
            }
            if let wait { group.addTask { try await wait.expire() } }
            // The connection ends the call at its deadline, but cannot interrupt `receive`.
            if isTimed {
                group.addTask { [deadline] in
                    try await Task.sleep(until: deadline)
                    throw CallError.timedOut
                }
            }
            defer {
                call.cancel()
                group.cancelAll()
            }
            while try await group.next() == false {}
        }
    }

    private func encode(_ request: some Message) throws -> [UInt8] {
        let bytes: [UInt8] = try request.serializedBytes()
        guard bytes.count <= maxRequestBytes else {
            throw ClientError(
                .refused, "trying to send message larger than max (\(bytes.count) vs. \(maxRequestBytes))",
                answer: .anyRequestTooLarge)
        }
        return bytes
    }

    private static func decode<Response: Message>(_ bytes: [UInt8]) throws(CallError) -> Response {
        do { return try Response(serializedBytes: bytes) } catch {
            throw .unavailable("a response cannot be decoded: \(error)")
        }
    }
}

/// Measures how long a stream has been waiting for its next response, in order to time the stream out.
private final class Wait: Sendable {
    /// When the current wait began; nil while the caller is handling a response.
    let since: Mutex<ContinuousClock.Instant?> = Mutex(.now)
    private let limit: Duration

    init(limit: Duration) { self.limit = limit }

    /// Throws once a wait has lasted longer than the limit.
    func expire() async throws -> Never {
        while case let end = (since.withLock { $0 } ?? .now) + limit, ContinuousClock.now < end {
            try await Task.sleep(until: end)
        }
        throw CallError.timedOut
    }
}
