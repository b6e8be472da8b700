/// Bytes in memory for clients, by pool. No pool may fill the budget, so trouble in one leaves room for the others.
public struct Holdings: Equatable, Sendable {
    /// The buffers of requests that have credit, and the calls in progress.
    public var requests: Int
    /// Unsent responses for which there was room.
    public var responses: Int
    /// What has come without credit, and responses that could not wait for room.
    public var unasked: Int
    /// Responses that may be larger than the whole budget, and therefore stand beside it.
    public var oversized: Int

    @inlinable public init(requests: Int = 0, responses: Int = 0, unasked: Int = 0, oversized: Int = 0) {
        self.requests = requests
        self.responses = responses
        self.unasked = unasked
        self.oversized = oversized
    }

    @inlinable public static func == (a: Holdings, b: Holdings) -> Bool {
        (a.requests, a.responses, a.unasked, a.oversized) == (b.requests, b.responses, b.unasked, b.oversized)
    }

    @inlinable public var magnitude: Int { abs(requests) + abs(responses) + abs(unasked) + abs(oversized) }

    @inlinable public static func + (a: Holdings, b: Holdings) -> Holdings { a.adding(b, times: 1) }
    @inlinable public static func - (a: Holdings, b: Holdings) -> Holdings { a.adding(b, times: -1) }

    @inlinable func adding(_ other: Holdings, times: Int) -> Holdings {
        Holdings(
            requests: requests + times * other.requests, responses: responses + times * other.responses,
            unasked: unasked + times * other.unasked, oversized: oversized + times * other.oversized)
    }
}

/// What all clients hold at one moment, and what one of them may therefore have. It is all that a ``ClientAccount``
/// learns of the others.
public struct MemoryLevel: Sendable {
    public let budget: ClientLimits.Budget
    public var held: Holdings

    @inlinable public init(_ budget: ClientLimits.Budget, held: Holdings) {
        self.budget = budget
        self.held = held
    }

    /// - Parameter pool: the bytes in that pool, here and below.
    func free(_ pool: Int) -> Int {
        min(budget.pool - pool, budget.bytes - held.requests - held.responses - held.unasked)
    }

    /// What one connection may hold of a pool. It is a part of what is free, so it needs no count of the clients
    /// (dynamic thresholds: Choudhury and Hahne, 1998).
    func share(_ pool: Int) -> Int { max(free(pool) - budget.unshared, free(pool) / 64, budget.guaranteed) }

    /// The least share of short requests, so that calls which wait for a leader seldom keep a status behind them.
    var shortShare: Int { free(held.requests) / 16 }

    /// The window of a reader. The windows of all readers together take an eighth of a share, so that the next one
    /// finds room. A response of up to two windows is sent whole.
    /// - Parameters:
    ///   - readers: the reads in progress, of all clients.
    ///   - own: the bytes of responses that the reader's connection holds.
    public func window(readers: Int, holding own: Int) -> Int {
        let part: Int = (share(held.responses) - own) / (8 * max(32, readers))
        return min(max(part, ClientLimits.smallResponseBytes / 2), ClientLimits.largestWindow)
    }

    /// The share for unasked bytes. It is more generous, since beyond it calls do not wait, but are refused.
    public var unaskedShare: Int {
        max(free(held.unasked) - budget.lastReserve, free(held.unasked) / 4, budget.guaranteed)
    }

    /// The credit that a request needs: a multiple of what has arrived. Each step costs a copy and a round trip.
    func credit(for request: ClientAccount.Request, after former: Int) -> Int {
        let growth: Int = free(held.requests) > budget.bytes / 2 ? 16 : 2
        let wanted: Int = min(request.length, max(ClientLimits.frameBytes, growth * request.arrived))
        return wanted >= min(request.length, 2 * former) ? wanted : former
    }

    /// Whether a request's buffer may grow. The further a request has come, the less it must leave free, so the one
    /// that has grown last can always grow again.
    /// - Parameter rest: the part of the largest message that may still follow, from 0 to 1.
    func hasCapacity(forRequest more: Int, rest: Double) -> Bool {
        free(held.requests) - more >= budget.lastReserve + Int(rest * Double(budget.shortage - budget.lastReserve))
    }

    /// The part of `holdings` that lies in pools which have run out.
    public func scarce(of holdings: Holdings) -> Int {
        func part(_ own: Int, _ pool: Int) -> Int { free(pool) < budget.shortage ? own : 0 }
        return part(holdings.requests, held.requests) + part(holdings.responses, held.responses)
            + part(holdings.unasked, held.unasked) + (held.oversized >= budget.pool ? holdings.oversized : 0)
    }
}
