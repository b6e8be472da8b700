internal import CoreMetrics
internal import GRPCCore
internal import Logging
package import MartletEtcdProto
internal import SwiftProtobuf

/// A lease that the client keeps alive.
public struct Lease: Sendable, Hashable {
    /// For the `lease` of a put.
    public let id: LeaseID
    /// As granted, which may be longer than what was asked for.
    public let timeToLive: Duration
    /// The cluster's revision at the grant.
    public let revision: Int64

    /// A value for tests of a program.
    public init(id: LeaseID, timeToLive: Duration, revision: Int64 = 1) {
        self.id = id
        self.timeToLive = timeToLive
        self.revision = revision
    }
}

/// A lease as the cluster has it.
public struct LeaseStatus: Sendable, Hashable {
    /// Until it expires, in whole seconds.
    public let remaining: Duration
    /// As granted.
    public let timeToLive: Duration
    /// The keys of the client's namespace that end with it, in their order; none unless they were asked for.
    public let keys: [ByteString]

    /// A value for tests of a program.
    public init(remaining: Duration, timeToLive: Duration, keys: [ByteString] = []) {
        self.remaining = remaining
        self.timeToLive = timeToLive
        self.keys = keys
    }
}

extension EtcdClient {
    static let leaseNotFound: ClientError = ClientError(.leaseNotFound, "etcdserver: requested lease not found")

    /// Grants a lease, which ends after its time to live unless it is renewed.
    /// - Parameter timeToLive: rounded up to seconds.
    public func grantLease(timeToLive: Duration) async throws -> Lease {
        let seconds: Int64 = timeToLive.components.seconds + (timeToLive.components.attoseconds > 0 ? 1 : 0)
        // A lease whose grant got no response has no keys, and expires.
        let response: Etcdserverpb_LeaseGrantResponse = try await call(
            "Lease/LeaseGrant", Etcdserverpb_LeaseGrantRequest.with { $0.ttl = seconds }, as: .idempotent)
        return Lease(
            id: LeaseID(rawValue: response.id), timeToLive: .seconds(response.ttl), revision: response.header.revision)
    }

    /// Starts a lease's time to live again.
    /// - Throws: ``ClientError/Code/leaseNotFound`` if it has ended.
    public func renew(_ lease: LeaseID) async throws {
        let _: Etcdserverpb_LeaseKeepAliveResponse = try await keepAlive(lease.rawValue)
    }

    /// The time that a lease has left; nil if it has ended.
    public func status(of lease: LeaseID, withKeys: Bool = false) async throws -> LeaseStatus? {
        let request = Etcdserverpb_LeaseTimeToLiveRequest.with {
            $0.id = lease.rawValue
            $0.keys = withKeys
        }
        let response: Etcdserverpb_LeaseTimeToLiveResponse = try await call(
            "Lease/LeaseTimeToLive", request, as: .repeatable)
        guard response.ttl >= 0 else { return nil }
        let keys = response.keys.map(ByteString.init(bytes:)).filter { $0.data.starts(with: namespace.data) }
        return LeaseStatus(
            remaining: .seconds(response.ttl), timeToLive: .seconds(response.grantedTtl),
            keys: keys.map { ByteString(bytes: Array($0.data.dropFirst(namespace.data.count))) }.sorted())
    }

    /// Ends a lease, if it still exists, and deletes its keys.
    public func revoke(_ lease: LeaseID) async throws {
        do {
            let _: Etcdserverpb_LeaseRevokeResponse = try await call(
                "Lease/LeaseRevoke", Etcdserverpb_LeaseRevokeRequest.with { $0.id = lease.rawValue }, as: .idempotent)
        } catch let error as ClientError where error.code == .leaseNotFound {}
    }

    /// Runs `body` while a new lease is kept alive, and revokes the lease afterwards.
    ///
    /// If no renewal is confirmed in time, `body` is cancelled a tenth of the time to live before the lease can
    /// expire, counted on this machine's clock from the moment the last confirmed renewal was sent. The lease is
    /// renewed until `body` has returned, also after a cancellation. `body` runs on the caller's actor.
    /// - Throws: ``ClientError/Code/lost`` in that case, or if somebody has revoked the lease;
    ///   ``ClientError/Code/stopped`` if `body` was cancelled because the client stops; what `body` throws.
    @discardableResult public func withLease<Result: Sendable>(
        timeToLive: Duration = .seconds(10),
        @_inheritActorContext @_implicitSelfCapture _ body: @escaping @Sendable (Lease) async throws -> Result
    ) async throws -> Result {
        try await withLease(timeToLive: timeToLive, readable: nil, body)
    }

