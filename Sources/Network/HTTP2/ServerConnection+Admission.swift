package import MartletAdmission
internal import MartletConnections
public import NIOCore

// This extension enforces the memory limits that the connection's `ClientAccount` computes. It slows a client down
// through the flow-control window of each stream. The window of the whole connection stays open, because all requests
// of the client share it, including lease renewals.
extension ServerConnection {
    /// Counts a call as in progress until ``endWork(requestBytes:)``. A client's new calls wait while it has too many
    /// in progress. So a service must not count a call that may wait for a later call, as `Lock` does.
    public func beginWork(requestBytes: Int) { account.count(work: requestBytes, times: 1) }

    public func endWork(requestBytes: Int) { account.count(work: requestBytes, times: -1) }

    /// Reserves memory for the call's next messages, replacing any earlier reservation. A service calls this before it
    /// produces output that can wait. Queuing a message ends the reservation.
    /// - Returns: false if the memory is not available now. Nothing has changed then.
    public func reserve(_ bytes: Int, for stream: StreamID) -> Bool {
        streamingSlot(stream).map { account.reserve(bytes, for: $0, level) } ?? true
    }

    /// Reserves memory unconditionally, for output that the service already holds. See ``reserve(_:for:)``.
    public func hold(_ bytes: Int, for stream: StreamID) {
        if let slot = streamingSlot(stream) { account.hold(bytes, for: slot) }
    }

    /// The bytes of this connection's responses that are in memory or have memory reserved.
    public var heldResponses: Int { account.held.responses }

    /// Returns when the client last read a frame of the stream's pending response, or nil if the call has ended.
    public func lastProgress(of stream: StreamID) -> NIODeadline? {
        streamingSlot(stream).map { .uptimeNanoseconds(UInt64(account.lastProgress(of: $0))) }
    }

    /// Records the party whose keys a call of this connection has been allowed to use. All connections that serve
    /// several tenants, as a proxy's do, form one further party.
    package func serve(_ served: Party, at now: NIODeadline) {
        if served != .outside, served != party { party = party == .outside ? served : Self.sharedParty }
        loop.turns.note(party, at: now)
    }

    /// No tenant can have this name.
    private static let sharedParty: Party = "*"

    /// Whether there is memory for input that waits for its turn. If not, it is handled at once, under the usual
    /// limits.
    var mayDeferInput: Bool { level.held.uncredited < level.budget.bytes / 4 }

    var level: MemoryLevel { loop.memory.level }
    var time: Int64 { Int64(now.uptimeNanoseconds) }

    /// Reports a stream's buffered bytes to the connection's memory accounting. Call this whenever that amount changes.
    func count(_ slot: Int, moved: Int = 0) {
        account.update(slot, input: streams[slot].input, output: streams[slot].output, moved: moved, at: time)
    }

    /// Accounts for a message that is about to be queued. Returns false if there is no memory for it.
    func queue(_ message: ArraySlice<UInt8>, in slot: Int, hasPrefix: Bool = true) -> Bool {
        readClock()
        let bytes: Int = message.count + (hasPrefix ? MessageReader.prefixBytes : 0)
        if message.count <= UInt32.max, account.queue(bytes, in: slot, level) { return true }
        loop.service.refused(.responseMemory)
        return false
    }

    /// Lets the waiting requests proceed, as far as there is memory for them. A complete request goes to the service,
    /// and an incomplete one gets a larger flow-control window.
    /// - Returns: whether any request was admitted.
    @discardableResult func admitRequests() -> Bool {
        readClock()
        admitted.removeAll(keepingCapacity: true)
        account.admit(level, at: time, into: &admitted)
        for slot in admitted where !streams[slot].requestEnded { openWindow(slot) }
        for slot in admitted where streams[slot].requestEnded {
            switch streams[slot].endRequest(limit: configuration.maxMessageBytes) {
            case .success(let call): calls.append(call)
            case .failure(let status): respond(to: slot, with: status)
            }
            count(slot)
        }
        // Responses that the service gives during `receive` need no flush, because this method's caller writes them.
        isReading = true
        if !calls.isEmpty { loop.service.receive(&calls, on: self) }
        isReading = false
        calls.removeAll(keepingCapacity: true)
        return !admitted.isEmpty
    }

