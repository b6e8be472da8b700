/// Tracks the memory that one client connection holds, and decides which of its streams may take more. The connection
/// reports its input and output, calls ``admit(_:at:into:)`` to learn which requests may proceed, and reserves memory
/// for its responses.
///
/// This is a pure state machine. Streams are identified by their slot numbers, and times are in nanoseconds. A
/// request's *credit* is the size to which its buffer may grow. Client memory is divided into *pools*, such as those
/// for requests and for responses. A connection's *share* is the part of a pool that ``MemoryLevel`` allows it. See
/// docs/internals/network.md, "Admission".
///
/// Invariants:
/// 1. `held` counts only bytes that are allocated or reserved. A length that a client has merely announced limits only
///    that client's connection.
/// 2. A connection that is within its share does not wait.
/// 3. A connection that is above its share continues with one short request, one long request and one response at a
///    time.
/// 4. Invariants 2 and 3 hold until a pool runs out. Then the stalled streams of the connections that hold the most
///    memory are ended.
/// 5. A request stays queued until it is passed to the gRPC service. From then on its memory is counted only if the
///    service calls ``count(work:times:)``.
public struct ClientAccount: Sendable {
    /// A unary request whose length is known.
    public struct Request: Sendable {
        public var length: Int = 0
        public var arrived: Int = 0
        public var isComplete: Bool = false
        /// Whether the request is compressed, in which case it may expand to any length.
        public var isCompressed: Bool = false

        public init() {}
    }

    struct Stream {
        /// A serial number for this request's entry in the admission queue; 0 while it is not queued. Streams reuse
        /// slots, so the slot alone would also match the entries of earlier streams.
        var ticket: Int = 0
        var request: Request = Request()
        /// The size that the request's buffer may have.
        var credit: Int = 0
        /// When the request began or its buffer was last allowed to grow, and how many request bytes the connection had
        /// received by then.
        var credited: (time: Int64, received: Int) = (0, 0)
        /// The bytes of input and of output that the stream has in memory.
        var input: Int = 0, output: Int = 0
        /// The bytes of response memory granted to the stream's current output, and reserved for its next output.
        var granted: Int = 0, reserved: Int = 0
        /// The time at which the client last made progress, and the bytes that it has sent or read since then.
        var since: Int64 = 0, moved: Int = 0

        var waitsForCredit: Bool { request.arrived >= credit && request.arrived < request.length }
        var awaitsInput: Bool { input + credit > 0 && !waitsForCredit && !request.isComplete }
        var responseBytes: Int { min(granted, output) + reserved }
        /// The bytes of input and output that the stream holds beyond the memory granted to it.
        var uncredited: Int { max(0, input - credit) + max(0, output - granted) }

        func isStalled(at now: Int64) -> Bool {
            (output > 0 || awaitsInput) && now - since >= ClientLimits.stallTimeout
        }
    }

    /// A queue of requests that wait for memory. Short and long requests have separate queues, so that a flood of one
    /// kind does not block the connection's calls of the other kind.
    private struct Lane {
        /// The queued requests, oldest first. The queue may still have entries of requests that have ended.
        var queue: [(slot: Int, ticket: Int)] = []
        var work: Int = 0
        /// Whether a request in this queue is waiting for memory.
        var isWaiting: Bool = false
        /// When bytes last arrived for any request in this queue.
        var since: Int64 = 0
    }

    public private(set) var held: MemoryUsage = MemoryUsage()
    /// Whether every request gets a flow-control window for its whole length, even without memory granted for it. The
    /// connection sets this to break the deadlock that ``isJammed(at:)`` detects. Input beyond the granted memory then
    /// counts as ``MemoryUsage/uncredited``.
    public var opensAllWindows: Bool = false
    private let budget: ClientLimits.Budget
    private let largestMessage: Int
    private var streams: [Stream] = []
    private var lanes: InlineArray<2, Lane> = InlineArray(repeating: Lane())
    private var tickets: Int = 0
    private var received: Int = 0
    /// Whether a stream with no output in memory has been denied memory for its next response.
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

    /// Counts memory that is not part of a message, such as headers. Pass a negative number to release that memory.
    public mutating func count(uncredited bytes: Int) { held.uncredited += bytes }

