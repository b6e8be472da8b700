/// The bytes of memory held for clients, by pool. No single pool may fill the whole budget, so an exhausted pool leaves
/// capacity for the others.
public struct MemoryUsage: Equatable, Sendable {
    /// The bytes of request buffers that have credit, plus the bytes charged for calls in flight.
    public var requests: Int
    /// The bytes of unsent responses that were granted memory.
    public var responses: Int
    /// The bytes received without credit, plus the bytes of responses that could not wait for memory.
    public var uncredited: Int
    /// The bytes of very long responses. One such response may exceed the whole budget, so they are counted outside the
    /// budget.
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

    /// Returns the bytes that a pool may still take, within both its own limit and the whole budget.
    /// - Parameter pool: the bytes that the pool holds now.
    func free(_ pool: Int) -> Int {
        min(budget.pool - pool, budget.bytes - held.requests - held.responses - held.uncredited)
    }

    /// Returns the bytes that one connection may hold of a pool that now holds `pool` bytes. The share is a fraction of
    /// the free memory, so it needs no count of the clients (dynamic thresholds: Choudhury and Hahne, 1998).
    func share(_ pool: Int) -> Int { max(free(pool) - budget.unshared, free(pool) / 64, budget.guaranteed) }

    /// The minimum share for short requests. With it, calls that wait for a leader seldom block a status request behind
    /// them.
    var shortShare: Int { free(held.requests) / 16 }

    /// Returns the part size for a read: the bytes of its response that are read at a time. The parts of all readers
    /// together take an eighth of a share, so that the next reader still gets memory. A response of up to twice this
    /// size is sent whole.
    /// - Parameters:
    ///   - readers: the reads in progress, of all clients.
    ///   - own: the bytes of responses that the reader's connection holds.
    public func partSize(readers: Int, holding own: Int) -> Int {
        let part: Int = (share(held.responses) - own) / (8 * max(32, readers))
        return min(max(part, ClientLimits.smallResponseBytes / 2), ClientLimits.largestPart)
    }

    /// One connection's share of the pool for bytes received without credit. It is larger than the other shares,
    /// because calls that exceed it are refused instead of delayed.
    public var uncreditedShare: Int {
        max(free(held.uncredited) - budget.lastReserve, free(held.uncredited) / 4, budget.guaranteed)
    }

    /// Returns the credit (the buffer size) that a request needs next: a multiple of the bytes that have arrived. Each
    /// increase costs a copy and a round trip.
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

    /// Returns the bytes of `usage` that belong to exhausted pools.
    public func scarce(of usage: MemoryUsage) -> Int {
        func part(_ own: Int, _ pool: Int) -> Int { free(pool) < budget.shortage ? own : 0 }
        return part(usage.requests, held.requests) + part(usage.responses, held.responses)
            + part(usage.uncredited, held.uncredited) + (held.oversized >= budget.pool ? usage.oversized : 0)
    }
}
