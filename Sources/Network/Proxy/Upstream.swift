internal import Logging
internal import MartletEtcdProto
internal import MartletHTTP2
internal import NIOCore
internal import SwiftProtobuf

/// The headers of a client's call that the proxy forwards to the member: the auth token, and whether a leader is
/// required.
struct Caller: Hashable {
    var token: String?
    var requiresLeader: Bool = false

    init(_ metadata: CallMetadata?) {
        token = metadata?.token ?? metadata?.authorization
        requiresLeader = metadata?.requiresLeader ?? false
    }

    var headers: [(name: String, value: String)] {
        (token.map { [("token", $0)] } ?? []) + (requiresLeader ? [("hasleader", "true")] : [])
    }
}

/// A call from the proxy to a member, which may still be waiting for a connection. Its handler is not called after
/// `cancel`.
final class UpstreamCall {
    fileprivate var stream: GRPCClientStream?
    fileprivate var handler: ((GRPCClientStream.Event) -> Void)?

    func send(_ message: [UInt8]) { stream?.send(message) }
    func setPaused(_ isPaused: Bool) { stream?.setPaused(isPaused) }
    var isOpen: Bool { stream != nil && handler != nil }

    func cancel() {
        handler = nil
        stream.take()?.cancel()
    }
}

/// Sends the calls of one event loop to the current member, and queues them while no connection is available. It is
/// used only on that loop.
final class Upstream {
    private typealias Waiter = (
        call: UpstreamCall, end: NIODeadline, resume: (Result<GRPCClientConnection, GRPCStatus>) -> Void
    )

    /// How long a call waits while no endpoint answers. A member that is restarting is back within this time.
    private static let longestWait: TimeAmount = .seconds(10)
    static let retryInterval: TimeAmount = .milliseconds(200)
    /// A client's stream gets an error only after the proxy has found no working member for this long. An election
    /// takes less time.
    private static let electionTime: TimeAmount = .seconds(4)
    private static let serviceCheck: (time: TimeAmount, pause: TimeAmount) = (.seconds(2), .milliseconds(500))

    let loop: any EventLoop
    let choice: MemberChoice
    let metrics: MemberMetrics
    var repeatedCalls: [ObjectIdentifier: RetryingCall] = [:]
    private let logger: Logger
    /// The calls that wait for a connection. The queue is bounded because each entry belongs to a client's call, and
    /// those are limited.
    private var waiters: ArraySlice<Waiter> = []
    private var isConnecting: Bool = false
    private var awaitingService: [(end: NIODeadline, finish: (GRPCStatus?) -> Void)] = []
    private var isCheckingService: Bool = false
    private var lastWarning: NIODeadline = .distantPast

    init(_ endpoints: Endpoints, _ settings: ClientConfiguration, on loop: any EventLoop, logger: Logger) {
        choice = MemberChoice(endpoints, settings, on: loop, logger: logger)
        metrics = MemberMetrics(endpoints, on: loop)
        self.loop = loop
        self.logger = logger
        choice.didMove = { [unowned self] in for call in Array(repeatedCalls.values) { call.move() } }
    }

    /// Waits until the proxy is connected to a member that serves linearizable reads. Concurrent callers share the same
    /// probes.
    /// - Parameter finish: receives nil on success, or the reason if no member has served within `timeout`.
    func awaitService(for timeout: TimeAmount = electionTime, _ finish: @escaping (GRPCStatus?) -> Void) {
        awaitingService.append((.now() + timeout, finish))
        if !isCheckingService { checkService() }
    }

    private func checkService() {
        isCheckingService = !awaitingService.isEmpty
        guard isCheckingService else { return }
        choice.findServing(within: Self.serviceCheck.time) { [self] result in
            let due: NIODeadline = result.failure == nil ? .distantFuture : .now()
            let over: [(GRPCStatus?) -> Void] = awaitingService.filter { $0.end <= due }.map(\.finish)
            awaitingService.removeAll { $0.end <= due }
            if result.failure == nil {
                isCheckingService = false
            } else {
                loop.assumeIsolated().scheduleTask(in: Self.serviceCheck.pause) { [self] in checkService() }
            }
            for finish in over { finish(result.failure) }
        }
    }

