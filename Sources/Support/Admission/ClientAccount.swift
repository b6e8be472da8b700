/// The memory that one connection holds, and which of its streams may take more: a pure state machine. Streams are
/// numbered by their slots, and times are in nanoseconds. See docs/internals/network.md, "Admission".
///
/// Invariants:
/// 1. `held` has only bytes that are allocated or reserved. An announced length limits its own connection alone.
/// 2. Within its share a connection does not wait.
/// 3. Above its share it goes on with one short request, one long request and one response at a time.
/// 4. Both hold until a pool runs out. Stalled streams of the largest holders are ended then.
/// 5. A request is in its lane's `queue`, then in `arriving`, and then counts as work if the service says so.
public struct ClientAccount: Sendable {
    /// A unary request whose length is known.
    public struct Request: Sendable {
        public var length: Int = 0
        public var arrived: Int = 0
        public var isComplete: Bool = false
        /// It may turn out to be of any length.
        public var isCompressed: Bool = false

        public init() {}
    }

    struct Stream {
        enum Place { case none, queued(ticket: Int), admitted }

        var place: Place = .none
        var request: Request = Request()
        /// The size that the request's buffer may have.
        var credit: Int = 0
        /// Bytes in memory, in each direction.
        var input: Int = 0, output: Int = 0
        /// The room for the output, and that for the next output.
        var granted: Int = 0, reserved: Int = 0
        /// When the client last made progress, and the bytes that have moved since.
        var since: Int64 = 0, moved: Int = 0

        var waitsForCredit: Bool { output == 0 && request.arrived >= credit && request.arrived < request.length }
        var room: Int { min(granted, output) + reserved }
        var unasked: Int { max(0, input - credit) + max(0, output - granted) }

        /// A request that has used its credit waits for the server. It gets longer than etcd gives a change, since the
        /// server may in turn wait for its disk.
        func isStalled(at now: Int64) -> Bool {
            (output > 0 || input + credit > 0 && !request.isComplete)
                && now - since >= (waitsForCredit ? 2 : 1) * ClientLimits.patience
        }
    }

    /// Short and long requests have one each, so that a connection's flood of one kind lets its other calls pass.
    private struct Lane {
        /// Oldest first. It may still name requests that have ended.
        var queue: ArraySlice<(slot: Int, ticket: Int)> = []
        var arriving: [Int] = []
        /// The lengths of the arriving requests, and their credit.
        var announced: Int = 0, credit: Int = 0
        var work: Int = 0
        /// When a byte last arrived, or the lane waited for the server.
        var since: Int64 = 0
    }

    public private(set) var held: Holdings = Holdings()
    private let budget: ClientLimits.Budget
    private let largestMessage: Int
    private var streams: [Stream] = []
    private var lanes: InlineArray<2, Lane> = InlineArray(repeating: Lane())
    private var tickets: Int = 0
    /// An admitted request, or the response of a stream that holds none, has found no room.
    private var lacksCredit: Bool = false, lacksRoom: Bool = false

    public init(_ budget: ClientLimits.Budget, largestMessage: Int) {
        (self.budget, self.largestMessage) = (budget, largestMessage)
    }

    // MARK: Accounting

    public mutating func open(_ slot: Int) { if slot == streams.count { streams.append(Stream()) } }

    public mutating func close(_ slot: Int) {
        withdraw(slot)
        change(slot) { $0 = Stream() }
    }

    /// Records what a stream has in memory, and how many bytes its client has just sent or read.
    public mutating func update(_ slot: Int, input: Int, output: Int, moved: Int = 0, at now: Int64) {
        change(slot) {
            $0.moved += moved
            if $0.moved >= ClientLimits.frameBytes || $0.input + $0.output == 0 { ($0.since, $0.moved) = (now, 0) }
            if output < $0.output { $0.granted = min($0.granted, output) }
            ($0.input, $0.output) = (input, output)
        }
    }

