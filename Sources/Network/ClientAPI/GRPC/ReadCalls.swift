internal import Base
internal import MartletAdmission
internal import MartletConnections
internal import MartletEtcdProto
internal import MartletHTTP2
internal import MartletMVCC
internal import MartletMemberCore
internal import MartletPlatformLinux
internal import NIOCore
internal import NIOPosix
internal import Platform

/// The threads that read long ranges from the backend. They are separate from NIO's shared pool, where a hash of the
/// backend may occupy a thread for seconds. They mostly copy bytes, so more than 16 threads would only compete for
/// memory bandwidth.
let rangeReaders: NIOThreadPool = {
    let pool: NIOThreadPool = NIOThreadPool(numberOfThreads: min(Parallelism.threads, 16))
    pool._start(threadNamePrefix: "range-")
    return pool
}()

/// Sends the long responses of one event loop in parts, and chooses the size of those parts. The member reads a part
/// only after the client has received the previous one. So a call holds one part in memory, however slow its client is.
/// Used on that loop only.
final class ReadCalls<Connection: CallConnection> {
    /// The state of one response that is sent in parts: the messages of a streamed range, or the pieces of one long
    /// message.
    final class Reader {
        let call: CallService<Connection>.Call
        let key: CallKey
        /// How long the first part of the response took. The metrics use this as the call's duration, because later
        /// parts depend on the client's speed.
        fileprivate let time: TimeAmount
        fileprivate var step: Step = .awaitingMember
        /// The position at which the response continues after the last part that was sent.
        fileprivate var cursor: RangeCursor?
        fileprivate var sentBytes: Int = 0
        /// Whether the member wants to drop the old revision that this response is still being read from.
        fileprivate var isPinRevoked: Bool = false
        /// Whether memory is reserved for the whole remainder of the response. If so, the remainder is read without
        /// waiting for the client.
        fileprivate var hasReservedRest: Bool = false
        /// How many bytes of the response the latest request to the member asked for.
        fileprivate var partSize: Int = 0
        /// For a sorted range, the bytes charged to the client for remembering the order of the results; see `orders`.
        fileprivate var orderBytes: Int = 0

        fileprivate init(_ call: CallService<Connection>.Call, after time: TimeAmount) {
            self.call = call
            self.time = time
            key = CallKey(connection: call.connection.id, stream: call.stream)
        }

        /// The bytes of memory that are reserved for parts which have not been read yet.
        fileprivate var reservedBytes: Int { hasReservedRest ? cursor?.left ?? 0 : 0 }
    }

    fileprivate enum Step {
        case awaitingMember, awaitingClient, awaitingMemory, ended
    }

    /// An event loop reports its number of reads in progress to the shared memory budget in steps of this size.
    private static var countedTogether: Int { 8 }

    private unowned let service: CallService<Connection>
    private var readers: [CallKey: Reader] = [:]
    /// The number of reads in progress. `uncounted` is the change that has not been reported to the memory budget yet.
    private var reads: Int = 0
    private var uncounted: ReadCounts = ReadCounts()
    /// The memory used to remember the order of sorted ranges' results, in bytes, by client. It is charged as
    /// ``MemoryUsage/uncredited`` rather than as response memory, so that no response has to wait for it.
    private var orders: [UInt32: Int] = [:]
    private lazy var memory: MemoryShare = MemoryShare(of: service.limits.memory, on: service.eventLoop)

    init(_ service: CallService<Connection>) { self.service = service }

    // MARK: Part sizes

    /// Counts a read that begins (1) or ends (-1).
    func count(reads change: Int, isLong: Bool = true) {
        reads += change
        if isLong { uncounted.long += change } else { uncounted.short += change }
        guard abs(uncounted.short) + abs(uncounted.long) >= (reads == 0 ? 1 : Self.countedTogether) else { return }
        service.limits.memory.add(exchange(&uncounted, with: ReadCounts()))
    }

    /// Returns how many bytes of a response to read at a time, given the free memory; see ``ClientRequest/partSize``.
    func partSize(on connection: Connection, isLong: Bool = true) -> Int {
        service.limits.memory.partSize(isLong: isLong, uncounted: uncounted, holding: connection.heldResponses)
    }

    // MARK: Plans