    /// Starts a call to the current member with `message` as its first request, and passes the call's events to
    /// `handler`.
    /// - Parameter endsRequests: false for a streaming call that sends further messages.
    @discardableResult func open(
        _ path: String, _ message: [UInt8], headers: [(name: String, value: String)], deadline: NIODeadline? = nil,
        endsRequests: Bool = true, _ handler: @escaping (GRPCClientStream.Event) -> Void
    ) -> UpstreamCall {
        let call: UpstreamCall = UpstreamCall()
        call.handler = handler
        let bound: NIOLoopBound<UpstreamCall> = NIOLoopBound(call, eventLoop: loop)
        let deliver: @Sendable (GRPCClientStream.Event) -> Void = { [loop] event in
            guard case .ended = event else { return bound.value.handler?(event) ?? () }
            // Deliver the end asynchronously, so that the handler never sees it before `open` has returned.
            loop.execute {
                bound.value.stream = nil
                bound.value.handler.take()?(event)
            }
        }
        withConnection(for: call, until: min(deadline ?? .distantFuture, .now() + Self.longestWait)) { result in
            guard call.handler != nil else { return }
            switch result {
            case .failure(let status): deliver(.ended(status))
            case .success(let connection):
                call.stream = connection.open(path: path, metadata: headers, deadline: deadline, deliver)
                call.stream?.send(message)
                if endsRequests { call.stream?.halfClose() }
            }
        }
        return call
    }

    /// Makes a unary call to the current member, and passes the decoded response to `finish`.
    @discardableResult func call<Response: Message>(
        _ method: String, _ request: some Message, as caller: Caller = Caller(nil),
        _ finish: @escaping (Result<Response, GRPCStatus>) -> Void
    ) -> UpstreamCall {
        var response: Response?
        return open("/etcdserverpb.\(method)", request.bytes, headers: caller.headers, deadline: .now() + .seconds(10))
        {
            event in
            switch event {
            case .message(let bytes): response = try? Response(serializedBytes: bytes)
            case .ended(let status):
                finish(
                    status.code != GRPCStatus.ok
                        ? .failure(status) : response.map { .success($0) } ?? .failure(.undecodable))
            }
        }
    }

    private func withConnection(
        for call: UpstreamCall, until end: NIODeadline,
        _ resume: @escaping (Result<GRPCClientConnection, GRPCStatus>) -> Void
    ) {
        if waiters.isEmpty, let connection = choice.connectionForCall() { return resume(.success(connection)) }
        waiters.append((call, end, resume))
        if !isConnecting { serveWaiters() }
    }

    /// Gives connections to the waiting calls, and keeps opening connections for as long as calls are waiting.
    private func serveWaiters() {
        isConnecting = true
        while let waiter = waiters.first {
            guard waiter.call.handler == nil || resume(waiter) else { break }
            waiters.removeFirst()
        }
        guard !waiters.isEmpty else {
            waiters = []
            isConnecting = false
            return
        }
        choice.connect { [self] failure in
            guard let failure else { return serveWaiters() }
            let now: NIODeadline = .now()
            if now > lastWarning + Self.longestWait {
                lastWarning = now
                logger.warning("no endpoint answers", metadata: ["error": "\(failure.message)"])
            }
            let over: [Waiter] = waiters.filter { $0.end <= now }
            waiters.removeAll { $0.end <= now || $0.call.handler == nil }
            loop.assumeIsolated().scheduleTask(in: Self.retryInterval) { [self] in serveWaiters() }
            let status: GRPCStatus = .retryable("grpc-proxy: no endpoint answers: \(failure.message)")
            for waiter in over { waiter.resume(.failure(status)) }
        }
    }

    /// Starts a waiting call on an existing connection.
    /// - Returns: false if no connection has capacity for another call.
    private func resume(_ waiter: Waiter) -> Bool {
        guard let connection = choice.connectionForCall() else { return false }
        waiter.resume(.success(connection))
        return true
    }
}

extension Message {
    /// The encoded message. Encoding fails only for a missing required field, which proto3 does not have.
    var bytes: [UInt8] { (try? serializedBytes()) ?? [] }
}

extension GRPCStatus {
    static let undecodable: GRPCStatus = GRPCStatus(
        code: `internal`, message: "grpc-proxy: a message cannot be decoded")

    static func retryable(_ message: String) -> GRPCStatus {
        GRPCStatus(code: GRPCStatus.unavailable, message: message)
    }

    /// The etcd error that this status stands for, if any.
    var answer: EtcdError? { GRPCCode(rawValue: code).flatMap { EtcdError.recognized(code: $0, message: message) } }

    var isLackOfLeader: Bool { answer == .noLeader }
    var isRefusalOfLearner: Bool { answer == .notSupportedForLearner }
    var isTooLarge: Bool { [.anyRequestTooLarge, .anyResponseTooLarge, .anyProxiedResponseTooLarge].contains(answer) }
    var isOverQuota: Bool { answer == .noSpace }

    /// Whether the failure is the fault of the member or the connection, and not of the request or its user.
    var isTransient: Bool { Self.transientCodes.contains(code) && !isTooLarge }

    private static let transientCodes: [UInt8] = [
        GRPCStatus.unavailable, deadlineExceeded, cancelled, resourceExhausted, unknown, `internal`,
    ]
}