    /// Counts bytes outside the messages, such as headers; negative ones when they are released.
    public mutating func count(unasked bytes: Int) { held.unasked += bytes }

    /// Counts a call that the service works on; -1 times at its end.
    public mutating func count(work requestBytes: Int, times: Int) {
        let bytes: Int = times * (requestBytes + ClientLimits.callBytes)
        lanes[Self.lane(of: requestBytes)].work += bytes
        held.requests += bytes
    }

    /// Whether a stream is to be refused for the input that has come without credit.
    public func isExcessive(_ slot: Int, _ level: MemoryLevel) -> Bool {
        held.unasked > level.unaskedShare && streams[slot].input > window(of: slot)
    }

    private func holdings(of stream: Stream) -> Holdings {
        let oversized: Int = stream.room > budget.largestResponse ? stream.room : 0
        return Holdings(
            requests: stream.credit, responses: stream.room - oversized, unasked: stream.unasked, oversized: oversized)
    }

    private mutating func change(_ slot: Int, _ body: (inout Stream) -> Void) {
        var stream: Stream = streams[slot]
        let others: Holdings = held - holdings(of: stream)
        body(&stream)
        (streams[slot], held) = (stream, others + holdings(of: stream))
    }

    // MARK: Requests

    /// How many bytes the client may send on a stream, whatever its initial window is. They include gRPC's prefix.
    public func window(of slot: Int) -> Int {
        streams[slot].credit > 0 ? streams[slot].credit + ClientLimits.narrowWindow : 0
    }

    public func waitsForCredit(_ slot: Int) -> Bool { streams[slot].waitsForCredit }

    /// Whether ``takeWaiting()`` and ``admitNext(_:at:)`` have to be asked again.
    public var isWaiting: Bool { lacksCredit || !lanes[0].queue.isEmpty || !lanes[1].queue.isEmpty }

    /// Whether new streams are to get narrow windows, because the first windows of waiting requests add up.
    public func needsNarrowWindows(hasThem: Bool) -> Bool {
        isWaiting && (hasThem || held.unasked > 2 * budget.streamWindow)
    }

    /// More of a request has arrived.
    /// - Returns: whether it goes to the service now. Otherwise its ``window(of:)`` may have grown.
    public mutating func receive(_ request: Request, in slot: Int, _ level: MemoryLevel, at now: Int64) -> Bool {
        streams[slot].request = request
        let lane: Int = Self.lane(of: size(of: slot))
        lanes[lane].since = now
        if case .none = streams[slot].place {
            if !lanes[lane].queue.isEmpty || !fits(slot, level) {
                if lanes[lane].queue.count > 2 * streams.count {
                    lanes[lane].queue = lanes[lane].queue.filter(isQueued)[...]
                }
                tickets += 1
                streams[slot].place = .queued(ticket: tickets)
                lanes[lane].queue.append((slot, tickets))
            } else if request.isComplete, !request.isCompressed {
                return true
            } else {
                admit(slot)
            }
        }
        return proceed(slot, level, at: now)
    }

    /// The admitted requests, if any of them has found no room. ``proceed(_:_:at:)`` has to follow for each.
    public mutating func takeWaiting() -> [Int] {
        exchange(&lacksCredit, with: false) ? lanes[0].arriving + lanes[1].arriving : []
    }

    /// Admits the oldest queued request that fits. ``proceed(_:_:at:)`` has to follow.
    public mutating func admitNext(_ level: MemoryLevel, at now: Int64) -> Int? {
        for lane in 0..<2 {
            if lanes[lane].work > 0 { lanes[lane].since = now }
            while let first = lanes[lane].queue.first, !isQueued(first) || fits(first.slot, level) {
                lanes[lane].queue.removeFirst()
                guard isQueued(first) else { continue }
                admit(first.slot)
                return first.slot
            }
            if lanes[lane].queue.isEmpty { lanes[lane].queue = [] }
        }
        return nil
    }

