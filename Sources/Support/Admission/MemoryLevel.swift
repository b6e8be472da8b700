/// The bytes of memory held for clients, in categories called *pools*. No single pool may fill the server's whole
/// budget for client memory, so an exhausted pool leaves capacity for the others.
public struct MemoryUsage: Equatable, Sendable {
    /// The bytes granted to request buffers, plus the bytes charged for calls in flight.
    public var requests: Int
    /// The bytes of unsent responses that were granted memory.
    public var responses: Int
    /// The bytes held without a grant: input that arrived before memory was granted for it, and responses that could
    /// not wait for memory.
    public var uncredited: Int
    /// The bytes of very long responses. They do not count against `--client-memory-bytes`, because one such response
    /// may exceed that whole limit.
    public var oversized: Int

    @inlinable public init(requests: Int = 0, responses: Int = 0, uncredited: Int = 0, oversized: Int = 0) {
        self.requests = requests
        self.responses = responses
        self.uncredited = uncredited
        self.oversized = oversized
    }

    @inlinable public static func == (a: MemoryUsage, b: MemoryUsage) -> Bool {
        (a.requests, a.responses, a.uncredited, a.oversized) == (b.requests, b.responses, b.uncredited, b.oversized)
    }

    @inlinable public var magnitude: Int { abs(requests) + abs(responses) + abs(uncredited) + abs(oversized) }

    @inlinable public static func + (a: MemoryUsage, b: MemoryUsage) -> MemoryUsage { a.adding(b, times: 1) }
    @inlinable public static func - (a: MemoryUsage, b: MemoryUsage) -> MemoryUsage { a.adding(b, times: -1) }

    @inlinable func adding(_ other: MemoryUsage, times: Int) -> MemoryUsage {
        MemoryUsage(
            requests: requests + times * other.requests, responses: responses + times * other.responses,
            uncredited: uncredited + times * other.uncredited, oversized: oversized + times * other.oversized)
    }
}

/// The memory that all clients hold at one moment, and the rules for how much one connection may therefore take. A
/// ``ClientAccount`` gets this value with each decision, and knows nothing else about other connections.
public struct MemoryLevel: Sendable {
    public let budget: ClientLimits.Budget
    public var held: MemoryUsage

    @inlinable public init(_ budget: ClientLimits.Budget, held: MemoryUsage) {
        self.budget = budget
        self.held = held
    }

    /// Returns how many more bytes one memory pool, such as that for requests, may take. Both the pool's own limit and
    /// the limit on all client memory apply.
    /// - Parameter pool: the bytes that the pool holds now.
    func free(_ pool: Int) -> Int {
        min(budget.pool - pool, budget.bytes - held.requests - held.responses - held.uncredited)
    }

    /// Returns one connection's share of a memory pool that now holds `pool` bytes. The share is a fraction of the free
    /// memory, so the number of clients need not be known (dynamic thresholds: Choudhury and Hahne, 1998).
    func share(_ pool: Int) -> Int { max(free(pool) - budget.unshared, free(pool) / 64, budget.guaranteed) }

    /// The least memory that a connection may use for short requests. It is large enough that calls which wait for a
    /// leader seldom block a later status request.
    var shortShare: Int { free(held.requests) / 16 }

    /// Returns how many bytes of a read's response to fetch from the store at a time. All readers together take an
    /// eighth of one connection's share of memory, so that the next reader still gets some. A response of up to twice
    /// this size is sent whole.
    /// - Parameters:
    ///   - readers: the reads in progress, of all clients.
    ///   - own: the bytes of responses that the reader's connection holds.
    public func partSize(readers: Int, holding own: Int) -> Int {
        let part: Int = (share(held.responses) - own) / (8 * max(32, readers))
        return min(max(part, ClientLimits.smallResponseBytes / 2), ClientLimits.largestPart)
    }

    /// The most bytes that one connection may hold without having been granted memory for them. This is more generous
    /// than the limits for requests and responses, because calls that exceed it are refused instead of delayed.
    public var uncreditedShare: Int {
        max(free(held.uncredited) - budget.lastReserve, free(held.uncredited) / 4, budget.guaranteed)
    }

    /// Returns the next buffer size for a request: a multiple of the bytes that have arrived. The size grows in large
    /// steps, because each step costs a copy and a round trip.
    func credit(for request: ClientAccount.Request, after former: Int) -> Int {
        let growth: Int = free(held.requests) > budget.bytes / 2 ? 16 : 2
        let wanted: Int = min(request.length, max(ClientLimits.frameBytes, growth * request.arrived))
        return wanted >= min(request.length, 2 * former) ? wanted : former
    }

    /// Returns whether a request's buffer may grow by `more` bytes. The closer a request is to completion, the less
    /// memory it must leave free, so the request that grew last can always grow again.
    /// - Parameter rest: the fraction of the largest message that may still follow, from 0 to 1.
    func hasCapacity(forRequest more: Int, rest: Double) -> Bool {
        free(held.requests) - more >= budget.lastReserve + Int(rest * Double(budget.shortage - budget.lastReserve))
    }

    /// Returns the bytes of `usage` that are in categories whose memory has nearly run out.
    public func scarce(of usage: MemoryUsage) -> Int {
        func part(_ own: Int, _ pool: Int) -> Int { free(pool) < budget.shortage ? own : 0 }
        return part(usage.requests, held.requests) + part(usage.responses, held.responses)
            + part(usage.uncredited, held.uncredited) + (held.oversized >= budget.pool ? usage.oversized : 0)
    }
}