    /// Counts the memory of a call that the gRPC service is processing. Pass 1 for `times` when the call begins, and -1
    /// when it ends.
    public mutating func count(work requestBytes: Int, times: Int) {
        let bytes: Int = times * (requestBytes + ClientLimits.callBytes)
        lanes[Self.lane(of: requestBytes)].work += bytes
        held.requests += bytes
    }

    /// Returns whether a stream must be refused because its connection holds too much input for which no memory was
    /// granted.
    public func isExcessive(_ slot: Int, _ level: MemoryLevel) -> Bool {
        held.uncredited > level.uncreditedShare && streams[slot].input > buffer(of: slot)
    }

    @inline(__always)
    private func usage(of stream: Stream) -> MemoryUsage {
        let oversized: Int = stream.responseBytes > budget.largestResponse ? stream.responseBytes : 0
        return MemoryUsage(
            requests: stream.credit, responses: stream.responseBytes - oversized, uncredited: stream.uncredited,
            oversized: oversized)
    }

    private mutating func change(_ slot: Int, _ body: (inout Stream) -> Void) {
        var stream: Stream = streams[slot]
        let others: MemoryUsage = held - usage(of: stream)
        body(&stream)
        streams[slot] = stream
        held = others + usage(of: stream)
    }

    // MARK: Requests

    /// Returns the size that a request's buffer may have: the bytes granted to it, plus space for gRPC's message
    /// prefix.
    public func buffer(of slot: Int) -> Int {
        streams[slot].credit > 0 ? streams[slot].credit + ClientLimits.narrowWindow : 0
    }

    /// How many bytes the client may send on a stream, whatever its initial window is.
    public func window(of slot: Int) -> Int {
        let isOpen: Bool = opensAllWindows && streams[slot].ticket != 0
        return isOpen ? streams[slot].request.length + ClientLimits.narrowWindow : buffer(of: slot)
    }

    /// Whether a request is waiting for memory. If so, call ``admit(_:at:into:)`` again even if no input arrives.
    public var isWaiting: Bool { lanes[0].isWaiting || lanes[1].isWaiting }

    /// Returns whether new streams should get small flow-control windows. Otherwise each request that waits for memory
    /// could fill a full-size initial window, and those bytes add up.
    public func needsNarrowWindows(hasThem: Bool) -> Bool {
        isWaiting && (hasThem || held.uncredited > 2 * budget.streamWindow)
    }

    /// Records that more bytes of a request have arrived, and queues the request if it is new.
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

