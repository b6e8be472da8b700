internal import GRPCCore
internal import GRPCNIOTransportHTTP2Posix
internal import MartletEtcdProto
internal import NIOCore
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

    private typealias Bytes = Link.Transport.Bytes

    /// How long an attempt waits for a connection before the call tries the next endpoint. The dial continues in the
    /// background.
    private static let connectWait: Duration = .milliseconds(300)
    static let renewal: String = "Lease/LeaseKeepAlive"
    private static let unconnected: RPCError = RPCError(code: .unavailable, message: "no connection yet")

    let endpoint: Endpoint
    let dial: Dial
    let start: ContinuousClock.Instant = .now
    private let metadata: Metadata
    private let deadline: ContinuousClock.Instant
    private let options: CallOptions
    private let maxRequestBytes: Int
    private let monitor: Monitor<Endpoint>
    private let monitoring: Monitoring?
    /// Whether the attempt runs ahead of other calls on the event loop.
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
        var options = CallOptions.defaults
        // grpc-swift applies its request size limit to responses too, so both of its limits are set to
        // `maxResponseBytes`.
        options.maxRequestMessageBytes = configuration.maxResponseBytes
        options.maxResponseMessageBytes = configuration.maxResponseBytes
        self.options = options
    }

    /// Creates an attempt for a follow-up call at the same member as `other`, with the same token and deadline.
    init(following other: Attempt) {
        endpoint = other.endpoint
        dial = other.dial
        metadata = other.metadata
        deadline = other.deadline
        options = other.options
        maxRequestBytes = other.maxRequestBytes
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

    private func beginSending() throws {
        guard state.compareExchange(expected: .connecting, desired: .sent, ordering: .sequentiallyConsistent).exchanged
        else { throw Self.unconnected }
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
        let response: Response
        do {
            response = try Self.decode(await perform(method, [bytes], hedge) { _ in true })
        } catch let status as RPCError where status.isAboutAnotherMessage(thanOneOf: bytes.count) {
            throw RPCError(code: status.code, message: "the response may be too large for a proxy: \(status.message)")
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
        _ = try await perform(Self.renewal, requests, nil) { message in
            let response: Etcdserverpb_LeaseKeepAliveResponse = try Self.decode(message)
            // etcd's proxy also renews leases by itself and forwards every response, so duplicates are ignored.
            if open.withLock({ $0.remove(response.id) }) != nil { receive(response) }
            return open.withLock { $0.isEmpty }
        }
    }

    /// Sends the requests on a new stream and returns the last response.
    ///
    /// This method ends at the deadline or on cancellation even if the stream cannot be closed. That happens when the
    /// stream's reset is queued behind data that a hung member has not read.
    private func perform(
        _ method: String, _ requests: [[UInt8]], _ hedge: Hedge?, isLast: @escaping @Sendable ([UInt8]) throws -> Bool
    ) async throws -> [UInt8] {
        let loop = endpoint.executor.loop
        let response = loop.makePromise(of: [UInt8].self)
        let hedge: Hedge? = monitoring == nil ? nil : hedge
        hedge?.add(response)
        beginMonitoring { response.fail($0) }
        // The call runs on the connection's event loop. It then switches threads only twice, rather than at each HTTP/2
        // frame.
        let executor: any TaskExecutor = isUrgent ? endpoint.executor.urgent : endpoint.executor
        let call = Task(executorPreference: executor) {
            // The caller may have given up before this task started.
            if Task.isCancelled { return }
            do {
                let message: [UInt8] = try await self.exchange(method, requests, isLast: isLast)
                if let hedge { hedge.succeed(message) } else { response.succeed(message) }
            } catch {
                // A broken stream throws plain NIO errors, so they are wrapped in an `RPCError` here.
                response.fail(error as? RPCError ?? RPCError(code: .unavailable, message: "", cause: error))
            }
        }
        let timer = loop.scheduleTask(in: TimeAmount(deadline - .now)) {
            response.fail(RPCError(code: .deadlineExceeded, message: "no response in time"))
        }
        let connecting: Scheduled<Void>? =
            dial.link?.connectedSince != nil
            ? nil
            : loop.scheduleTask(in: TimeAmount(Self.connectWait)) {
                if self.end() == .connecting { response.fail(Self.unconnected) }
            }
        defer {
            timer.cancel()
            connecting?.cancel()
            endMonitoring(isAbandoned: Task.isCancelled)
        }
        do {
            let message: [UInt8] = try await withTaskCancellationHandler {
                try await response.futureResult.get()
            } onCancel: {
                response.fail(CancellationError())
            }
            call.cancel()
            return message
        } catch {
            if let hedge, error is Monitor<Endpoint>.Move { hedge.keep(call) } else { call.cancel() }
            throw error
        }
    }

    private func exchange(_ method: String, _ requests: [[UInt8]], isLast: ([UInt8]) throws -> Bool) async throws
        -> [UInt8]
    {
        // A lease renewal keeps the sending side of its stream open, because etcd's gRPC proxy cancels the call when
        // that side is closed.
        let endsLate = method == Self.renewal
        let descriptor = Self.descriptor(method, endsLate ? .bidirectionalStreaming : .unary)
        let transport: Link.Transport = try await dial.client().transport
        return try await transport.withStream(descriptor: descriptor, options: options) { stream, _ in
            try beginSending()
            var metadata = metadata
            metadata.addString(Self.timeout(deadline - .now), forKey: "grpc-timeout")
            // A write error is ignored: if the member refuses the call before reading all of it, the response says why.
            try? await stream.outbound.write(contentsOf: [.metadata(metadata)] + requests.map { .message(Bytes($0)) })
            if !endsLate { await stream.outbound.finish() }
            var message: [UInt8]?
            for try await part in stream.inbound {
                switch part {
                case .metadata: break
                case .message(let bytes):
                    let response: [UInt8] = Verbatim().deserialize(bytes)
                    guard try isLast(response) else { continue }
                    message = response
                    if endsLate { await stream.outbound.finish() }
                case .status(let status, let trailers):
                    if let message, status.code == .ok || endsLate { return message }
                    throw RPCError(status: status, metadata: trailers)
                        ?? RPCError(
                            code: endsLate ? .unavailable : .internalError, message: "a response without a message")
                }
            }
            throw RPCError(code: .unavailable, message: "the stream has ended without a status")
        }
    }

    /// Formats the `grpc-timeout` header, which allows at most eight digits. The value is rounded up so that the
    /// client's timer fires before the member's.
    private static func timeout(_ left: Duration) -> String {
        let (seconds, attoseconds) = left.bounded.components
        return seconds < 99_999
            ? "\(seconds * 1000 + attoseconds / 1_000_000_000_000_000 + 1)m" : "\(seconds / 60 + 1)M"
    }

    /// Runs a bidirectional stream. The request side is closed when `send` returns.
    /// - Parameters:
    ///   - longestWait: the timeout for each response; nil for no limit.
    ///   - isResumable: whether the stream may fail over to another member even after its first response.
    func stream<Response: Message>(
        _ method: String, isTimed: Bool, longestWait: Duration? = nil, isResumable: Bool = false,
        send: @escaping @Sendable (_ write: (any Message) async throws -> Void) async throws -> Void,
        receive: @escaping @Sendable (Response) async throws -> Void
    ) async throws {
        var options = options
        if isTimed { options.timeout = max(deadline - .now, .milliseconds(1)) }
        let request = StreamingClientRequest<[UInt8]>(metadata: metadata) { [self] writer in
            try beginSending()
            try await send { try await writer.write(self.encode($0)) }
        }
        let wait = Wait()
        let (moves, mover) = AsyncThrowingStream<Never, any Error>.makeStream()
        beginMonitoring { mover.finish(throwing: $0) }
        defer { endMonitoring() }
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { [self, options] in
                try await dial.client().grpc.bidirectionalStreaming(
                    request: request, descriptor: Self.descriptor(method, .bidirectionalStreaming),
                    serializer: Verbatim(), deserializer: Verbatim(), options: options
                ) { response in
                    for try await message in response.messages {
                        if !isResumable { self.endMonitoring() }
                        wait.since.withLock { $0 = nil }
                        try await receive(Self.decode(message))
                        wait.since.withLock { $0 = .now }
                    }
                }
            }
            group.addTask { [self] in
                try await Task.sleep(for: Self.connectWait)
                if end() == .connecting { throw Self.unconnected }
                if let longestWait { try await wait.exceeds(longestWait) } else { try await Latch().wait() }
            }
            group.addTask {
                for try await _ in moves {}
                throw CancellationError()
            }
            defer { group.cancelAll() }
            try await group.next()
        }
    }

    private static func descriptor(_ method: String, _ type: MethodDescriptor.RPCType) -> MethodDescriptor {
        let names = method.utf8.split(separator: UInt8(ascii: "/")).map { String(Substring($0)) }
        let service = names[0].contains(".") ? names[0] : "etcdserverpb." + names[0]
        return MethodDescriptor(fullyQualifiedService: service, method: names[1], type: type)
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

    private static func decode<Response: Message>(_ bytes: [UInt8]) throws -> Response {
        do { return try Response(serializedBytes: bytes) } catch {
            throw RPCError(code: .internalError, message: "a response cannot be decoded", cause: error)
        }
    }
}

/// Measures how long a stream has been waiting for its next response, in order to time the stream out.
private final class Wait: Sendable {
    /// When the current wait began; nil while the caller is handling a response.
    let since: Mutex<ContinuousClock.Instant?> = Mutex(.now)

    func exceeds(_ limit: Duration) async throws -> Never {
        while case let end = (since.withLock { $0 } ?? .now) + limit, ContinuousClock.now < end {
            try await Task.sleep(until: end)
        }
        throw RPCError(code: .deadlineExceeded, message: "no response in time")
    }
}

/// A gRPC serializer that passes bytes through unchanged. Requests are encoded before a call begins, so that an
/// oversized request is known not to have been sent.
private struct Verbatim: MessageSerializer, MessageDeserializer {
    func serialize<Bytes: GRPCContiguousBytes>(_ message: [UInt8]) -> Bytes { Bytes(message) }

    func deserialize<Bytes: GRPCContiguousBytes>(_ bytes: Bytes) -> [UInt8] {
        // SAFETY: the bytes are copied inside the closure.
        bytes.withUnsafeBytes { Array($0) }
    }
}
