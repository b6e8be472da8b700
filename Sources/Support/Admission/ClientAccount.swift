/// The memory that one connection holds, and which of its streams may take more: a pure state machine. Streams are
/// numbered by their slots, and times are in nanoseconds. See docs/internals/network.md, "Admission".
///
/// Invariants:
/// 1. `held` has only bytes that are allocated or reserved. An announced length limits its own connection alone.
/// 2. Within its share a connection does not wait.
/// 3. Above its share it goes on with one short request, one long request and one response at a time.
/// 4. Both hold until a pool runs out. Stalled streams of the largest holders are ended then.
/// 5. A request is in its lane's `queue` until the service gets it. Then it counts as work if the service says so.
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
        /// Tells the request's entry in its lane from those of the slot's former streams; 0 outside the lane.
        var ticket: Int = 0
        var request: Request = Request()
        /// The size that the request's buffer may have.
        var credit: Int = 0
        /// When the request began or last got credit, and what the connection had `received` by then.
        var credited: (time: Int64, received: Int) = (0, 0)
        /// Bytes in memory, in each direction.
        var input: Int = 0, output: Int = 0
        /// The room for the output, and that for the next output.
        var granted: Int = 0, reserved: Int = 0
        /// When the client last made progress, and the bytes that have moved since.
        var since: Int64 = 0, moved: Int = 0

        var waitsForCredit: Bool { request.arrived >= credit && request.arrived < request.length }
        var awaitsInput: Bool { input + credit > 0 && !waitsForCredit && !request.isComplete }
        var responseBytes: Int { min(granted, output) + reserved }
        var unasked: Int { max(0, input - credit) + max(0, output - granted) }

        func isStalled(at now: Int64) -> Bool { (output > 0 || awaitsInput) && now - since >= ClientLimits.patience }
    }

    /// Short and long requests have one each, so that a connection's flood of one kind lets its other calls pass.
    private struct Lane {
        /// Oldest first. It may still name requests that have ended.
        var queue: [(slot: Int, ticket: Int)] = []
        var work: Int = 0
        /// A request has found no room.
        var isWaiting: Bool = false
        /// When a byte last arrived.
        var since: Int64 = 0
    }

    public private(set) var held: Holdings = Holdings()
    /// Set once the connection ``isJammed(at:)``: all requests get their windows, and what lacks credit is unasked.
    public var opensAllWindows: Bool = false
    private let budget: ClientLimits.Budget
    private let largestMessage: Int
    private var streams: [Stream] = []
    private var lanes: InlineArray<2, Lane> = InlineArray(repeating: Lane())
    private var tickets: Int = 0
    private var received: Int = 0
    /// The response of a stream that holds none has found no room.
    private var lacksResponseCapacity: Bool = false

    public init(_ budget: ClientLimits.Budget, largestMessage: Int) {
        self.budget = budget
        self.largestMessage = largestMessage
    }

    // MARK: Accounting

    public mutating func open(_ slot: Int) { if slot == streams.count { streams.append(Stream()) } }

    public mutating func close(_ slot: Int) { change(slot) { $0 = Stream() } }

    /// Records what a stream has in memory, and how many bytes its client has just sent or read.
    public mutating func update(_ slot: Int, input: Int, output: Int, moved: Int = 0, at now: Int64) {
        change(slot) {
            $0.moved += moved
            if $0.moved >= ClientLimits.frameBytes || $0.input + $0.output == 0 {
                $0.since = now
                $0.moved = 0
            }
            if output < $0.output { $0.granted = min($0.granted, output) }
            $0.input = input
            $0.output = output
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
        held.unasked > level.unaskedShare && streams[slot].input > buffer(of: slot)
    }

    @inline(__always)
    private func holdings(of stream: Stream) -> Holdings {
        let oversized: Int = stream.responseBytes > budget.largestResponse ? stream.responseBytes : 0
        return Holdings(
            requests: stream.credit, responses: stream.responseBytes - oversized, unasked: stream.unasked,
            oversized: oversized)
    }

    private mutating func change(_ slot: Int, _ body: (inout Stream) -> Void) {
        var stream: Stream = streams[slot]
        let others: Holdings = held - holdings(of: stream)
        body(&stream)
        streams[slot] = stream
        held = others + holdings(of: stream)
    }

    // MARK: Requests

    /// The size that a request's buffer may have: its credit, and room for gRPC's prefix.
    public func buffer(of slot: Int) -> Int {
        streams[slot].credit > 0 ? streams[slot].credit + ClientLimits.narrowWindow : 0
    }

    /// How many bytes the client may send on a stream, whatever its initial window is.
    public func window(of slot: Int) -> Int {
        let isOpen: Bool = opensAllWindows && streams[slot].ticket != 0
        return isOpen ? streams[slot].request.length + ClientLimits.narrowWindow : buffer(of: slot)
    }

    /// Whether ``admit(_:at:into:)`` has to be asked again, even if nothing arrives.
    public var isWaiting: Bool { lanes[0].isWaiting || lanes[1].isWaiting }

    /// Whether new streams are to get narrow windows, because the first windows of waiting requests add up.
    public func needsNarrowWindows(hasThem: Bool) -> Bool {
        isWaiting && (hasThem || held.unasked > 2 * budget.streamWindow)
    }

    /// More of a request has arrived.
    public mutating func receive(_ request: Request, in slot: Int, at now: Int64) {
        let lane: Int = Self.lane(of: size(of: request))
        received += request.arrived - streams[slot].request.arrived
        streams[slot].request = request
        lanes[lane].since = now
        guard streams[slot].ticket == 0 else { return }
        if lanes[lane].queue.count > 2 * streams.count { lanes[lane].queue = lanes[lane].queue.filter(isQueued) }
        tickets += 1
        streams[slot].ticket = tickets
        streams[slot].credited = (now, received)
        lanes[lane].queue.append((slot, tickets))
    }

    /// Lets the requests go on, oldest first, that the connection can finish within its share. Otherwise the share
    /// would fill with beginnings. O(those requests).
    /// - Parameter slots: gets the complete requests that go to the service, and the others whose windows have grown.
    public mutating func admit(_ level: MemoryLevel, at now: Int64, into slots: inout [Int]) {
        var level: MemoryLevel = level
        for lane in 0..<2 where lanes[lane].isWaiting || !lanes[lane].queue.isEmpty {
            // What the older requests hold once they have arrived, and the part of it that `level` lacks.
            var begun: Int = lanes[lane].work
            var promised = 0
            var seen = 0
            var lacksCredit = false
            while let place = lanes[lane].queue[seen...].firstIndex(where: isQueued) {
                let slot: Int = lanes[lane].queue[place].slot
                let request: Request = streams[slot].request
                let credit: Int = streams[slot].credit
                let share: Int = max(level.share(level.held.requests + promised), lane == 0 ? level.shortShare : 0)
                let isWithinShare: Bool = begun + size(of: request) <= share
                let mayGoOn: Bool = (isWithinShare || begun == 0) && !(request.isCompressed && lanes[0].work > share)
                guard mayGoOn || credit > 0 else { break }
                let wanted: Int = level.credit(for: request, after: credit)
                let rest: Double = wanted == request.length ? 0 : 1 - Double(wanted) / Double(largestMessage)
                let hasCapacity: Bool =
                    isWithinShare && rest == 0 || level.hasCapacity(forRequest: wanted - credit, rest: rest)
                if request.isComplete, !request.isCompressed || mayGoOn && hasCapacity {
                    withdraw(slot)
                    slots.append(slot)
                } else if wanted > credit, mayGoOn, hasCapacity {
                    change(slot) { [received] in
                        $0.credit = wanted
                        $0.credited = (now, received)
                        $0.since = now
                    }
                    level.held.requests += wanted - credit
                    slots.append(slot)
                } else if request.isComplete || wanted > credit {
                    lacksCredit = true
                }
                begun += size(of: request) + ClientLimits.callBytes
                promised += size(of: request) + ClientLimits.callBytes - max(credit, streams[slot].credit)
                seen = place + 1
            }
            let next: Int? = lanes[lane].queue[seen...].firstIndex(where: isQueued)
            let arriving = lanes[lane].queue[..<seen].filter(isQueued)
            lanes[lane].queue.replaceSubrange(..<(next ?? lanes[lane].queue.count), with: arriving)
            lanes[lane].isWaiting = lacksCredit || next != nil
        }
    }

    /// The request leaves its lane.
    public mutating func withdraw(_ slot: Int) {
        change(slot) {
            $0.ticket = 0
            $0.credit = 0
        }
    }

    private static func lane(of bytes: Int) -> Int { bytes <= ClientLimits.frameBytes ? 0 : 1 }
    private func size(of request: Request) -> Int { request.isCompressed ? largestMessage : request.length }
    private func isQueued(_ entry: (slot: Int, ticket: Int)) -> Bool { streams[entry.slot].ticket == entry.ticket }

    // MARK: Responses

    /// Keeps room for a stream's next output, in place of what was kept before.
    /// - Returns: false when the output has to wait; nothing has changed then.
    public mutating func reserve(_ bytes: Int, for slot: Int, _ level: MemoryLevel) -> Bool {
        let former: Int = streams[slot].reserved
        let others: Holdings = level.held - held
        hold(0, for: slot)
        let level = MemoryLevel(budget, held: others + held)
        let hasCapacity: Bool =
            streams[slot].responseBytes + bytes > budget.largestResponse
            ? level.held.oversized < (held.oversized == 0 ? budget.pool : budget.pool / 2 - bytes)
            : fits(response: bytes, level)
        hold(hasCapacity ? bytes : min(bytes, former), for: slot)
        if bytes > former, !hasCapacity, streams[slot].output == 0 { lacksResponseCapacity = true }
        return hasCapacity || bytes <= former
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
        let hasCapacity: Bool =
            bytes > budget.largestResponse
            ? level.held.oversized < budget.bytes
            : stream.responseBytes + bytes <= budget.largestResponse
                && (fits(response: bytes, level)
                    || bytes > ClientLimits.frameBytes && level.free(level.held.responses) - bytes >= budget.unshared)
        guard hasCapacity || stream.reserved > 0 else { return held.unasked + bytes <= level.unaskedShare }
        change(slot) {
            $0.granted = min($0.granted, $0.output) + max($0.reserved, bytes)
            $0.reserved = 0
        }
        return true
    }

    /// A shorter response has to leave less free, so it finds room while slow readers of lists fill the pool.
    private func fits(response bytes: Int, _ level: MemoryLevel) -> Bool {
        held.responses + bytes <= level.share(level.held.responses)
            || held.responses == 0 && level.free(level.held.responses) - bytes >= min(2 * bytes, budget.lastReserve)
    }

    // MARK: Stalled streams

    /// The socket has taken output at `time`. Streams that wait behind that output have not stalled, however slow the
    /// link is. O(streams).
    public mutating func noteOutputMoved(at time: Int64) {
        for slot in streams.indices where streams[slot].output > 0 {
            streams[slot].since = max(streams[slot].since, time)
        }
    }

    /// When a stream's client last made progress.
    public func lastProgress(of slot: Int) -> Int64 { streams[slot].since }

    /// The stalled streams that hold bytes of a pool which has run out. O(streams).
    public func stalled(_ level: MemoryLevel, at now: Int64) -> (slots: [Int], bytes: Int) {
        func bytes(_ slot: Int) -> Int { level.scarce(of: holdings(of: streams[slot])) }
        let slots: [Int] = streams.indices.filter { isEvictable(streams[$0], at: now) && bytes($0) > 0 }
        return (slots, slots.reduce(0) { $0 + bytes($1) })
    }

    /// Where memory has run out, a request on a connection that only trickles has to get to its next credit. That may
    /// take longer than etcd gives a change, since the server may in turn wait for its disk.
    private func isEvictable(_ stream: Stream, at now: Int64) -> Bool {
        let time: Int64 = now - stream.credited.time
        let bytes: Int = received - stream.credited.received
        let trickles: Bool = time >= 2 * ClientLimits.patience && bytes < time / ClientLimits.slowestByte
        return stream.isStalled(at: now) || stream.ticket != 0 && !stream.request.isComplete && trickles
    }

    /// Whether requests with credit stand still behind those without, as when a proxy passes frames on in their order.
    public func isJammed(at now: Int64) -> Bool {
        let quiet: [Int] = [0, 1].filter { now - lanes[$0].since >= ClientLimits.patience }
        return !opensAllWindows && quiet.contains { !blockers(in: lanes[$0], at: now).isEmpty }
    }

    /// The stalled streams that use up the connection's own share, as when a proxy carries a stuck client. They have to
    /// end; requests only after open windows have had time to help.
    /// - Parameter isReading: whether the connection as a whole takes output.
    public mutating func takeBlockers(isReading: @autoclosure () -> Bool, at now: Int64) -> [Int] {
        let requests: [Int] = (0..<2).flatMap { blockers(in: lanes[$0], at: now - 2 * ClientLimits.patience) }
        guard exchange(&lacksResponseCapacity, with: false), isReading() else { return requests }
        let holders: [Int] = streams.indices.filter { streams[$0].responseBytes > ClientLimits.frameBytes }
        return holders.allSatisfy { streams[$0].isStalled(at: now) } ? requests + holders : requests
    }

    private func blockers(in lane: Lane, at now: Int64) -> [Int] {
        guard lane.isWaiting, lane.work == 0 else { return [] }
        let senders: [Int] = lane.queue.filter { isQueued($0) && streams[$0.slot].awaitsInput }.map(\.slot)
        return senders.allSatisfy { streams[$0].isStalled(at: now) } ? senders : []
    }
}
