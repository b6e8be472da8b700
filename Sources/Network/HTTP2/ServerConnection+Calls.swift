internal import Base
internal import MartletAdmission
internal import MartletConnections
internal import NIOCore

// This extension handles nghttp2's events for a request, from its first header until it can go to the service. The
// methods run inside nghttp2's callbacks, so they only queue work.
extension ServerConnection {
    func didBeginRequest(_ stream: StreamID) {
        isSilent = false
        headSlot = -1
        guard !hasErrorGoAway, !hasNamedLastStream else { return }
        guard openStreams + 1 <= configuration.maxOpenStreamsPerLoop - (loop.openStreams + 1) else {
            loop.service.refused(.streams)
            session.submitReset(stream, error: ErrorCode.refusedStream)
            return
        }
        let slot: Int
        if let free = freeSlots.popLast() {
            slot = free
        } else {
            slot = streams.count
            streams.append(ServerStream())
        }
        streams[slot].open(id: stream)
        account.open(slot)
        openStreams += 1
        session.setSlot(slot, of: stream)
        head.reset()
        headSlot = slot
    }

    /// - Returns: false when the header list has grown too long; the stream is to be reset.
    func didReceiveHeader(
        name: some RandomAccessCollection<UInt8>, value: some RandomAccessCollection<UInt8>
    ) -> Bool {
        guard headSlot >= 0 else { return true }
        return head.receive(name: name, value: value, paths: loop.paths) <= configuration.maxHeaderListBytes
    }

    /// Validates the request's headers, with the checks in the same order as in grpc-go.
    func didEndHeaders(_ stream: StreamID) {
        let slot = headSlot
        headSlot = -1
        guard slot >= 0, streams[slot].id == stream else { return }
        if !head.isGRPC, takesHTTP, !namesMethod { return openRequest(slot) }
        if let refusal = head.protocolRefusal {
            respond(to: slot, with: refusal.status, httpStatus: refusal.httpStatus)
            return
        }
        if head.method < 0 {
            do throws(GRPCStatus) {
                head.method = try loop.paths.resolve(head.path)
            } catch {
                respond(to: slot, with: error)
                return
            }
        }
        if let refusal = head.encodingRefusal {
            respond(to: slot, with: refusal.status, httpStatus: refusal.httpStatus)
            return
        }
        let deadline = head.timeout.map { now + $0 }
        streams[slot].endHeaders(
            method: head.method, encoding: head.encoding, deadline: deadline, metadata: metadata(),
            metadataBytes: head.metadata.count)
        if !takesHeaders(of: slot) { return respond(to: slot, with: refusalOfRequest()) }
        if let deadline {
            if deadline <= now { return respond(to: slot, with: .deadlinePassed) }
            noteDeadline(deadline)
        }
        guard loop.paths.isStreaming(head.method) else { return }
        streamEvents.append(.opened(streams[slot].beginExchange()))
        if hasNarrowWindows { openWindow(slot) }
    }

    /// Whether the request's path names a gRPC method. A path without a dot is not looked up, because every method's
    /// path has one, as in `/etcdserverpb.KV/Range`.
    private var namesMethod: Bool {
        head.method >= 0
            || head.path.contains(UInt8(ascii: ".")) && (try? loop.paths.resolve(head.path)) != nil
    }

    /// Passes a request that is not gRPC to the service.
    private func openRequest(_ slot: Int) {
        streams[slot].endHeaders(
            method: -1, encoding: .identity, deadline: nil, metadata: nil, metadataBytes: head.listBytes)
        if !takesHeaders(of: slot) { return respond(to: slot, with: refusalOfRequest(), httpStatus: 429) }
        streamEvents.append(.opened(streams[slot].beginExchange(head.request)))
        if hasNarrowWindows { openWindow(slot) }
    }

    /// Returns the gRPC metadata of the request whose headers have just ended. The previous request's object is reused
    /// if its metadata is the same, as it usually is.
    private func metadata() -> CallMetadata? {
        if head.metadata.isEmpty { return nil }
        if let lastMetadata, lastMetadata.encoded == head.metadata { return lastMetadata.value }
        let value = CallMetadata(encoded: head.metadata)
        lastMetadata = (head.metadata, value)
        return value
    }

