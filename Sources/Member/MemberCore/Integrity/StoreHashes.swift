internal import MartletBackend
internal import MartletMVCC
internal import Platform

/// Computes hashes of the store for clients (`HashKV`) and for the member's own checks. A hash reads every row, so the
/// hashes are computed one at a time, in short slices between other work.
///
/// Invariants: (1) at most `limit` clients wait; (2) a hash for the member's own check begins when it is requested.
struct StoreHashes {
    enum Requester: Equatable {
        case client(RequestToken)
        /// The hash is for the member's own comparison with its peers.
        case check
    }

    struct Completion {
        var requester: Requester
        var caller: Caller?
        /// The time from the request to its completion.
        var duration: Duration
        var hash: Result<KeyValueHash, StoreError>
    }

    private struct Waiting {
        var requester: Requester
        var caller: Caller?
        /// The encoded `HashKVRequest`.
        var request: [UInt8]
        var begun: Instant
        var deadline: Instant
        /// The computation in progress. It is nil before hashing has begun, and after the store has been replaced.
        var run: HashRun?
    }

    /// Hashing runs in short slices, so that requests are served in between. This is the time between the starts of two
    /// slices.
    private static let pause: Duration = .microseconds(100)

    /// The requested hashes, in order. Only the first one is being computed.
    private var waiting: [Waiting] = []
    private var nextSlice: Instant
    /// The number of requests that may wait.
    private let limit: Int

    init(limit: Int, now: Instant) {
        assert(limit > 0, "no client could get a hash")
        self.limit = limit
        nextSlice = now
    }

    /// The time at which hashing should continue, or nil while no hash is requested.
    var due: Instant? { waiting.isEmpty ? nil : nextSlice }

    /// Queues a client's request for a hash.
    /// - Parameter request: The encoded `HashKVRequest`.
    /// - Returns: False if too many requests are waiting.
    mutating func accept(
        _ request: [UInt8], for client: RequestToken, of caller: Caller?, until deadline: Instant, at now: Instant
    ) -> Bool {
        guard waiting.count < limit else { return false }
        append(
            Waiting(requester: .client(client), caller: caller, request: request, begun: now, deadline: deadline),
            at: now)
        return true
    }

    /// Requests the hash of the store as it is now, to compare it with the peers' hashes. The hash that a compaction
    /// recorded is no substitute, because it was taken before that compaction had finished.
    mutating func requestOwn(_ store: KeyValueStore, at now: Instant) throws(StoreError) {
        assert(!waiting.contains { $0.requester == .check }, "two own hashes at once")
        let run = try store.beginHash(0)
        append(
            Waiting(requester: .check, request: [], begun: now, deadline: Instant(nanoseconds: .max), run: run),
            at: now)
    }

    private mutating func append(_ hash: Waiting, at now: Instant) {
        assert(hash.requester != .check || hash.run != nil, "an own hash is of the store at the time of its request")
        waiting.append(hash)
        // Start at once if nothing else waits, because most hashes need only one call of `compute`.
        if waiting.count == 1 { nextSlice = now }
    }

    /// Does a limited amount of work on the requested hashes.
    /// - Returns: The hashes that are complete or have failed, in the order of the requests.
    mutating func compute(_ store: KeyValueStore, at now: Instant) -> [Completion] {
        var results: [Completion] = []
        while var first = waiting.first, now >= nextSlice {
            let hash: Result<KeyValueHash, StoreError>
            do throws(StoreError) {
                var run: HashRun
                if let begun = first.run { run = begun } else { run = try store.beginHash(first.request) }
                guard let complete = try store.hashStep(&run) else {
                    first.run = run
                    waiting[0] = first
                    nextSlice = now + Self.pause
                    return results
                }
                hash = .success(complete)
            } catch {
                hash = .failure(error)
            }
            waiting.removeFirst()
            assert(now >= first.begun, "a hash was complete before its request")
            results.append(
                Completion(requester: first.requester, caller: first.caller, duration: now - first.begun, hash: hash))
        }
        return results
    }

    /// Cancels a client's hash, and returns false if none is being computed for this request.
    mutating func cancel(_ client: RequestToken) -> Bool {
        guard let index = waiting.firstIndex(where: { $0.requester == .client(client) }) else { return false }
        waiting.remove(at: index)
        return true
    }

    /// Removes and returns the clients whose deadline has passed.
    mutating func expire(at now: Instant) -> [RequestToken] { removeClients { now >= $0.deadline } }

    /// Restarts the hashes for clients, because the store that they were reading has been replaced. A hash for
    /// comparing data with the peers is dropped instead.
    /// - Returns: Whether such a hash was dropped.
    mutating func storeReplaced() -> Bool {
        let count = waiting.count
        waiting.removeAll { $0.requester == .check }
        for i in waiting.indices { waiting[i].run = nil }
        assert(count - waiting.count <= 1, "two own hashes at once")
        return waiting.count < count
    }

    /// Drops all pending hashes.
    /// - Returns: The clients that were waiting, and whether a hash for comparing data with the peers was dropped.
    mutating func removeAll() -> (clients: [RequestToken], isOwnDropped: Bool) {
        let clients = removeClients { _ in true }
        assert(waiting.count <= 1, "two own hashes at once")
        defer { waiting = [] }
        return (clients, !waiting.isEmpty)
    }

    private mutating func removeClients(where isMeant: (Waiting) -> Bool) -> [RequestToken] {
        var clients: [RequestToken] = []
        waiting.removeAll { hash in
            guard case .client(let client) = hash.requester, isMeant(hash) else { return false }
            clients.append(client)
            return true
        }
        return clients
    }
}
