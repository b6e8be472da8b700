internal import MartletEtcdProto

/// A lock, or the leadership of an election, while it is held.
public struct Ownership: Sendable, Hashable {
    /// The key that stands for it. Putting it, with ``lease``, changes a leader's value.
    public let key: ByteString
    /// The lease that it ends with.
    public let lease: Lease
    /// Greater than that of every earlier holder. A process can be paused at any moment, so a resource outside the
    /// cluster should refuse requests with a lower number than it has seen.
    public let fencingRevision: Int64

    /// Makes a ``Transaction`` fail if it is no longer held.
    public var isHeld: Condition { .createRevision(of: key, .equal, fencingRevision) }
}

// Each candidate puts `NAME/LEASE` and waits until all older keys under `NAME/` are gone, as clients of Go's package
// `concurrency` and the servers' own services do.
extension EtcdClient {
    /// Waits for a lock, runs `body`, and releases it. Those who wait get it in the order in which they came.
    ///
    /// `body` is cancelled before the lock can pass to another holder by expiry, as in ``withLease(timeToLive:_:)``,
    /// and when its key is deleted. One name must not be another one followed by a slash.
    /// - Throws: ``ClientError/Code/lost`` then, also while it waits; what `body` throws.
    public func withLock<Result: Sendable>(
        _ name: ByteString, timeToLive: Duration = .seconds(10),
        _ body: @escaping @Sendable (Ownership) async throws -> Result
    ) async throws -> Result {
        try await withLeadership(of: name, as: "", timeToLive: timeToLive, body)
    }

    /// Waits until it leads an election, runs `body`, and resigns. All of ``withLock(_:timeToLive:_:)`` holds.
    /// - Parameter value: what ``leaders(of:)`` shows, such as the candidate's address.
    public func withLeadership<Result: Sendable>(
        of election: ByteString, as value: ByteString, timeToLive: Duration = .seconds(10),
        _ body: @escaping @Sendable (Ownership) async throws -> Result
    ) async throws -> Result {
        try await withLease(timeToLive: timeToLive) { lease in
            let key: ByteString = election + "/\(lease.id)"
            let entered: TransactionResult = try await persisting {
                try await commit(
                    Transaction().when(.isMissing(key)).then(.put(key, value, lease: lease.id)).otherwise(
                        .get(.key(key))),
                    as: .repeatable)
            }
            let created: Int64 = entered.entries.first?.first?.createRevision ?? entered.revision
            return try await racing {
                try await awaitTurn(of: key, created: created, in: election + "/")
                return try await body(Ownership(key: key, lease: lease, fencingRevision: created))
            } against: {
                try await awaitDeletion(of: key, created: created, after: entered.revision)
                throw Self.lost(key)
            }
        }
    }

    /// The leader's key and value, at first and whenever they change; nil while there is none.
    public func leaders(of election: ByteString) -> Responses<KeyValue?> {
        Responses(pulling: {
            var states: Responses<MirrorState>.AsyncIterator = mirror(.prefix(election + "/")).makeAsyncIterator()
            var reported: KeyValue?? = .none
            return {
                while let state = try await states.next() {
                    let leader: KeyValue? = state.entries.values.min { $0.createRevision < $1.createRevision }
                    guard reported != .some(leader) else { continue }
                    reported = .some(leader)
                    return reported
                }
                return .none
            }
        })
    }

    private static func lost(_ key: ByteString) -> ClientError { ClientError(.lost, "\(key) has been deleted") }

    private func awaitTurn(of key: ByteString, created: Int64, in prefix: ByteString) async throws {
        // The newest key that is not newer than its own, and the one before it.
        var request: Etcdserverpb_RangeRequest = rangeRequest(.prefix(prefix))
        (request.maxCreateRevision, request.sortTarget, request.sortOrder) = (created, .create, .descend)
        (request.limit, request.keysOnly) = (2, true)
        while true {
            let response: Etcdserverpb_RangeResponse = try await persisting {
                try await call("KV/Range", request, as: .repeatable)
            }
            guard response.kvs.first?.createRevision == created else { throw Self.lost(key) }
            guard let before = response.kvs.dropFirst().first else { return }
            try await awaitDeletion(
                of: KeyValue(before, in: namespace).key, created: before.createRevision, after: response.header.revision
            )
        }
    }

    private func awaitDeletion(of key: ByteString, created: Int64, after revision: Int64) async throws {
        var revision: Int64 = revision
        while true {
            do {
                for try await events in try await watch(.key(key), from: revision + 1) {
                    if case .delete? = events.first { return }
                }
            } catch let error as ClientError where error.code == .compacted {}
            let now: Page = try await persisting { try await page(.key(key), limit: 1) }
            guard now.entries.first?.createRevision == created else { return }
            revision = now.revision
        }
    }

    /// Outlasts a time without a leader; the lease limits it.
    private func persisting<Result>(_ call: () async throws -> Result) async throws -> Result {
        while true {
            do { return try await call() } catch let error as ClientError where error.isPassing {}
        }
    }
}
