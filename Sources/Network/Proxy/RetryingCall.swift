internal import MartletEtcdProto
internal import MartletHTTP2
internal import NIOCore
internal import SwiftProtobuf

/// A call to a member that the proxy retries until it succeeds, so the call must be safe to repeat. It serves one
/// message on a client's watch or keep-alive stream. Giving up would end that whole stream, so the retries continue
/// through a stall, an election and a switch to another member.
final class RetryingCall {
    private static let attemptTime: TimeAmount = .seconds(10)

    private let upstream: Upstream
    private let path: String
    private let message: [UInt8]
    private let caller: Caller
    private let end: NIODeadline
    private var attempt: UpstreamCall?
    /// The completion handler, or nil once the call has completed or been cancelled.
    private var finish: ((Result<[UInt8], GRPCStatus>) -> Void)?

    /// Starts the call.
    /// - Parameter end: the deadline after which the call is no longer retried.
    @discardableResult init<Response: Message>(
        _ method: String, _ request: some Message, as caller: Caller, at upstream: Upstream,
        until end: NIODeadline = .distantFuture, _ finish: @escaping (Result<Response, GRPCStatus>) -> Void
    ) {
        self.upstream = upstream
        path = "/etcdserverpb.\(method)"
        message = request.bytes
        self.caller = caller
        self.end = end
        self.finish = { result in
            finish(
                result.flatMap { (try? Response(serializedBytes: $0)).map { .success($0) } ?? .failure(.undecodable) })
        }
        upstream.repeatedCalls[ObjectIdentifier(self)] = self
        send()
    }

    func cancel() {
        finish = nil
        attempt.take()?.cancel()
        upstream.repeatedCalls[ObjectIdentifier(self)] = nil
    }

    /// Cancels the attempt in flight and sends the call again. Called when the proxy has switched to another member.
    func move() {
        guard attempt?.isOpen == true else { return }
        attempt.take()?.cancel()
        send()
    }

    private func send() {
        guard finish != nil else { return }
        var response: [UInt8]?
        attempt = upstream.open(path, message, headers: caller.headers, deadline: .now() + Self.attemptTime) {
            [self] event in
            switch event {
            case .message(let bytes): response = bytes
            case .ended(let status):
                if let response { return complete(.success(response)) }
                failed(status.code == GRPCStatus.ok ? .undecodable : status)
            }
        }
    }

    private func failed(_ status: GRPCStatus) {
        attempt = nil
        if status.isLackOfLeader || status.isRefusalOfLearner {
            return upstream.awaitService { [self] fault in
                if fault == nil { retry(after: status) } else { complete(.failure(status)) }
            }
        }
        // A retry cannot fix an exceeded quota or a stale token: the operator or the client has to.
        let lasts: Bool = status.isOverQuota || status.answer?.isStaleLogin == true
        if status.isTransient, !lasts { retry(after: status) } else { complete(.failure(status)) }
    }

    private func retry(after status: GRPCStatus) {
        // Report the failure as `Unavailable`, because etcd's Go client retries only after that code.
        guard .now() < end else { return complete(.failure(.retryable(status.message))) }
        upstream.loop.assumeIsolated().scheduleTask(in: Upstream.retryInterval) { [self] in send() }
    }

    private func complete(_ result: Result<[UInt8], GRPCStatus>) {
        let finish: ((Result<[UInt8], GRPCStatus>) -> Void)? = self.finish
        cancel()
        finish?(result)
    }
}