    /// Completes a range that the member has prepared, by reading its rows from the backend's file. This runs on a pool
    /// thread, so that a page fault delays only this range, and the call stays pending meanwhile. A transaction with
    /// few rows is instead read on this event loop, in parallel with the member and the other loops.
    func read(_ plan: RangePlan, for callID: UInt64) {
        var request: ClientRequest = ClientRequest(callID: callID, body: .rangePart(plan.beginning))
        var limit: Int = service.limits.memory.parts.keptRange
        switch service.pendingCalls[callID] {
        case .call(let call)?:
            request = self.request(callID, call, plan.beginning, partSize: call.partSize)
            limit = 2 * call.partSize
        case .part(let reader)?:
            request = self.request(callID, reader.call, plan.beginning, partSize: reader.partSize)
            limit = 2 * max(min(reader.partSize, ClientLimits.largestPart), plan.beginning.partBytes)
        default: break
        }
        if plan.isBrief, let (message, next) = plan.read(limit: limit) {
            return service.pass(.init(callID: callID, range: message.indices, next: next), message, nil, .now())
        }
        let result = rangeReaders.runIfActive(eventLoop: service.eventLoop) { [limit] in plan.read(limit: limit) }
        result.assumeIsolated().whenComplete { [service, request] result in
            if let (message, next) = try? result.get() {
                return service.pass(.init(callID: callID, range: message.indices, next: next), message, nil, .now())
            }
            if service.submit([request]) { return }
            service.pass(.init(callID: callID, range: 0..<0, error: service.refusal(.mailbox)), [], nil, .now())
        }
    }

    private func request(
        _ callID: UInt64, _ call: CallService<Connection>.Call, _ cursor: RangeCursor, partSize: Int
    ) -> ClientRequest {
        var request: ClientRequest = ClientRequest(
            callID: callID, client: call.connection.client(of: call.stream), body: .rangePart(cursor),
            deadline: call.deadline.map { Instant(nanoseconds: $0.uptimeNanoseconds) })
        request.partSize = UInt32(clamping: partSize)
        return request
    }

    // MARK: Parts

    /// Starts sending a response that the member delivers in parts. `next` is nil if the first part is also the last.
    func begin(
        _ call: CallService<Connection>.Call, with part: ArraySlice<UInt8>, next: RangeCursor?, _ now: NIODeadline
    ) {
        let reader: Reader = Reader(call, after: now - call.start)
        readers[reader.key] = reader
        call.connection.beginWork(requestBytes: call.requestBytes)
        count(reads: 1)
        if let order = next?.orderBytes, order > ClientLimits.smallResponseBytes, !keep(order, for: reader) {
            service.refused(.responseMemory)
            return fail(reader, EtcdError(.resourceExhausted, GRPCStatus.tooManyQueuedBytes.message))
        }
        guard call.isSortedStream else { return send(part, next: next, to: reader) }
        // A sorted `RangeStream` is answered with a single message. Its only field is the `RangeResponse` from the
        // member, so prepend that field's tag and length.
        var message: [UInt8] = []
        Wire.appendBytesHeader(1, count: part.count + (next?.left ?? 0), to: &message)
        send((message + part)[...], next: next, to: reader)
    }

    /// Charges a client for the `order` bytes needed to remember the order of a sorted range's results.
    /// - Returns: false if the client's other sorted ranges leave too little of its share of memory.
    private func keep(_ order: Int, for reader: Reader) -> Bool {
        let client: UInt32 = reader.call.connection.client(of: reader.call.stream)
        let others = orders[client] ?? 0
        let share = memory.level.uncreditedShare
        guard others + order <= share || orders.isEmpty else { return false }
        orders[client] = others + order
        reader.orderBytes = order
        memory.add(MemoryUsage(uncredited: order))
        return true
    }

    /// Receives the next part of a long response from the member, and sends it to the client.
    func receive(_ response: ResponseBatch.Response, _ bytes: [UInt8], for reader: Reader) {
        guard case .awaitingMember = reader.step else { return }
        if let error = response.error { return fail(reader, service.reported(error, to: reader.call, at: .now())) }
        service.observe(reader.call, response, bytes, .now(), isPart: true)
        send(Self.part(response, in: bytes), next: response.next, to: reader)
    }

    /// Returns one response's bytes from a buffer that holds a batch of responses. They are copied if the buffer is
    /// much larger, because a slice would keep all of it in memory until the client has read the response.
    static func part(_ response: ResponseBatch.Response, in bytes: [UInt8]) -> ArraySlice<UInt8> {
        response.range.count < bytes.capacity / 4 ? Array(bytes[response.range])[...] : bytes[response.range]
    }

    private func send(_ part: ArraySlice<UInt8>, next: RangeCursor?, to reader: Reader) {
        let connection = reader.call.connection
        let stream = reader.call.stream
        let method = reader.call.method
        if !part.isEmpty {
            if method == .rangeStream { service.counters.send(method, bytes: part.count) }
            // Reserve this part's memory without checking the limits. The memory budget allowed for it when the part's
            // size was chosen.
            connection.hold(part.count + ClientLimits.narrowWindow, for: stream)
            if method == .rangeStream, !reader.call.isSortedStream || reader.sentBytes == 0 && next == nil {
                connection.send(stream, message: part)
            } else {
                connection.send(stream, piece: part, left: next?.left ?? 0)
            }
        }
        reader.sentBytes += part.count
        reader.cursor = next
        connection.hold(reader.reservedBytes, for: stream)
        if next == nil {
            connection.end(stream)
            end(reader, .ok)
        } else if part.isEmpty || reader.hasReservedRest {
            readNext(reader)
        } else {
            reader.step = .awaitingClient
        }
        connection.flush()
    }