    /// Schedules a retry for the requests that wait for memory. If the connection has received too many bytes for which
    /// no memory was granted, its newest requests are refused.
    func holdBackRequests() {
        // Try the waiting requests again. The calls that have just started may need less memory than was set aside for
        // them, as `Lock` calls and compressed requests do.
        while account.isWaiting, admitRequests() {}
        guard context != nil else { return }
        while let slot = slotsOverLimit.popLast() {
            guard streams[slot].isReceivingMessage, account.isExcessive(slot, level) else { continue }
            respond(to: slot, with: refusalOfRequest())
        }
        adjustWindows()
        guard account.isWaiting else { return }
        loop.waiters.wait(id) { [self] in
            guard admitRequests() || !account.isWaiting else { return false }
            endOfRead()
            return true
        }
    }

    private var initialWindow: Int { hasNarrowWindows ? ClientLimits.narrowWindow : Int(configuration.streamWindow) }

    /// Widens a stream's flow-control window. A unary call gets as much as the memory granted to its request. A
    /// streaming call gets the configured size, even while the connection's initial window is lowered.
    func openWindow(_ slot: Int) {
        let wanted: Int = streams[slot].isExchange ? Int(configuration.streamWindow) : account.window(of: slot)
        let more: Int =
            min(wanted, Int(Int32.max - configuration.streamWindow)) - initialWindow - streams[slot].addedWindow
        guard more > 0 else { return }
        streams[slot].addedWindow += more
        session.widenWindow(of: streams[slot].id, by: Int32(more))
    }

    private func adjustWindows() {
        guard account.needsNarrowWindows(hasThem: hasNarrowWindows) != hasNarrowWindows else { return }
        hasNarrowWindows.toggle()
        do { try session.submitSettings([(Setting.initialWindowSize, UInt32(initialWindow))]) } catch { return close() }
        if hasNarrowWindows { for slot in streams.indices { openWindow(slot) } }
    }

    // MARK: Stalled streams

    /// Handles the streams that make no progress. Those that block other streams of this connection are ended. Those
    /// that hold memory which is running out are returned as candidates for eviction.
    func findStalled(_ level: MemoryLevel) -> MemoryShare.Stalled? {
        guard account.held != MemoryUsage() || blocked != nil else { return nil }
        readClock()
        measureChannel()
        if let blocked { account.noteOutputMoved(at: Int64(blocked.since.uptimeNanoseconds)) }
        let blockers: [Int] = account.takeBlockers(isReading: session.hasSendWindow, at: time)
        if blockers.isEmpty, !account.isJammed(at: time) {
            hasAnsweredProbe = nil
        } else if hasAnsweredProbe == true {
            hasAnsweredProbe = nil
            if account.isJammed(at: time) { account.opensAllWindows = true }
            for slot in streams.indices { openWindow(slot) }
            evict(blockers)
        } else if exchange(&hasAnsweredProbe, with: false) == nil {
            session.submitPing(Self.probePing)
            write()
        }
        guard level.scarce(of: level.held) > 0 else { return nil }
        let (slots, bytes) = account.stalled(level, at: time)
        guard let blocked, now - blocked.since >= .nanoseconds(ClientLimits.stallTimeout) else {
            return (bytes, { self.evict(slots) })
        }
        // Free the memory by closing the connection, because no error would reach a client whose socket accepts no
        // data.
        return (bytes + level.scarce(of: MemoryUsage(responses: blocked.bytes)), { self.close() })
    }

    private func evict(_ slots: [Int]) {
        guard context != nil else { return }
        for slot in slots where streams[slot].isOpen {
            let stream: StreamID = streams[slot].id
            if streams[slot].isReceivingMessage {
                respond(to: slot, with: refusalOfRequest())
                continue
            }
            loop.service.refused(streams[slot].output > 0 ? .responseMemory : .requestMemory)
            if streams[slot].awaitsResponse { cancellations.append(stream) }
            if !streams[slot].isGRPC {
                session.submitReset(stream, error: ErrorCode.enhanceYourCalm)
            } else if streams[slot].isHandedOver {
                respond(to: slot, with: .stalled)
            } else {
                // Trailers are not subject to flow control, so they overtake the unsent body.
                session.submitTrailers(stream, .stalled)
                refusedEarly.append(stream)
            }
            streams[slot].finish()
            account.close(slot)
        }
        write()
    }
}
