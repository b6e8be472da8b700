internal import Logging
package import MartletEtcdProto
internal import SwiftProtobuf
internal import Synchronization

/// A lease that the client keeps alive.
public struct Lease: Sendable, Hashable {
    /// For ``EtcdClient/put(_:_:lease:)``.
    public let id: LeaseID
    /// As granted, which may be longer than what was asked for.
    public let timeToLive: Duration
    /// The cluster's revision at the grant.
    public let revision: Int64
}

extension EtcdClient {
    /// Grants a lease, which ends after its time to live unless it is renewed.
    /// - Parameter timeToLive: rounded up to seconds.
    public func grantLease(timeToLive: Duration) async throws -> Lease {
        let seconds: Int64 = timeToLive.components.seconds + (timeToLive.components.attoseconds > 0 ? 1 : 0)
        // A lease whose grant got no response has no keys, and expires.
        let response: Etcdserverpb_LeaseGrantResponse = try await call(
            "Lease/LeaseGrant", Etcdserverpb_LeaseGrantRequest.with { $0.ttl = seconds }, as: .repeatable)
        return Lease(
            id: LeaseID(rawValue: response.id), timeToLive: .seconds(response.ttl), revision: response.header.revision)
    }

    /// Starts a lease's time to live again.
    /// - Throws: ``ClientError/Code/leaseNotFound`` if it has ended.
    public func renew(_ lease: LeaseID) async throws {
        let _: Etcdserverpb_LeaseKeepAliveResponse = try await keepAlive(lease.rawValue)
    }

    /// Ends a lease, if it still exists, and deletes its keys.
    public func revoke(_ lease: LeaseID) async throws {
        do {
            let _: Etcdserverpb_LeaseRevokeResponse = try await call(
                "Lease/LeaseRevoke", Etcdserverpb_LeaseRevokeRequest.with { $0.id = lease.rawValue }, as: .repeatable)
        } catch let error as ClientError where error.code == .leaseNotFound {}
    }

    /// Runs `body` while a new lease is kept alive, and revokes the lease afterwards.
    ///
    /// If no renewal is confirmed in time, `body` is cancelled a tenth of the time to live before the lease can
    /// expire, counted on this machine's clock from the moment the last confirmed renewal was sent. The lease is
    /// renewed until `body` has returned, also after a cancellation.
    /// - Throws: ``ClientError/Code/lost`` in that case, or if somebody has revoked the lease; what `body` throws.
    public func withLease<Result: Sendable>(
        timeToLive: Duration = .seconds(10), _ body: @escaping @Sendable (Lease) async throws -> Result
    ) async throws -> Result {
        let asked: ContinuousClock.Instant = .now
        let lease: Lease = try await grantLease(timeToLive: timeToLive)
        let tenure: Tenure = Tenure(lease, renewed: asked)
        let result: Swift.Result<Result, any Error>
        do {
            // The grant may have waited for a leader.
            if ContinuousClock.now > tenure.nextRenewal { try await renew(tenure, within: timeout) }
            result = .success(
                try await racing({ try await body(lease) }, against: { try await keep(tenure) }, tenure.expire))
        } catch {
            result = .failure(error)
        }
        // A task of its own, which is not cancelled. If it fails, the lease expires.
        await Task { try? await withTimeout(min(timeout, lease.timeToLive / 3)).revoke(lease.id) }.value
        return try result.get()
    }

    private func keep(_ tenure: Tenure) async throws -> Never {
        while true {
            try await Task.sleep(until: tenure.nextRenewal)
            do {
                // Short, so that a member that hangs leaves time for the others.
                try await renew(tenure, within: min(timeout, tenure.lease.timeToLive / 5))
            } catch let error as ClientError where error.code == .leaseNotFound {
                throw ClientError(.lost, "lease \(tenure.lease.id) has been revoked, or has expired")
            } catch let error as ClientError where error.code != .stopped {
                connections.logger.debug("cannot renew a lease", metadata: ["error": "\(error)"])
                try await Task.sleep(for: .milliseconds(20))
            }
        }
    }

    private func renew(_ tenure: Tenure, within limit: Duration) async throws {
        let sent: ContinuousClock.Instant = .now
        try await withTimeout(limit).renew(tenure.lease.id)
        tenure.renewed.withLock { $0 = sent }
    }

    /// One renewal, on a stream of its own.
    package func keepAlive(_ id: Int64) async throws -> Etcdserverpb_LeaseKeepAliveResponse {
        let response: Etcdserverpb_LeaseKeepAliveResponse = try await call(
            "Lease/LeaseKeepAlive", Etcdserverpb_LeaseKeepAliveRequest.with { $0.id = id }, as: .repeatable)
        guard response.ttl > 0 else { throw ClientError(.leaseNotFound, "etcdserver: requested lease not found") }
        return response
    }
}

/// How long a lease certainly lasts.
private final class Tenure: Sendable {
    let lease: Lease
    /// When the last confirmed renewal was sent.
    let renewed: Mutex<ContinuousClock.Instant>

    init(_ lease: Lease, renewed: ContinuousClock.Instant) {
        self.lease = lease
        self.renewed = Mutex(renewed)
    }

    var nextRenewal: ContinuousClock.Instant { renewed.withLock { $0 + lease.timeToLive / 4 } }

    @Sendable func expire() async throws -> Never {
        while case let end = renewed.withLock({ $0 + lease.timeToLive * 0.9 }), ContinuousClock.now < end {
            try await Task.sleep(until: end, tolerance: .zero)
        }
        throw ClientError(.lost, "lease \(lease.id) could not be renewed in time")
    }
}

/// Runs `body` until it ends, or cancels it when a guard throws, and then throws that guard's error.
///
/// The caller's cancellation reaches `body` alone: while that cleans up, its lease must still be renewed.
func racing<Result: Sendable>(
    _ body: @escaping @Sendable () async throws -> Result, against guards: (@Sendable () async throws -> Never)...
) async throws -> Result {
    let work: Task<Result, any Error> = Task { try await body() }
    let loss: Loss = Loss()
    let watch: Task<Void, Never> = Task {
        await withDiscardingTaskGroup { group in
            for check in guards {
                group.addTask {
                    do { try await check() } catch {
                        loss.first.withLock { $0 = $0 ?? error }
                        work.cancel()
                    }
                }
            }
        }
    }
    let result: Swift.Result<Result, any Error> = await withTaskCancellationHandler {
        await work.result
    } onCancel: {
        work.cancel()
    }
    let lost: (any Error)? = loss.first.withLock { $0 }
    watch.cancel()
    await watch.value
    if let lost { throw lost }
    return try result.get()
}

private final class Loss: Sendable {
    let first: Mutex<(any Error)?> = Mutex(nil)
}