    func didReceiveData<Bytes: RandomAccessCollection<UInt8>>(_ stream: StreamID, _ bytes: Bytes)
    where Bytes.Index == Int {
        let slot = hasErrorGoAway ? nil : session.slot(of: stream)
        if let slot, streams[slot].isExchange { return receiveMessages(slot, bytes) }
        // Reopen only the connection's flow-control window. The stream's window opens when memory is granted to the
        // request.
        session.consume(bytes.count, of: nil)
        guard let slot, streams[slot].isReceivingMessage else { return }
        switch streams[slot].receive(bytes, limit: configuration.maxMessageBytes, allowance: account.buffer(of: slot)) {
        case .success(let hasSurplus): if hasSurplus { session.consumeWithheld(bytes.count, of: stream) }
        case .failure(let status): return respond(to: slot, with: status)
        }
        count(slot, moved: bytes.count)
        if streams[slot].request.length > 0 { account.receive(streams[slot].request, in: slot, at: time) }
        if account.opensAllWindows { openWindow(slot) }
        if holdsTooMuch { slotsOverLimit.append(slot) }
    }

    /// Returns a frame's padding to the stream's flow-control window at once, so that padding does not use up the
    /// window granted for the message. nghttp2 would wait until such bytes add up to half of the window.
    func didReceivePadding(_ count: Int, on stream: StreamID) {
        guard let slot = session.slot(of: stream), streams[slot].isReceivingMessage else { return }
        session.widenWindow(of: stream, by: Int32(count))
    }

    /// Whether the connection has received too many bytes for which no memory was granted, despite backpressure.
    var holdsTooMuch: Bool { account.held.uncredited > level.uncreditedShare }

    private func takesHeaders(of slot: Int) -> Bool {
        guard streams[slot].metadataBytes > 0 else { return true }
        account.count(uncredited: streams[slot].metadataBytes)
        return !holdsTooMuch
    }

    func refusalOfRequest() -> GRPCStatus {
        loop.service.refused(.requestMemory)
        return .tooManyHeldBytes
    }

    func didEndRequest(_ stream: StreamID) {
        guard let slot = session.slot(of: stream) else { return }
        if streams[slot].isExchange { return endMessages(slot) }
        streams[slot].requestEnded = true
        if streams[slot].isReceivingMessage { account.receive(streams[slot].request, in: slot, at: time) }
    }

    /// Responds with trailers only. The stream is reset afterwards if the client is still sending.
    func respond(to slot: Int, with status: GRPCStatus, httpStatus: UInt16 = 200) {
        let stream = streams[slot].id
        defer { count(slot) }
        guard streams[slot].isGRPC else {
            // A plain HTTP client expects no gRPC status after the body, so reset the stream instead.
            streams[slot].endStreaming(status)
            return session.submitReset(stream, error: ErrorCode.enhanceYourCalm)
        }
        if streams[slot].isStreaming {
            endStreaming(slot, status)
            return
        }
        let requestEnded = streams[slot].requestEnded
        account.withdraw(slot)
        streams[slot].finish()
        pings.noteServerSentData()
        let submitted = session.submitTrailersOnly(stream, httpStatus: httpStatus, status: status)
        if !submitted {
            session.submitReset(stream, error: ErrorCode.cancel)
        } else if !requestEnded {
            refusedEarly.append(stream)
        }
    }

    /// Resets the streams that were refused while their clients were still sending. Call this after the refusals have
    /// been sent, because nghttp2 drops queued headers when their stream is reset.
    /// - Returns: true when there is something to send now.
    func resetRefusedStreams() -> Bool {
        if refusedEarly.isEmpty { return false }
        for stream in refusedEarly where session.slot(of: stream) != nil {
            session.submitReset(stream, error: ErrorCode.noError)
        }
        refusedEarly.removeAll(keepingCapacity: true)
        return true
    }

    func didCloseStream(_ stream: StreamID, error: UInt32) {
        let slot = session.slot(of: stream)
        // Rate-limit only the resets that come before any response. A later reset costs no more than a normal call, and
        // the Go client's `KeepAliveOnce` ends its calls that way.
        let isAnswered = slot.map { streams[$0].hasSentData } ?? false
        if error != ErrorCode.noError, !isAnswered, !resets.take(now: now) { goAway("too_many_resets") }
        guard let slot else { return }
        if headSlot == slot { headSlot = -1 }
        account.close(slot)
        if streams[slot].metadataBytes > 0 { account.count(uncredited: -streams[slot].metadataBytes) }
        if streams[slot].close() { cancellations.append(stream) }
        openStreams -= 1
        freeSlots.append(slot)
    }

