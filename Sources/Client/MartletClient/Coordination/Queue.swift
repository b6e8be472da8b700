internal import MartletEtcdProto
internal import SwiftProtobuf

/// Describes how one client joins the queue of a lock, a semaphore or an election. Each holder or waiter puts a key
/// with its lease, and waits until the older keys are gone. Go's packages `concurrency` and `recipes` and the servers'
/// own services use the same scheme.
struct Queue: Sendable {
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
        try await entering(queue, timeToLive: timeToLive) { own in
            while case let (keys, point) = try await ahead(of: own, in: queue), keys.count >= queue.permits {
                // Watch only the keys directly ahead of this client's key in the lock's queue. While all of those
                // exist, no other deletion can give this client the lock.
                if keys.count == 1 {
                    try await awaitDeletion(of: keys[0], after: point)
                } else {
                    try await awaitDeletion(ofOneOf: keys, under: queue.blockers, after: point)
                }
            }
            // This task is cancelled if the lock's lease or key is lost, which may have happened just as the wait
            // ended.
            try Task.checkCancellation()
            return try await body(own)
        }
    }

    /// Adds this client's key to a lock's queue, and runs `body` without waiting for the keys ahead of it. If the key
    /// is deleted, `body` is cancelled.
    func entering<Result: Sendable>(
        _ queue: Queue, timeToLive: Duration, _ body: @escaping @Sendable (Ownership) async throws -> Result
    ) async throws -> Result {
        try await withLease(timeToLive: timeToLive, readable: queue.own) { lease in
            let key = queue.own + "\(lease.id)"
            let entry = Transaction().when(.isMissing(key)).then(.put(key, queue.value, lease: lease.id))
                .otherwise(.get(.key(key)))
            let entered = try await retrying { try await commit(entry, as: .idempotent) }
            let created = entered.entries.first?.first?.createRevision ?? entered.revision
            return try await Race().run {
                var own = Ownership(key: key, lease: lease, fencingRevision: created)
                own.namespace.prefix = namespace
                return try await body(own)
            } against: {
                var revision = entered.revision
                while true {
                    try await awaitDeletion(of: key, after: .init(revision: revision))
                    let now = try await retrying { try await page(.key(key), limit: 1) }
                    guard now.entries.first?.createRevision == created else { throw Self.lost(key) }
                    revision = now.revision
                }
            }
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
