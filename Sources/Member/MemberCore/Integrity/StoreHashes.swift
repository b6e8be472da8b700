internal import MartletBackend
internal import MartletMVCC
internal import Platform

/// Hashes of the store for clients (`HashKV`) and for the member's own checks. They read every row, so they are
/// computed one after the other, a slice in each iteration.
///
/// Invariants: (1) at most `limit` clients wait; (2) the request for an own hash has been begun.
struct StoreHashes {
    enum Requester: Equatable {
        case client(RequestToken)
        /// The member's comparison with its peers.
        case check
    }

    struct Completion {
        var requester: Requester
        var caller: Caller?
        /// Since the request.
        var duration: Duration
        var hash: Result<KeyValueHash, StoreError>
    }

    private struct Waiting {
        var requester: Requester
        var caller: Caller?
        /// `HashKVRequest`, encoded.
        var request: [UInt8]
        var begun: Instant
        var deadline: Instant
        /// Nil until the computation begins, and after the store has been replaced.
        var run: HashRun?
    }

    /// From the start of a slice to that of the next, which has its own iteration, so that requests are served.
    private static let pause: Duration = .microseconds(100)

    /// The first is being computed.
    private var waiting: [Waiting] = []
    private var nextSlice: Instant
    /// The number of requests that may wait.
    private let limit: Int

    init(limit: Int, now: Instant) {
        assert(limit > 0, "no client could get a hash")
        self.limit = limit
        nextSlice = now
    }

    /// When the next slice is due; nil while no hash is requested.
    var due: Instant? { waiting.isEmpty ? nil : nextSlice }

    /// A client requests a hash.
    /// - Parameter request: `HashKVRequest`, encoded.
    /// - Returns: false if too many are waiting.
    mutating func accept(
        _ request: [UInt8], for client: RequestToken, of caller: Caller?, until deadline: Instant, at now: Instant
    ) -> Bool {
        guard waiting.count < limit else { return false }
        append(
            Waiting(requester: .client(client), caller: caller, request: request, begun: now, deadline: deadline),
            at: now)
        return true
    }

    /// Requests the hash of the store as it is now, for the member's own check. What a compaction recorded is no
    /// substitute: the compaction was not finished then.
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
        // Most need one slice.
        if waiting.count == 1 { nextSlice = now }
    }

    /// Computes a slice.
    /// - Returns: the hashes that are complete or have failed, in the order of the requests.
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

    /// - Returns: false if no hash is being computed for this request.
    mutating func cancel(_ client: RequestToken) -> Bool {
        guard let index = waiting.firstIndex(where: { $0.requester == .client(client) }) else { return false }
        waiting.remove(at: index)
        return true
    }

    /// - Returns: the clients whose deadline has passed; they no longer wait.
    mutating func expire(at now: Instant) -> [RequestToken] { removeClients { now >= $0.deadline } }

    /// The store has been replaced: what was read of the former one is void.
    /// - Returns: whether an own hash was dropped.
    mutating func storeReplaced() -> Bool {
        let count = waiting.count
        waiting.removeAll { $0.requester == .check }
        for i in waiting.indices { waiting[i].run = nil }
        assert(count - waiting.count <= 1, "two own hashes at once")
        return waiting.count < count
    }

    /// No more hashes are computed.
    /// - Returns: the clients that waited, and whether an own hash was dropped.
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