    /// Counts a frame that belongs to no call, and ends the connection if such frames exceed their rate limit.
    func didReceiveIdleFrame() {
        if !idleFrames.take(now: now) { goAway("too_many_idle_frames") }
    }

    // MARK: Bodies

    func nextFrame(slot: Int, limit: Int) -> OutgoingMessages.Frame {
        let frame = streams[slot].nextFrame(limit: limit)
        // If the response ends while the client is still sending, the stream has to be reset afterwards.
        if case .last = frame, streams[slot].isExchange, !streams[slot].requestEnded {
            refusedEarly.append(streams[slot].id)
        }
        return frame
    }

    /// Writes one DATA frame.
    func writeBody(slot: Int, count: Int, frameHeader: some Collection<UInt8>) {
        pings.noteServerSentData()
        streams[slot].hasSentData = true
        session.output.writeBytes(frameHeader)
        if streams[slot].write(count, to: &session.output) {
            drained.append(streams[slot].id)
        }
        self.count(slot, moved: count)
    }

    // MARK: Cancellation

    func reportCancellations() {
        if cancellations.isEmpty { return }
        var streams: [StreamID] = []
        swap(&streams, &cancellations)
        for stream in streams { loop.service.cancelled(stream, on: self) }
    }

    // MARK: Deadlines

    private func noteDeadline(_ deadline: NIODeadline) {
        guard deadlineTimer.isLater(than: deadline) else { return }
        deadlineTimer.set(deadline, task: scheduleDeadline(at: deadline))
    }

    /// Fails every call whose deadline has passed, and sets the timer for the next deadline.
    func expireDeadlines(now: NIODeadline) {
        deadlineTimer.clear()
        var nearest: NIODeadline?
        for slot in streams.indices where streams[slot].awaitsResponse {
            guard let deadline = streams[slot].deadline else { continue }
            if deadline <= now {
                if streams[slot].isHandedOver || streams[slot].isStreaming {
                    cancellations.append(streams[slot].id)
                }
                respond(to: slot, with: .deadlinePassed)
            } else {
                nearest = min(nearest ?? deadline, deadline)
            }
        }
        if let nearest {
            let next = max(nearest, now + DeadlineTimer.granularity)
            deadlineTimer.set(next, task: scheduleDeadline(at: next))
        }
        reportCancellations()
        write()
    }
}

/// A single timer for the nearest call deadline of a connection. Most calls end long before their deadline, and so cost
/// no timer operation. When the timer fires, all streams are checked, at most once per `granularity`.
struct DeadlineTimer {
    static let granularity = TimeAmount.milliseconds(5)

    private var at: NIODeadline?
    private var task: Scheduled<Void>?

    func isLater(than deadline: NIODeadline) -> Bool { at.map { $0 > deadline } ?? true }

    mutating func set(_ deadline: NIODeadline, task next: Scheduled<Void>?) {
        task?.cancel()
        at = deadline
        task = next
    }

    mutating func clear() {
        at = nil
        task = nil
    }

    mutating func cancel() {
        task?.cancel()
        clear()
    }
}

extension GRPCStatus {
    package static let tooManyHeldBytes = GRPCStatus(
        code: resourceExhausted, message: "martlet: too many bytes of unfinished requests on this connection")
    package static let tooManyQueuedBytes = GRPCStatus(
        code: resourceExhausted,
        message: "martlet: no room for the response within --client-memory-bytes; a change may have been applied")
    /// The status of a stream that is ended because it holds memory and makes no progress. The code is UNAVAILABLE, so
    /// that etcd's clients resume a watch.
    static let stalled: GRPCStatus = GRPCStatus(
        code: unavailable, message: "martlet: no room for this stalled stream within --client-memory-bytes"
    )
    package static let deadlinePassed = GRPCStatus(code: deadlineExceeded, message: "context deadline exceeded")
}
