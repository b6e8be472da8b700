/// A lock, or the leadership of an election, while it is held.
public struct Ownership: Sendable, Hashable {
    /// The key that stands for it, in the namespace of its holder. Putting it, with ``lease``, changes a leader's
    /// value.
    public let key: ByteString
    /// The lease that it ends with.
    public let lease: Lease
    /// Greater than that of every earlier holder. A process can be paused at any moment, so a resource outside the
    /// cluster should refuse requests with a lower number than it has seen. Not so where several hold at once: readers,
    /// and those of a semaphore.
    public let fencingRevision: Int64
    /// That of the client that holds it.
    var namespace: Namespace = Namespace()

    /// A value for tests of a program.
    public init(key: ByteString, lease: Lease, fencingRevision: Int64) {
        self.key = key
        self.lease = lease
        self.fencingRevision = fencingRevision
    }

    /// Makes a ``Transaction`` fail if it is no longer held, in whichever namespace that is committed.
    public var isHeld: Condition {
        var condition = Condition.createRevision(of: key, .equal, fencingRevision)
        condition.namespace = namespace
        return condition
    }
}

extension EtcdClient {
    /// Waits for a lock, runs `body`, and releases it. Those who wait get it in the order in which they came.
    ///
    /// `body` is cancelled before the lock can pass to another holder by expiry, as in ``withLease(timeToLive:_:)``,
    /// and when its key is deleted. It runs on the caller's actor. One name must not be another one followed by a
    /// slash.
    /// - Throws: ``ClientError/Code/lost`` then, also while it waits; what `body` throws.
    @discardableResult public func withLock<Result: Sendable>(
        _ name: ByteString, timeToLive: Duration = .seconds(10),
        @_inheritActorContext @_implicitSelfCapture _ body: @escaping @Sendable (Ownership) async throws -> Result
    ) async throws -> Result {
        try await inTurn(Queue(name), timeToLive: timeToLive, body)
    }

    /// Like `withLock`, if nobody holds the lock or waits for it.
    /// - Returns: nil otherwise, without having run `body`.
    public func tryLock<Result: Sendable>(
        _ name: ByteString, timeToLive: Duration = .seconds(10),
        @_inheritActorContext @_implicitSelfCapture _ body: @escaping @Sendable (Ownership) async throws -> Result
    ) async throws -> Result? {
        let queue = Queue(name)
        return try await entering(queue, timeToLive: timeToLive) { own -> Result? in
            guard try await ahead(of: own, in: queue).keys.isEmpty else { return nil }
            // The lease or the key may have been lost just as the answer came.
            try Task.checkCancellation()
            return try await body(own)
        }
    }

    /// Shares a lock with other readers. It waits for the writers that have come before it, and for no later one. All
    /// of `withLock` holds. It does not wait for a holder of that, so give the two different names.
    @discardableResult public func withReadLock<Result: Sendable>(
        _ name: ByteString, timeToLive: Duration = .seconds(10),
        @_inheritActorContext @_implicitSelfCapture _ body: @escaping @Sendable (Ownership) async throws -> Result
    ) async throws -> Result {
        try await inTurn(Queue(own: name + "/read/", blockers: name + "/write/"), timeToLive: timeToLive, body)
    }

    /// Holds a lock against all readers and writers. All of `withLock` holds.
    @discardableResult public func withWriteLock<Result: Sendable>(
        _ name: ByteString, timeToLive: Duration = .seconds(10),
        @_inheritActorContext @_implicitSelfCapture _ body: @escaping @Sendable (Ownership) async throws -> Result
    ) async throws -> Result {
        try await inTurn(Queue(own: name + "/write/", blockers: name + "/"), timeToLive: timeToLive, body)
    }

    /// A lock for up to `permits` holders at a time; all must name the same number. All of `withLock` holds.
    @discardableResult public func withSemaphore<Result: Sendable>(
        _ name: ByteString, permits: Int, timeToLive: Duration = .seconds(10),
        @_inheritActorContext @_implicitSelfCapture _ body: @escaping @Sendable (Ownership) async throws -> Result
    ) async throws -> Result {
        guard permits > 0 else { throw ClientError(.configuration, "a semaphore needs at least one permit") }
        return try await inTurn(Queue(name, permits: permits), timeToLive: timeToLive, body)
    }

    /// Waits until it leads an election, runs `body`, and resigns. All of `withLock` holds.
    /// - Parameter value: what ``leaders(of:)`` shows, such as the candidate's address.
    @discardableResult public func withLeadership<Result: Sendable>(
        of election: ByteString, as value: ByteString, timeToLive: Duration = .seconds(10),
        @_inheritActorContext @_implicitSelfCapture _ body: @escaping @Sendable (Ownership) async throws -> Result
    ) async throws -> Result {
        try await inTurn(Queue(election, value: value), timeToLive: timeToLive, body)
    }

    /// The leader's key and value, at first and whenever they change; nil while there is none.
    public func leaders(of election: ByteString) -> Responses<KeyValue?> {
        leaders(of: election, isNilWithoutContact: false)
    }

    /// Like ``leaders(of:)``.
    /// - Parameter isNilWithoutContact: reports no leader, rather than the last one, while the client has lost contact
    ///   with the cluster.
    @_disfavoredOverload public func leaders(of election: ByteString, isNilWithoutContact: Bool) -> Responses<KeyValue?>
    {
        Responses(pulling: {
            var states = mirror(.prefix(election + "/"), reportsLostContact: isNilWithoutContact).makeAsyncIterator()
            var reported: KeyValue?? = .none
            return {
                while let state = try await states.next() {
                    let oldest = state.entries.values.min { $0.createRevision < $1.createRevision }
                    let leader = state.lostContact == nil ? oldest : nil
                    // A candidate that repeats its campaign at a server writes its key without changing it.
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
