internal import MartletBackend
internal import MartletMVCC
internal import Platform

/// Computes hashes of the store for clients (`HashKV`) and for the member's own checks. A hash reads every row, so the
/// hashes are computed one at a time, in short slices between other work.
///
/// Invariants: (1) at most `limit` clients wait; (2) a hash for the member's own check begins when it is requested.
struct StoreHashes {
    enum Requester: Equatable {
        case client(PendingID)
        /// The hash is for the member's own comparison with its peers.
        case check
    }

    struct Completion {
        var requester: Requester
        /// The time from the request to its completion.
        var duration: Duration
        var hash: Result<KeyValueHash, StoreError>
    }

    private struct Waiting {
        var requester: Requester
        /// The encoded `HashKVRequest`.
        var request: [UInt8]
        var isFromPeer: Bool = false
        var begun: Instant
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

    /// Whether no further client may wait for a hash.
    var isFull: Bool { waiting.count >= limit }

    /// Queues a client's request for a hash.
    /// - Parameter request: The encoded `HashKVRequest`.
    mutating func accept(_ request: [UInt8], for client: PendingID, isFromPeer: Bool, at now: Instant) {
        assert(!isFull, "more clients wait than the limit allows")
        append(Waiting(requester: .client(client), request: request, isFromPeer: isFromPeer, begun: now), at: now)
    }

    /// Requests the hash of the store as it is now, to compare it with the peers' hashes. The hash that a compaction
    /// recorded is no substitute, because it was taken before that compaction had finished.
    mutating func requestOwn(_ store: KeyValueStore, at now: Instant) throws(StoreError) {
        assert(!waiting.contains { $0.requester == .check }, "two own hashes at once")
        let run = try store.beginHash(0)
        append(Waiting(requester: .check, request: [], begun: now, run: run), at: now)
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
                if let begun = first.run {
                    run = begun
                } else {
                    run = try store.beginHash(first.request, isFromPeer: first.isFromPeer)
                }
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
            results.append(Completion(requester: first.requester, duration: now - first.begun, hash: hash))
        }
        return results
    }

    /// Stops computing the hash for a request that has ended.
    mutating func remove(_ client: PendingID) { waiting.removeAll { $0.requester == .client(client) } }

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
}
