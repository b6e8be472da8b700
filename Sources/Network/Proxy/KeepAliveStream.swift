internal import MartletEtcdProto
internal import MartletHTTP2
internal import NIOCore
internal import SwiftProtobuf

/// Merges concurrent keep-alive requests of one user for one lease into a single call to the member.
///
/// A request always gets the response to a renewal that was sent after the request arrived, because an earlier response
/// would promise too much remaining time.
final class Renewals {
    typealias Waiter = (Result<Etcdserverpb_LeaseKeepAliveResponse, GRPCStatus>) -> Void

    private struct Key: Hashable {
        let caller: Caller
        let lease: Int64
    }

    /// How long a renewal is retried. Retries must stop because the client may be gone, and its lease must then expire.
    private static let retryTimeout: TimeAmount = .seconds(8)

    private let upstream: Upstream
    private let counters: ProxyCounters
    /// For each lease renewal in flight, the clients' keep-alive requests that arrived after it was sent. They wait for
    /// the next renewal.
    private var waiting: [Key: [Waiter]] = [:]

    init(_ upstream: Upstream, _ counters: ProxyCounters) {
        self.upstream = upstream
        self.counters = counters
    }

    func renew(_ lease: Int64, as caller: Caller, _ waiter: @escaping Waiter) {
        let key: Key = Key(caller: caller, lease: lease)
        if waiting[key]?.append(waiter) == nil { send(key, for: [waiter]) }
    }

    private func send(_ key: Key, for waiters: [Waiter]) {
        waiting[key] = []
        counters.add(waiters.count - 1, to: .mergedRenewals)
        RetryingCall(
            "Lease/LeaseKeepAlive", Etcdserverpb_LeaseKeepAliveRequest.with { $0.id = key.lease }, as: key.caller,
            at: upstream, until: .now() + Self.retryTimeout
        ) {
            [self] (result: Result<Etcdserverpb_LeaseKeepAliveResponse, GRPCStatus>) in
            if let next = waiting.removeValue(forKey: key), !next.isEmpty { send(key, for: next) }
            for waiter in waiters { waiter(result) }
        }
    }
}

/// Serves one client's `LeaseKeepAlive` stream by passing its requests to `Renewals`.
final class KeepAliveStream: ProxiedCall {
    /// The proxy stops reading the stream when this many requests are in flight or have a response that is still
    /// unsent.
    private static let limit: Int = 1000

    private let downstream: Downstream
    private let renewals: Renewals
    private var inFlight: Int = 0
    private var unsent: Int = 0
    private var hasEnded: Bool = false

    init(_ downstream: Downstream, _ renewals: Renewals) {
        self.downstream = downstream
        self.renewals = renewals
    }

    func receive(_ message: [UInt8]) {
        guard let request = try? Etcdserverpb_LeaseKeepAliveRequest(serializedBytes: message) else {
            return downstream.end(.undecodable)
        }
        inFlight += 1
        if inFlight + unsent >= Self.limit { downstream.connection.pauseReading(downstream.stream) }
        renewals.renew(request.id, as: downstream.caller) { [weak self] in self?.answer($0) }
    }

    private func answer(_ result: Result<Etcdserverpb_LeaseKeepAliveResponse, GRPCStatus>) {
        switch result {
        case .failure(let status): downstream.end(status)
        case .success(let response):
            inFlight -= 1
            unsent += 1
            downstream.send(response.bytes)
            if hasEnded { halfClosed() }
        }
    }

    func halfClosed() {
        hasEnded = true
        if inFlight == 0 { downstream.end(.success) }
    }

    func drained() {
        unsent = 0
        if inFlight < Self.limit { downstream.connection.resumeReading(downstream.stream) }
    }

    func close() {}
}