    /// Gives an admitted request the credit that it needs next, if there is room.
    /// - Returns: as ``receive(_:in:_:at:)``.
    public mutating func proceed(_ slot: Int, _ level: MemoryLevel, at now: Int64) -> Bool {
        guard case .admitted = streams[slot].place else { return false }
        let (request, credit, lane) = (streams[slot].request, streams[slot].credit, Self.lane(of: size(of: slot)))
        if request.isComplete {
            let hasRoom: Bool = !request.isCompressed || level.hasRoom(forRequest: 0, rest: 0)
            if hasRoom { withdraw(slot) } else { lacksCredit = true }
            return hasRoom
        }
        let wanted: Int = min(request.length, max(ClientLimits.frameBytes, level.growth * request.arrived))
        guard wanted > credit, wanted >= min(request.length, 2 * credit) else { return false }
        let more: Int = wanted - credit
        let isWithinShare: Bool = lanes[lane].credit + lanes[lane].work + more <= level.share(level.held.requests)
        let isOldest: Bool = lanes[lane].work == 0 && lanes[lane].arriving.first == slot
        let rest: Double = wanted == request.length ? 0 : 1 - Double(wanted) / Double(largestMessage)
        if isWithinShare && rest == 0 || (isWithinShare || isOldest) && level.hasRoom(forRequest: more, rest: rest) {
            change(slot) { ($0.credit, $0.since) = (wanted, now) }
            (lanes[lane].credit, lanes[lane].since) = (lanes[lane].credit + more, now)
        } else {
            lacksCredit = true
            if isOldest { lanes[lane].since = now }
        }
        return false
    }

    /// The request leaves its lane.
    public mutating func withdraw(_ slot: Int) {
        guard case .admitted = exchange(&streams[slot].place, with: .none) else { return }
        let lane: Int = Self.lane(of: size(of: slot))
        if let position = lanes[lane].arriving.firstIndex(of: slot) { lanes[lane].arriving.remove(at: position) }
        lanes[lane].announced -= size(of: slot) + ClientLimits.callBytes
        lanes[lane].credit -= streams[slot].credit
        change(slot) { $0.credit = 0 }
    }

    private static func lane(of bytes: Int) -> Int { bytes <= ClientLimits.frameBytes ? 0 : 1 }

    private func size(of slot: Int) -> Int {
        streams[slot].request.isCompressed ? largestMessage : streams[slot].request.length
    }

    private func isQueued(_ entry: (slot: Int, ticket: Int)) -> Bool {
        if case .queued(entry.ticket) = streams[entry.slot].place { true } else { false }
    }

    /// A connection begins only what it can finish within its share. Otherwise the share would fill with beginnings.
    private func fits(_ slot: Int, _ level: MemoryLevel) -> Bool {
        let lane: Int = Self.lane(of: size(of: slot))
        // The share that is left once the begun requests have arrived.
        let share: Int = level.share(level.held.requests + lanes[lane].announced - lanes[lane].credit)
        if streams[slot].request.isCompressed, lanes[0].work > share { return false }
        let begun: Int = lanes[lane].announced + lanes[lane].work
        return begun == 0 || begun + size(of: slot) <= max(share, lane == 0 ? level.shortShare : 0)
    }

    private mutating func admit(_ slot: Int) {
        let lane: Int = Self.lane(of: size(of: slot))
        streams[slot].place = .admitted
        lanes[lane].arriving.append(slot)
        lanes[lane].announced += size(of: slot) + ClientLimits.callBytes
    }

    // MARK: Responses

