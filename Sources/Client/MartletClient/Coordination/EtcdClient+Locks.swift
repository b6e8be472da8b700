/// Describes a lock, or the leadership of an election, to the code that holds it. Use ``isHeld`` or ``fencingRevision``
/// to make writes depend on still holding it.
public struct Ownership: Sendable, Hashable {
    /// The key that represents the ownership, in the holder's namespace. A leader can change its value by putting this
    /// key with ``lease``.
    public let key: ByteString
    /// The lease that the key is attached to. The ownership ends when this lease ends.
    public let lease: Lease
    /// A fencing token that is greater than the token of every earlier holder.
    ///
    /// A process can be paused at any moment, so a resource outside the cluster should refuse requests with a lower
    /// token than it has seen. This does not apply to read locks and semaphores, which have several holders at once.
    public let fencingRevision: Int64
    /// The namespace of the client that holds the lock.
    var namespace: Namespace = Namespace()

    /// Creates an ownership value for use in a program's tests.
    public init(key: ByteString, lease: Lease, fencingRevision: Int64) {
        self.key = key
        self.lease = lease
        self.fencingRevision = fencingRevision
    }

    /// A condition that makes a ``Transaction`` fail if the lock or the leadership has been lost. It works whichever
    /// namespace the transaction is committed in.
    public var isHeld: Condition {
        var condition = Condition.createRevision(of: key, .equal, fencingRevision)
        condition.namespace = namespace
        return condition
    }
}

extension EtcdClient {
    /// Waits for a lock, runs `body`, and releases the lock. Waiters get the lock in the order in which they arrived.
    ///
    /// `body` is cancelled before the lock can pass to another holder by expiry, as in
    /// ``withLease(timeToLive:_:)``, and when the holder's key is deleted. The client watches that key from 20 ms after
    /// its creation, so a shorter `body` does not learn of a deletion. `body` runs on the caller's actor. The name of a
    /// lock must not begin with another lock's name followed by a slash.
    /// - Throws: ``ClientError/Code/lost`` if the lease or the key is lost, even while waiting;
    ///   ``ClientError/Code/permissionDenied`` if the user may no longer write the key when its turn comes; any error
    ///   of `body`.
    @discardableResult public func withLock<Result: Sendable>(
        _ name: ByteString, timeToLive: Duration = .seconds(10),
        @_inheritActorContext @_implicitSelfCapture _ body: @escaping @Sendable (Ownership) async throws -> Result
    ) async throws -> Result {
        try await inTurn(Queue(name), timeToLive: timeToLive, body)
    }

    /// Runs `body` under the lock like `withLock`, but only if the lock has no holder and no waiter.
    /// - Returns: the result of `body`, or nil if the lock was not free and `body` did not run.
    public func tryLock<Result: Sendable>(
        _ name: ByteString, timeToLive: Duration = .seconds(10),
        @_inheritActorContext @_implicitSelfCapture _ body: @escaping @Sendable (Ownership) async throws -> Result
    ) async throws -> Result? {
        let queue = Queue(name)
        return try await entering(queue, timeToLive: timeToLive) { own, hasTurn -> Result? in
            if !hasTurn, try await !ahead(of: own, in: queue).keys.isEmpty { return nil }
            // This task is cancelled if the lock's lease or key is lost, which may have happened during the calls
            // above.
            try Task.checkCancellation()
            return try await body(own)
        }
    }

    /// Runs `body` under a lock that is shared with other readers. A reader waits only for the writers that arrived
    /// before it.
    ///
    /// The rules of `withLock` apply. A reader does not wait for a holder of `withLock`, so give the two kinds of lock
    /// different names.
    @discardableResult public func withReadLock<Result: Sendable>(
        _ name: ByteString, timeToLive: Duration = .seconds(10),
        @_inheritActorContext @_implicitSelfCapture _ body: @escaping @Sendable (Ownership) async throws -> Result
    ) async throws -> Result {
        try await inTurn(Queue(own: name + "/read/", blockers: name + "/write/"), timeToLive: timeToLive, body)
    }

    /// Runs `body` under a lock that excludes all readers and other writers. The rules of `withLock` apply.
    @discardableResult public func withWriteLock<Result: Sendable>(
        _ name: ByteString, timeToLive: Duration = .seconds(10),
        @_inheritActorContext @_implicitSelfCapture _ body: @escaping @Sendable (Ownership) async throws -> Result
    ) async throws -> Result {
        try await inTurn(Queue(own: name + "/write/", blockers: name + "/"), timeToLive: timeToLive, body)
    }

    /// Runs `body` under a lock that allows up to `permits` holders at a time. All callers must pass the same number of
    /// permits. The rules of `withLock` apply.
    @discardableResult public func withSemaphore<Result: Sendable>(
        _ name: ByteString, permits: Int, timeToLive: Duration = .seconds(10),
        @_inheritActorContext @_implicitSelfCapture _ body: @escaping @Sendable (Ownership) async throws -> Result
    ) async throws -> Result {
        guard permits > 0 else { throw ClientError(.configuration, "a semaphore needs at least one permit") }
        return try await inTurn(Queue(name, permits: permits), timeToLive: timeToLive, body)
    }

    /// Waits until the caller wins an election, runs `body`, and resigns. The rules of `withLock` apply.
    /// - Parameter value: what ``leaders(of:isNilWithoutContact:)`` shows, such as the candidate's address.
    @discardableResult public func withLeadership<Result: Sendable>(
        of election: ByteString, as value: ByteString, timeToLive: Duration = .seconds(10),
        @_inheritActorContext @_implicitSelfCapture _ body: @escaping @Sendable (Ownership) async throws -> Result
    ) async throws -> Result {
        try await inTurn(Queue(election, value: value), timeToLive: timeToLive, body)
    }

    /// Yields the leader's key and value, first as they are now and then after each change; nil while there is no
    /// leader.
    /// - Parameter isNilWithoutContact: reports no leader, rather than the last one, while the client has lost contact
    ///   with the cluster.
    public func leaders(of election: ByteString, isNilWithoutContact: Bool = false) -> Responses<KeyValue?> {
        Responses(pulling: {
            var states = mirror(.prefix(election + "/"), reportsLostContact: isNilWithoutContact).makeAsyncIterator()
            var reported: KeyValue?? = .none
            return {
                while let state = try await states.next() {
                    let oldest = state.entries.values.min { $0.createRevision < $1.createRevision }
                    let leader = state.lostContact == nil ? oldest : nil
                    // Do not report the same leader twice. A candidate that repeats the server's `Campaign` call
                    // rewrites its key with the same value.
                    if let reported, reported?.createRevision == leader?.createRevision,
                        (reported?.key, reported?.value) == (leader?.key, leader?.value)
                    {
                        continue
                    }
                    reported = .some(leader)
                    return reported
                }
                return .none
            }
        })
    }
}
