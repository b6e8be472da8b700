internal import MartletEtcdProto
internal import SwiftProtobuf

/// Describes how one client joins the queue of a lock, a semaphore or an election. Each holder or waiter puts a key
/// with its lease, and waits until the older keys are gone. Go's packages `concurrency` and `recipes` and the servers'
/// own services use the same scheme.
struct Queue: Sendable {
    /// The time after which a waiter begins to watch its own key. A lock that is released sooner needs no watch. The
    /// watch begins at the revision of the entry, so it misses no deletion.
    static let watchDelay: Duration = .milliseconds(20)

    /// The prefix of this waiter's own key. The lease ID is appended to form the key.
    let own: ByteString
    /// The prefix of the keys that this waiter must wait for.
    let blockers: ByteString
    /// The waiter's turn comes when fewer than this many keys under `blockers` are older than its own key.
    var permits: Int = 1
    var value: ByteString = ""
}

extension Queue {
    init(_ name: ByteString, permits: Int = 1, value: ByteString = "") {
        self.init(own: name + "/", blockers: name + "/", permits: permits, value: value)
    }
}

extension EtcdClient {
    func inTurn<Result: Sendable>(
        _ queue: Queue, timeToLive: Duration, _ body: @escaping @Sendable (Ownership) async throws -> Result
    ) async throws -> Result {
        try await entering(queue, timeToLive: timeToLive) { own, hasTurn in
            if !hasTurn {
                repeat { try await awaitTurn(of: own, in: queue) } while try await !mayTakeTurn(own)
            }
            // This task is cancelled if the lock's lease or key is lost, which may have happened just as the wait
            // ended.
            try Task.checkCancellation()
            return try await body(own)
        }
    }

    /// Waits until fewer keys are ahead of `own` than the queue has permits.
    private func awaitTurn(of own: Ownership, in queue: Queue) async throws {
        while case let (keys, point) = try await ahead(of: own, in: queue), keys.count >= queue.permits {
            // Watch only the keys directly ahead of this client's key in the lock's queue. While all of those exist, no
            // other deletion can give this client the lock.
            if keys.count == 1 {
                try await awaitDeletion(of: keys[0], after: point)
            } else {
                try await awaitDeletion(ofOneOf: keys, under: queue.blockers, after: point)
            }
        }
    }

    /// Checks that this client's user may still write its key, because waiting has needed only the right to read. The
    /// check is a transaction that deletes the key if it is missing, and so changes nothing.
    /// - Returns: false if the queue has to be read again.
    /// - Throws: ``ClientError/Code/permissionDenied`` if the user has lost the right.
    private func mayTakeTurn(_ own: Ownership) async throws -> Bool {
        let settings: Configuration = connections.configuration
        // A client that names no user could read the queue only because authentication is off.
        guard settings.credentials != nil || settings.tls?.certificateFile != nil || settings.tls?.identity != nil
        else { return true }
        let request: Etcdserverpb_TxnRequest = transactionRequest(
            Transaction().when(.isMissing(own.key)).then(.delete(.key(own.key))))
        do {
            let response: Etcdserverpb_TxnResponse = try await retrying {
                try await call("KV/Txn", request, as: .idempotent)
            }
            return !response.succeeded
        } catch let error as ClientError where error.isOldAuthRevision {
            // Some user or role has changed while the transaction was in flight. If that has ended this client's token,
            // the next read fails.
            return false
        } catch let error as ClientError where error.code == .noSpace {
            // etcd 3.5 refuses every transaction once it has reached its quota, and locks must pass on even then.
            return true
        }
    }

    /// Adds this client's key to a lock's queue, and runs `body` without waiting for the keys ahead of it. If the key
    /// is deleted, `body` is cancelled.
    /// - Parameter body: also gets whether the entry has shown that it is this client's turn. If not, it may still be.
    func entering<Result: Sendable>(
        _ queue: Queue, timeToLive: Duration,
        _ body: @escaping @Sendable (Ownership, _ hasTurn: Bool) async throws -> Result
    ) async throws -> Result {
        let race: Race = Race()
        return try await withLease(timeToLive: timeToLive, readable: queue.own, in: race) { lease in
            let key: ByteString = queue.own + "\(lease.id)"
            let entry: Entry = try await retrying { try await enter(queue, as: key, with: lease.id) }
            let clock: any ClientClock = connections.clock
            let timer: ClockTimer = clock.schedule(at: clock.now + Queue.watchDelay) {
                race.addGuard { try await awaitLoss(of: key, createdAt: entry.created, after: entry.revision) }
            }
            defer { timer.cancel() }
            var own: Ownership = Ownership(key: key, lease: lease, fencingRevision: entry.created)
            own.namespace.prefix = namespace
            return try await body(own, entry.hasTurn)
        }
    }