    /// Keeps room for a stream's next output, in place of what was kept before.
    /// - Returns: false when the output has to wait; nothing has changed then.
    public mutating func reserve(_ bytes: Int, for slot: Int, _ level: MemoryLevel) -> Bool {
        let (former, others): (Int, Holdings) = (streams[slot].reserved, level.held - held)
        hold(0, for: slot)
        let level = MemoryLevel(budget, held: others + held)
        let hasRoom: Bool =
            streams[slot].room + bytes > budget.largestResponse
            ? level.held.oversized < (held.oversized == 0 ? budget.pool : budget.pool / 2 - bytes)
            : fits(response: bytes, level)
        hold(hasRoom ? bytes : min(bytes, former), for: slot)
        if bytes > former, !hasRoom, streams[slot].output == 0 { lacksRoom = true }
        return hasRoom || bytes <= former
    }

    /// The same for bytes that are in memory already.
    public mutating func hold(_ bytes: Int, for slot: Int) { change(slot) { $0.reserved = bytes } }

    /// Counts all of a stream's output as granted, after it has grown by another encoding.
    public mutating func grantOutput(of slot: Int) { change(slot) { $0.granted = $0.output } }

    /// Takes output that cannot wait, and ends the stream's reservation.
    /// - Returns: false when the call is to be refused.
    public mutating func queue(_ bytes: Int, in slot: Int, _ level: MemoryLevel) -> Bool {
        let stream: Stream = streams[slot]
        if stream.reserved == 0, stream.output + bytes <= stream.granted { return true }
        // The long response to a change cannot be made again, so it may exceed its connection's share.
        let hasRoom: Bool =
            bytes > budget.largestResponse
            ? level.held.oversized < budget.bytes
            : stream.room + bytes <= budget.largestResponse
                && (fits(response: bytes, level)
                    || bytes > ClientLimits.frameBytes && level.free(level.held.responses) - bytes >= budget.unshared)
        guard hasRoom || stream.reserved > 0 else { return held.unasked + bytes <= level.unaskedShare }
        change(slot) { ($0.granted, $0.reserved) = (min($0.granted, $0.output) + max($0.reserved, bytes), 0) }
        return true
    }

    /// A shorter response has to leave less free, so it finds room while slow readers of lists fill the pool.
    private func fits(response bytes: Int, _ level: MemoryLevel) -> Bool {
        held.responses + bytes <= level.share(level.held.responses)
            || held.responses == 0 && level.free(level.held.responses) - bytes >= min(2 * bytes, budget.lastReserve)
    }

    // MARK: Stalled streams

    /// The stalled streams that hold bytes of a pool which has run out. O(streams).
    public func stalled(_ level: MemoryLevel, at now: Int64) -> (slots: [Int], bytes: Int) {
        func bytes(_ slot: Int) -> Int { level.scarce(of: holdings(of: streams[slot])) }
        let slots: [Int] = streams.indices.filter { streams[$0].isStalled(at: now) && bytes($0) > 0 }
        return (slots, slots.reduce(0) { $0 + bytes($1) })
    }

    /// The streams that have to end because the connection's own share is used up by streams that stand still, as when
    /// a proxy carries a stuck client, or passes frames on only in their order.
    /// - Parameter isReading: whether the connection as a whole takes output.
    public mutating func takeDeadlocked(isReading: @autoclosure () -> Bool, at now: Int64) -> [Int] {
        var slots: [Int] = []
        if exchange(&lacksRoom, with: false), isReading() {
            let holders: [Int] = streams.indices.filter { streams[$0].room > ClientLimits.frameBytes }
            if holders.allSatisfy({ streams[$0].isStalled(at: now) }) { slots = holders }
        }
        for lane in 0..<2 where lanes[lane].work == 0 && (lacksCredit || !lanes[lane].queue.isEmpty) {
            let arriving: [Int] = lanes[lane].arriving
            // The requests without credit go first: the others may stand behind their frames.
            if now - lanes[lane].since >= ClientLimits.patience {
                slots += (lanes[lane].queue.filter(isQueued).map(\.slot) + arriving).filter(waitsForCredit)
            }
            if arriving.allSatisfy({ streams[$0].isStalled(at: now - 2 * ClientLimits.patience) }) {
                slots += arriving.filter { !waitsForCredit($0) }
            }
        }
        return slots
    }
}