    /// - Parameter readable: a key that the user may read.
    func withLease<Result: Sendable>(
        timeToLive: Duration, readable: ByteString?, _ body: @escaping @Sendable (Lease) async throws -> Result
    ) async throws -> Result {
        try await connections.lifetime.holding { try await hold(timeToLive: timeToLive, readable: readable, body) }
    }

    private func hold<Result: Sendable>(
        timeToLive: Duration, readable: ByteString?, _ body: @escaping @Sendable (Lease) async throws -> Result
    ) async throws -> Result {
        let clock: any ClientClock = connections.clock
        let asked: ContinuousClock.Instant = clock.now
        let lease: Lease = try await grantLease(timeToLive: timeToLive)
        let tenure: Tenure = Tenure(lease, renewed: asked, readable: readable.map { namespace + $0 }, clock: clock)
        let result: Swift.Result<Result, any Error>
        do {
            let race = Race()
            connections.renewals.add(
                Renewals.Holder(tenure, race: race, timeout: timeout, pinned: pinned.map { ObjectIdentifier($0) }) {
                    batch in
                    Task.detached(executorPreference: connections.urgent) { await renew(batch) }
                })
            defer { connections.renewals.remove(tenure) }
            // The grant may have waited for a leader, or behind many others.
            if clock.now > tenure.nextRenewal { try await tenure.awaitFirstRenewal(within: timeout) }
            tenure.setAlarm(for: race)
            defer { tenure.endAlarm() }
            result = .success(
                try await race.run(
                    { try await body(lease) }, against: tenure.expire,
                    connections.lifetime.awaitStopping))
        } catch {
            if (error as? ClientError)?.code == .lost { connections.telemetry.lostLeases.increment() }
            result = .failure(error)
        }
        // A task of its own, which is not cancelled. If it fails, the lease expires.
        await Task { await release(lease) }.value
        return try result.get()
    }

    /// In two tries, so that a member that hangs leaves time for another.
    private func release(_ lease: Lease) async {
        let client = withTimeout(min(timeout, lease.timeToLive / 5))
        for _ in 0..<2 where (try? await client.revoke(lease.id)) != nil { return }
    }

    private func renew(_ batch: Renewals.Batch) async {
        do {
            try await connections.telemetry.observing(Attempt.renewal) {
                try await connections.attempting(
                    .repeatable, within: batch.limit, at: pinned, firstLimit: batch.tenures.map(\.attemptTimeout).max(),
                    isUrgent: true
                ) { attempt in
                    do { try await renew(batch, in: attempt) } catch let status as RPCError {
                        connections.renewals.note(Verdict(status, from: attempt.endpoint.name).error, in: batch)
                        throw status
                    }
                }
            }
        } catch {
            connections.logger.debug("cannot renew leases", metadata: ["error": "\(error)"])
            connections.renewals.fail(batch, with: error as? ClientError ?? ClientError(.refused, "\(error)"))
        }
    }

    /// The member first shows that it keeps up. A former leader whose disk hangs confirms renewals of a lease that its
    /// successor lets expire (as in etcd 3.5.1); a follower would keep one alive who cannot see that its turn has come.
    private func renew(_ batch: Renewals.Batch, in attempt: Attempt) async throws {
        let renewals: Renewals = connections.renewals
        // A success would say that the member serves.
        guard !renewals.openLeases(of: batch).isEmpty else { throw CancellationError() }
        try await connections.catchUp(attempt, reading: batch.tenures.lazy.compactMap(\.readable).first)
        // The read may have waited for as long as a partition lasted, and holders may have left meanwhile.
        let leases: Set<Int64> = Set(renewals.openLeases(of: batch).map(\.rawValue))
        if leases.isEmpty { return }
        try await Attempt(following: attempt).renew(leases) { response in
            renewals.record(LeaseID(rawValue: response.id), exists: response.ttl > 0, asOf: attempt.start, in: batch)
        }
    }

    /// One renewal, on a stream of its own.
    package func keepAlive(_ id: Int64) async throws -> Etcdserverpb_LeaseKeepAliveResponse {
        let response: Etcdserverpb_LeaseKeepAliveResponse = try await call(
            Attempt.renewal, Etcdserverpb_LeaseKeepAliveRequest.with { $0.id = id }, as: .repeatable)
        guard response.ttl > 0 else { throw Self.leaseNotFound }
        return response
    }
}
