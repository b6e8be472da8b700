internal import MartletAdmission
internal import MartletConnections
public import NIOCore

// Carries out what the connection's `ClientAccount` decides. The brake is the window of each stream. The connection's
// own window stays open: a client spreads that credit over all its requests, and renewals of leases need it, too.
extension ServerConnection {
    /// Counts a call that the service works on, until ``endWork(requestBytes:)``. The client's further calls wait while
    /// too many are counted. So a service must not count a call that can wait for a later one, such as a lock.
    public func beginWork(requestBytes: Int) { account.count(work: requestBytes, times: 1) }

    public func endWork(requestBytes: Int) { account.count(work: requestBytes, times: -1) }

    /// Keeps room for the call's next messages, in place of what was kept before. A service asks before it produces
    /// output that can wait. Queuing a message ends the reservation.
    /// - Returns: false when there is no room now; nothing has changed then.
    public func reserve(_ bytes: Int, for stream: StreamID) -> Bool {
        streamingSlot(stream).map { account.reserve(bytes, for: $0, level) } ?? true
    }

    /// Like ``reserve(_:for:)``, for bytes that the service has in memory already.
    public func hold(_ bytes: Int, for stream: StreamID) {
        if let slot = streamingSlot(stream) { account.hold(bytes, for: slot) }
    }

    /// The bytes of its responses that are in memory, or have room there.
    public var heldResponses: Int { account.held.responses }

    /// When the client last took a frame of a response that waits for it; nil if the call has ended.
    public func lastProgress(of stream: StreamID) -> NIODeadline? {
        streamingSlot(stream).map { .uptimeNanoseconds(UInt64(account.lastProgress(of: $0))) }
    }

    var level: MemoryLevel { loop.memory.level }
    var time: Int64 { Int64(now.uptimeNanoseconds) }

    /// Follows each change of what a stream has in memory.
    func count(_ slot: Int, moved: Int = 0) {
        account.update(slot, input: streams[slot].input, output: streams[slot].output, moved: moved, at: time)
    }

    /// Whether there is room for a message that is about to be queued.
    func queue(_ message: ArraySlice<UInt8>, in slot: Int, hasPrefix: Bool = true) -> Bool {
        readClock()
        let bytes: Int = message.count + (hasPrefix ? MessageReader.prefixBytes : 0)
        if message.count <= UInt32.max, account.queue(bytes, in: slot, level) { return true }
        loop.service.refused(.responseMemory)
        return false
    }

    /// Passes the complete requests that there is room for to the service, and opens the windows of the others.
    /// - Returns: whether any request went on.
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
        // The caller writes responses that are given during the hand-over, so they need no flush.
        isReading = true
        if !calls.isEmpty { loop.service.receive(&calls, on: self) }
        isReading = false
        calls.removeAll(keepingCapacity: true)
        return !admitted.isEmpty
    }

    /// Lets the requests that were not admitted wait. The newest are refused while they hold too much.
    func holdBackRequests() {
        // The admitted calls may hold less than was kept for them: a lock, or one that was compressed.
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

    /// Gives a unary call the window for its credit, and a streaming call what narrow windows take from it.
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

    /// Ends the streams that block their own connection, and offers those that hold scarce memory.
    func findStalled(_ level: MemoryLevel) -> MemoryShare.Stalled? {
        guard account.held != Holdings() || blocked != nil else { return nil }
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
        guard let blocked, now - blocked.since >= .nanoseconds(ClientLimits.patience) else {
            return (bytes, { self.evict(slots) })
        }
        // No error would reach a client whose socket takes nothing.
        return (bytes + level.scarce(of: Holdings(responses: blocked.bytes)), { self.close() })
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
                // Trailers need no window, so they pass the unsent body.
                session.submitTrailers(stream, .stalled)
                refusedEarly.append(stream)
            }
            streams[slot].finish()
            account.close(slot)
        }
        write()
    }
}