    /// Requests the next part of a long response, now that the client has taken everything sent so far.
    /// - Returns: false if `key` does not name a call whose response is being sent in parts.
    func drained(_ key: CallKey) -> Bool {
        guard let reader = readers[key] else { return false }
        switch reader.step {
        case .awaitingClient:
            if reader.isPinRevoked { reserveRest(of: reader) }
            readNext(reader)
        case .awaitingMember, .awaitingMemory, .ended: break
        }
        return true
    }

    /// Asks the member for the next part of a long response, or schedules a retry. A retry is needed only if the
    /// connection is above its share of memory, or if the member's request queue is full.
    private func readNext(_ reader: Reader) {
        reader.step = .awaitingMemory
        if !request(nextPartOf: reader) {
            service.waitingOutput.wait(reader.key) { [unowned self] in request(nextPartOf: reader) }
        }
    }

    /// Reserves memory for the next part of a long response, and asks the member for that part.
    /// - Returns: false if the caller must retry later.
    private func request(nextPartOf reader: Reader) -> Bool {
        guard case .awaitingMemory = reader.step, let cursor = reader.cursor else { return true }
        let connection = reader.call.connection
        let stream = reader.call.stream
        if reader.hasReservedRest {
            reader.partSize = Int(ClientRequest.unlimitedPartSize)
        } else {
            reader.partSize = max(partSize(on: connection), ClientLimits.smallestPart)
            let bytes: Int = min(max(reader.partSize, cursor.partBytes), cursor.left ?? .max)
            guard connection.reserve(reader.reservedBytes + bytes, for: stream) else { return false }
        }
        reader.step = .awaitingMember
        let callID: UInt64 = service.pendingCalls.insert(.part(reader))
        if service.submit([request(callID, reader.call, cursor, partSize: reader.partSize)]) { return true }
        _ = service.pendingCalls.remove(callID)
        reader.step = .awaitingMemory
        if service.isDraining { fail(reader, .stopped) }
        return service.isDraining
    }

    // MARK: Revoking pins

    /// Lets the member drop its history up to `revision`. Each long response that still depends on that history is read
    /// into memory in full, if the memory budget allows. See ``ResponseBatch/revokedPinRevision``. O(readers).
    func revokePins(through revision: Int64) {
        for reader in readers.values where reader.cursor?.pin.map({ $0.revision <= revision }) ?? false {
            reader.isPinRevoked = true
            reserveRest(of: reader)
            if reader.hasReservedRest, case .awaitingClient = reader.step { readNext(reader) }
        }
    }

    private func reserveRest(of reader: Reader) {
        // The memory budget normally lets one response of any size exceed it. Do not use that exception here, because
        // the rest of this response is not in memory yet.
        guard !reader.hasReservedRest, let left = reader.cursor?.left, left <= service.limits.memory.parts.pool else {
            return
        }
        reader.hasReservedRest = reader.call.connection.reserve(reader.reservedBytes + left, for: reader.call.stream)
    }

    // MARK: Ending a response

    /// Ends a call with an error. A partly sent message stays shorter than its length prefix says, so that no client
    /// can decode it. That matters because some clients take a call's first message as its result, and ignore the
    /// status that follows.
    func fail(_ reader: Reader, _ error: EtcdError) {
        if case .ended = reader.step { return }
        let call: CallService<Connection>.Call = reader.call
        // A write has already been applied at this point. The bare error would tell the client that the write failed.
        let error: EtcdError = call.isChange ? .lostResponse(because: error) : error
        call.connection.fail(call.stream, code: error.code.rawValue, message: error.message)
        end(reader, error.code)
        call.connection.flush()
    }

    /// Stops sending the parts of a long response, because the client has cancelled the call.
    /// - Returns: false if `key` does not name a call whose response is being sent in parts.
    func cancelled(_ key: CallKey) -> Bool {
        guard let reader = readers[key] else { return false }
        end(reader, reader.call.deadline.map { $0 <= .now() } ?? false ? .deadlineExceeded : .cancelled)
        return true
    }

    private func end(_ reader: Reader, _ code: GRPCCode) {
        reader.step = .ended
        reader.cursor = nil
        readers[reader.key] = nil
        service.waitingOutput.remove(reader.key)
        reader.call.connection.endWork(requestBytes: reader.call.requestBytes)
        count(reads: -1)
        if reader.orderBytes > 0 {
            let client: UInt32 = reader.call.connection.client(of: reader.call.stream)
            orders[client] = orders[client].flatMap { $0 > reader.orderBytes ? $0 - reader.orderBytes : nil }
            memory.add(MemoryUsage(uncredited: -reader.orderBytes))
        }
        service.counters.finish(reader.call.method, code, bytes: reader.sentBytes, after: reader.time)
    }
}