    /// Admits queued requests, oldest first, as long as they fit completely into the connection's share of memory.
    /// Admitting more would fill that share with partial requests. O(admitted requests).
    /// - Parameter slots: receives the streams that may proceed. Each has either a complete request to process, or an
    ///   incomplete request whose flow-control window has grown.
    public mutating func admit(_ level: MemoryLevel, at now: Int64, into slots: inout [Int]) {
        var level: MemoryLevel = level
        for lane in 0..<2 where lanes[lane].isWaiting || !lanes[lane].queue.isEmpty {
            // `begun` is the memory that the requests earlier in the queue will hold once they have fully arrived.
            // `promised` is the part of that memory which `level` does not count yet.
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

    /// Removes a request from the admission queue, and releases the memory granted to its buffer.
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

    /// Reserves memory for a stream's next output, replacing the stream's previous reservation.
    /// - Returns: false when the output has to wait; nothing has changed then.
    public mutating func reserve(_ bytes: Int, for slot: Int, _ level: MemoryLevel) -> Bool {
        let former: Int = streams[slot].reserved
        let others: MemoryUsage = level.held - held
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

    /// Reserves `bytes` for a stream's output without checking the limits, because they are already in memory.
    public mutating func hold(_ bytes: Int, for slot: Int) { change(slot) { $0.reserved = bytes } }

    /// Grants memory for all of a stream's current output, without checking the limits. Call this after re-encoding has
    /// made the output larger.
    public mutating func grantOutput(of slot: Int) { change(slot) { $0.granted = $0.output } }

    /// Accounts for output that has already been produced, and so cannot wait for memory. It takes the place of any
    /// memory reserved for the stream.
    /// - Returns: false if the call must be refused.
    public mutating func queue(_ bytes: Int, in slot: Int, _ level: MemoryLevel) -> Bool {
        let stream: Stream = streams[slot]
        if stream.reserved == 0, stream.output + bytes <= stream.granted { return true }
        // A long response to a write cannot be produced again later, so it may exceed the connection's share of memory.
        let hasCapacity: Bool =
            bytes > budget.largestResponse
            ? level.held.oversized < budget.bytes
            : stream.responseBytes + bytes <= budget.largestResponse
                && (fits(response: bytes, level)
                    || bytes > ClientLimits.frameBytes && level.free(level.held.responses) - bytes >= budget.unshared)
        guard hasCapacity || stream.reserved > 0 else { return held.uncredited + bytes <= level.uncreditedShare }
        change(slot) {
            $0.granted = min($0.granted, $0.output) + max($0.reserved, bytes)
            $0.reserved = 0
        }
        return true
    }

    /// Returns whether there is enough memory for a response. The shorter the response, the less memory it must leave
    /// free. So short responses still fit while slow readers of large ranges fill the response memory.
    private func fits(response bytes: Int, _ level: MemoryLevel) -> Bool {
        held.responses + bytes <= level.share(level.held.responses)
            || held.responses == 0 && level.free(level.held.responses) - bytes >= min(2 * bytes, budget.lastReserve)
    }

    // MARK: Stalled streams

    /// Records that the socket accepted output at `time`. Streams that wait behind that output do not count as stalled,
    /// however slow the link is. O(streams).
    public mutating func noteOutputMoved(at time: Int64) {
        for slot in streams.indices where streams[slot].output > 0 {
            streams[slot].since = max(streams[slot].since, time)
        }
    }

    /// When a stream's client last made progress.
    public func lastProgress(of slot: Int) -> Int64 { streams[slot].since }

    /// Returns the streams that have stopped making progress and hold a kind of memory that has run out. Also returns
    /// how many bytes of that memory they hold. O(streams).
    public func stalled(_ level: MemoryLevel, at now: Int64) -> (slots: [Int], bytes: Int) {
        func bytes(_ slot: Int) -> Int { level.scarce(of: usage(of: streams[slot])) }
        let slots: [Int] = streams.indices.filter { isEvictable(streams[$0], at: now) && bytes($0) > 0 }
        return (slots, slots.reduce(0) { $0 + bytes($1) })
    }

    /// Returns whether a stream may be ended when memory has run out. That is so if the stream is stalled, or if its
    /// request arrives so slowly that its buffer has not grown for two stall timeouts. This is longer than etcd's
    /// timeout for a write, because the server may itself be waiting for its disk.
    private func isEvictable(_ stream: Stream, at now: Int64) -> Bool {
        let time: Int64 = now - stream.credited.time
        let bytes: Int = received - stream.credited.received
        let trickles: Bool = time >= 2 * ClientLimits.stallTimeout && bytes < time / ClientLimits.slowestByte
        return stream.isStalled(at: now) || stream.ticket != 0 && !stream.request.isComplete && trickles
    }

    /// Returns whether requests that were granted memory are stuck behind requests that still wait for memory. This
    /// deadlock happens when a proxy forwards frames strictly in order.
    public func isJammed(at now: Int64) -> Bool {
        let quiet: [Int] = [0, 1].filter { now - lanes[$0].since >= ClientLimits.stallTimeout }
        return !opensAllWindows && quiet.contains { !blockers(in: lanes[$0], at: now).isEmpty }
    }

    /// Returns the stalled streams that use up this connection's share of memory, as when one client behind a proxy is
    /// stuck. The caller must end these streams. A stalled request is returned only after the larger flow-control
    /// windows of ``opensAllWindows`` have had time to unblock it.
    /// - Parameter isReading: whether the client still reads output from the connection as a whole.
    public mutating func takeBlockers(isReading: @autoclosure () -> Bool, at now: Int64) -> [Int] {
        let requests: [Int] = (0..<2).flatMap { blockers(in: lanes[$0], at: now - 2 * ClientLimits.stallTimeout) }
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