    /// The outcome of putting a key into a lock's queue.
    private struct Entry {
        /// The revision at which the key was created.
        let created: Int64
        /// A revision at which the key existed.
        let revision: Int64
        /// Whether the transaction has found fewer keys ahead than the queue has permits.
        let hasTurn: Bool
    }

    /// Creates `key` unless an earlier attempt has done so. The same transaction counts the keys ahead of a new key, so
    /// that a free lock needs no further read.
    private func enter(_ queue: Queue, as key: ByteString, with lease: LeaseID) async throws -> Entry {
        let steps: [Transaction.Operation] = [.get(.prefix(queue.blockers)), .put(key, queue.value, lease: lease)]
        var request: Etcdserverpb_TxnRequest = transactionRequest(
            Transaction().when(.isMissing(key)).then(steps).otherwise(.get(.key(key))))
        request.success[0].requestRange.countOnly = true
        let response: Etcdserverpb_TxnResponse = try await call("KV/Txn", request, as: .idempotent)
        let revision: Int64 = response.header.revision
        guard case .responseRange(let read) = response.responses.first?.response else {
            return Entry(created: revision, revision: revision, hasTurn: false)
        }
        return response.succeeded
            ? Entry(created: revision, revision: revision, hasTurn: read.count < queue.permits)
            : Entry(created: read.kvs.first?.createRevision ?? revision, revision: revision, hasTurn: false)
    }

    /// Throws once `key` has been deleted, also if that happened between `revision` and this call.
    private func awaitLoss(of key: ByteString, createdAt created: Int64, after revision: Int64) async throws -> Never {
        var revision: Int64 = revision
        while true {
            try await awaitDeletion(of: key, after: .init(revision: revision))
            let now = try await retrying { try await page(.key(key), limit: 1) }
            guard now.entries.first?.createRevision == created else { throw Self.lost(key) }
            revision = now.revision
        }
    }

    private static func lost(_ key: ByteString) -> ClientError { ClientError(.lost, "\(key) has been deleted") }

    /// Returns the keys directly ahead of `own` in a lock's queue, at most `queue.permits` of them.
    ///
    /// The read is not a transaction, because etcd 3.5 refuses even a read-only transaction once it has reached its
    /// quota.
    func ahead(of own: Ownership, in queue: Queue) async throws -> (keys: [ByteString], at: WatchTable.Point) {
        var request = rangeRequest(.prefix(queue.blockers))
        request.maxCreateRevision = own.fencingRevision
        request.sortTarget = .create
        request.sortOrder = .descend
        request.limit = Int64(min(queue.permits, 1 << 30)) + 1
        request.keysOnly = true
        let response: Etcdserverpb_RangeResponse = try await retrying {
            try await call("KV/Range", request, as: .retryable)
        }
        let found = response.kvs.map { KeyValue($0, in: namespace) }
        // Check that this client's own key still exists. For a read lock, that key lies outside the prefix that was
        // just read, so it needs a separate read.
        let isBlocker = queue.own.data.starts(with: queue.blockers.data)
        let entry = isBlocker ? found.first : try await retrying { try await get(own.key) }
        guard entry?.key == own.key, entry?.createRevision == own.fencingRevision else { throw Self.lost(own.key) }
        return (
            found.dropFirst(isBlocker ? 1 : 0).prefix(queue.permits).map(\.key),
            WatchTable.Point(cluster: response.header.clusterID, revision: response.header.revision)
        )
    }

    /// Waits until `key` is deleted, or until a deletion may have been missed.
    private func awaitDeletion(of key: ByteString, after point: WatchTable.Point) async throws {
        var reader = WatchReader(subscribe(.key(key), from: point.revision + 1, seen: point), in: namespace)
        while try await reader.nextDeletions()?.isEmpty == true {}
    }

    private func awaitDeletion(ofOneOf keys: [ByteString], under prefix: ByteString, after point: WatchTable.Point)
        async throws
    {
        try await watches.departures.awaitDeletion(
            ofOneOf: Set(keys.map { namespace + $0 }), under: namespace + prefix, after: point.revision
        ) { subscribe(.prefix(prefix), from: point.revision + 1, seen: point, onlyDeletions: true) }
    }

    /// Retries `call` on transient errors, so that it survives a period without a leader. The loss of the lease ends
    /// the retries.
    private func retrying<Result>(_ call: () async throws -> Result) async throws -> Result {
        while true {
            do { return try await call() } catch let error as ClientError where error.isTransient {
                try await Task.sleep(for: .milliseconds(20))
            }
        }
    }
}
