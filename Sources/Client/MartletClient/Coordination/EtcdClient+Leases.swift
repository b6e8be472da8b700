internal import CoreMetrics
internal import Logging
package import MartletEtcdProto
internal import SwiftProtobuf

/// A lease that the cluster has granted. Pass its ``id`` to a put to attach the key to the lease.
public struct Lease: Sendable, Hashable {
    /// The lease's ID, to pass as the `lease` of a put.
    public let id: LeaseID
    /// The time to live that the cluster granted, which may be longer than the requested one.
    public let timeToLive: Duration
    /// The cluster's revision when the lease was granted.
    public let revision: Int64

    /// Creates a lease value for use in a program's tests.
    public init(id: LeaseID, timeToLive: Duration, revision: Int64 = 1) {
        self.id = id
        self.timeToLive = timeToLive
        self.revision = revision
    }
}

/// The state of a lease as the cluster reports it.
public struct LeaseStatus: Sendable, Hashable {
    /// The time until the lease expires, in whole seconds.
    public let remaining: Duration
    /// The time to live that the cluster granted.
    public let timeToLive: Duration
    /// The keys in the client's namespace that are attached to the lease, sorted; empty unless they were requested.
    public let keys: [ByteString]

    /// Creates a lease status for use in a program's tests.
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
        // A grant is safe to retry: a lease whose response was lost has no keys, and simply expires.
        let response: Etcdserverpb_LeaseGrantResponse = try await call(
            "Lease/LeaseGrant", Etcdserverpb_LeaseGrantRequest.with { $0.ttl = seconds }, as: .idempotent)
        return Lease(
            id: LeaseID(rawValue: response.id), timeToLive: .seconds(response.ttl), revision: response.header.revision)
    }

    /// Renews a lease once, which restarts its time to live.
    /// - Throws: ``ClientError/Code/leaseNotFound`` if the lease has expired or was revoked.
    public func renew(_ lease: LeaseID) async throws {
        let _: Etcdserverpb_LeaseKeepAliveResponse = try await keepAlive(lease.rawValue)
    }

    /// Returns the time that a lease has left, or nil if the lease has expired or was revoked.
    public func status(of lease: LeaseID, withKeys: Bool = false) async throws -> LeaseStatus? {
        let request = Etcdserverpb_LeaseTimeToLiveRequest.with {
            $0.id = lease.rawValue
            $0.keys = withKeys
        }
        let response: Etcdserverpb_LeaseTimeToLiveResponse = try await call(
            "Lease/LeaseTimeToLive", request, as: .retryable)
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
    /// - Throws: ``ClientError/Code/lost`` if no renewal was confirmed in time, or if the lease was revoked;
    ///   ``ClientError/Code/stopped`` if `body` was cancelled because the client stops; any error of `body`.
    @discardableResult public func withLease<Result: Sendable>(
        timeToLive: Duration = .seconds(10),
        @_inheritActorContext @_implicitSelfCapture _ body: @escaping @Sendable (Lease) async throws -> Result
    ) async throws -> Result {
        try await withLease(timeToLive: timeToLive, readable: nil, in: Race(), body)
    }

    /// Runs `body` while a new lease is kept alive.
    /// - Parameter readable: a key that the user may read, for the linearizable read that precedes each renewal.
    /// - Parameter race: a new race, which runs `body`. The caller may add guards to it.
    func withLease<Result: Sendable>(
        timeToLive: Duration, readable: ByteString?, in race: Race,
        _ body: @escaping @Sendable (Lease) async throws -> Result
    ) async throws -> Result {
        try await connections.lifetime.holding(race) {
            try await hold(timeToLive: timeToLive, readable: readable, in: race, body)
        }
    }

    private func hold<Result: Sendable>(
        timeToLive: Duration, readable: ByteString?, in race: Race,
        _ body: @escaping @Sendable (Lease) async throws -> Result
    ) async throws -> Result {
        let clock: any ClientClock = connections.clock
        let asked: ContinuousClock.Instant = clock.now
        let lease: Lease = try await grantLease(timeToLive: timeToLive)
        let leaseLifetime: LeaseLifetime = LeaseLifetime(
            lease, renewed: asked, readable: readable.map { namespace + $0 }, clock: clock)
        let result: Swift.Result<Result, any Error>
        do {
            connections.renewals.add(
                Renewals.Holder(
                    leaseLifetime, race: race, timeout: timeout, pinned: pinned.map { ObjectIdentifier($0) }
                ) {
                    batch in
                    Task.detached(executorPreference: connections.urgent) { await renew(batch) }
                })
            defer { connections.renewals.remove(leaseLifetime) }
            // If the grant was so slow that a renewal is already due, renew the lease before `body` starts. A grant can
            // be delayed by an election or by many other grants.
            if clock.now > leaseLifetime.nextRenewal { try await leaseLifetime.awaitFirstRenewal(within: timeout) }
            leaseLifetime.setAlarm(for: race)
            defer { leaseLifetime.endAlarm() }
            race.addGuard(leaseLifetime.expire)
            result = .success(try await race.run { try await body(lease) })
        } catch {
            if (error as? ClientError)?.code == .lost { connections.telemetry.lostLeases.increment() }
            result = .failure(error)
        }
        // The revocation runs in its own task so that it is not cancelled. If it fails, the lease simply expires.
        await Task { await release(lease) }.value
        return try result.get()
    }

    /// Tells `observer` the earliest time at which a lease can expire, now and after each confirmed renewal.
    /// - Parameter lease: the lease of a `withLease` or a lock whose body is running.
    package func observeExpiry(of lease: LeaseID, _ observer: @escaping LeaseLifetime.ExpiryObserver) {
        connections.renewals.lifetime(of: lease)?.observeExpiry(observer)
    }

    /// Revokes a lease in up to two short tries, so that a hung member leaves time to try another member.
    private func release(_ lease: Lease) async {
        let client = withTimeout(min(timeout, lease.timeToLive / 5))
        for _ in 0..<2 where (try? await client.revoke(lease.id)) != nil { return }
    }

    private func renew(_ batch: Renewals.Batch) async {
        do {
            try await connections.telemetry.observing(Attempt.renewal) {
                try await connections.attempting(
                    .retryable, within: batch.limit, at: pinned,
                    firstLimit: batch.leaseLifetimes.map(\.attemptTimeout).max(),
                    isUrgent: true
                ) { attempt in
                    do { try await renew(batch, in: attempt) } catch let status as CallError {
                        connections.renewals.note(AttemptFailure(status, from: attempt.endpoint.name).error, in: batch)
                        throw status
                    }
                }
            }
        } catch {
            connections.logger.debug("cannot renew leases", metadata: ["error": "\(error)"])
            connections.renewals.fail(batch, with: error as? ClientError ?? ClientError(.refused, "\(error)"))
        }
    }

    /// Renews a batch of leases at one member, after a linearizable read has shown that the member is up to date.
    ///
    /// The read prevents two faults. A former leader whose disk hangs would confirm renewals of a lease that the new
    /// leader lets expire (as in etcd 3.5.1). And a lagging follower would renew the lease of a client that waits for a
    /// lock, but would not show that client that its turn has come.
    private func renew(_ batch: Renewals.Batch, in attempt: Attempt) async throws {
        let renewals: Renewals = connections.renewals
        // With no lease left to renew, this throws, because returning normally would mark the member as healthy.
        guard !renewals.openLeases(of: batch).isEmpty else { throw CancellationError() }
        try await connections.catchUp(attempt, reading: batch.leaseLifetimes.lazy.compactMap(\.readable).first)
        // List the leases again. The linearizable read above may have waited out a whole network partition, and some
        // leases may have been released meanwhile.
        let leases: Set<Int64> = Set(renewals.openLeases(of: batch).map(\.rawValue))
        if leases.isEmpty { return }
        try await Attempt(following: attempt).renew(leases) { response in
            renewals.record(LeaseID(rawValue: response.id), exists: response.ttl > 0, asOf: attempt.start, in: batch)
        }
    }

    /// Renews a lease once, on a stream of its own.
    package func keepAlive(_ id: Int64) async throws -> Etcdserverpb_LeaseKeepAliveResponse {
        let response: Etcdserverpb_LeaseKeepAliveResponse = try await call(
            Attempt.renewal, Etcdserverpb_LeaseKeepAliveRequest.with { $0.id = id }, as: .retryable)
        guard response.ttl > 0 else { throw Self.leaseNotFound }
        return response
    }
}
