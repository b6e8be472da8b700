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

/// Not NIO's shared pool, in which a hash of the backend may take a thread for seconds. Its threads mostly copy, so
/// more than 16 would wait for the memory.
let rangeReaders: NIOThreadPool = {
    let pool: NIOThreadPool = NIOThreadPool(numberOfThreads: min(Parallelism.threads, 16))
    pool._start(threadNamePrefix: "range-")
    return pool
}()

/// The reads of one event loop: their windows, and the responses that are longer than those. The member reads a part
/// only when the client has taken the one before, so that a call holds one part in memory, however slow its client is.
/// Used on that loop only.
final class ReadCalls<Connection: CallConnection> {
    /// A response in parts: the messages of a streamed range, or the pieces of one message.
    final class Reader {
        let call: CallService<Connection>.Call
        let key: CallKey
        /// How long the first part took. The others wait for the client.
        fileprivate let time: TimeAmount
        fileprivate var step: Step = .awaitingMember
        /// What follows the last part that was sent.
        fileprivate var cursor: RangeCursor?
        fileprivate var sentBytes: Int = 0
        /// The member wants its history back.
        fileprivate var isPinRevoked: Bool = false
        /// All that is left has room, and is read without waiting for the client.
        fileprivate var hasReservedRest: Bool = false
        /// What has been asked of the member.
        fileprivate var partSize: Int = 0
        /// What it has in `orders`.
        fileprivate var orderBytes: Int = 0

        fileprivate init(_ call: CallService<Connection>.Call, after time: TimeAmount) {
            self.call = call
            self.time = time
            key = CallKey(connection: call.connection.id, stream: call.stream)
        }

        /// The room that it keeps for parts that have not been read.
        fileprivate var reservedBytes: Int { hasReservedRest ? cursor?.left ?? 0 : 0 }
    }

    fileprivate enum Step {
        case awaitingMember, awaitingClient, awaitingMemory, ended
    }

    /// The other event loops learn of the reads in progress when their number has changed by so many.
    private static var countedTogether: Int { 8 }

    private unowned let service: CallService<Connection>
    private var readers: [CallKey: Reader] = [:]
    /// The reads in progress, and the change that the memory budget does not know of.
    private var reads: Int = 0
    private var uncounted: ReadCounts = ReadCounts()
    /// By client, the bytes for the order of sorted results. They count as unasked, so that no part waits for them.
    private var orders: [UInt32: Int] = [:]
    private lazy var memory: MemoryShare = MemoryShare(of: service.limits.memory, on: service.eventLoop)

    init(_ service: CallService<Connection>) { self.service = service }

    // MARK: Windows

    /// Counts a read that begins (1) or ends (-1).
    func count(reads change: Int, isLong: Bool = true) {
        reads += change
        if isLong { uncounted.long += change } else { uncounted.short += change }
        guard abs(uncounted.short) + abs(uncounted.long) >= (reads == 0 ? 1 : Self.countedTogether) else { return }
        service.limits.memory.add(exchange(&uncounted, with: ReadCounts()))
    }

    /// See ``ClientRequest/window``.
    func partSize(on connection: Connection, isLong: Bool = true) -> Int {
        service.limits.memory.window(isLong: isLong, uncounted: uncounted, holding: connection.heldResponses)
    }

    // MARK: Plans

    /// Reads rows from the backend's file on a thread of its own, so that a page fault delays only their range. The
    /// call remains pending meanwhile. A brief plan is read on this loop, beside the member and the other loops.
    func read(_ plan: RangePlan, for callID: UInt64) {
        var request: ClientRequest = ClientRequest(callID: callID, body: .rangePart(plan.beginning))
        var limit: Int = service.limits.memory.parts.keptRange
        switch service.pendingCalls[callID] {
        case .call(let call)?:
            request = self.request(callID, call, plan.beginning, partSize: call.partSize)
            limit = 2 * call.partSize
        case .part(let reader)?:
            request = self.request(callID, reader.call, plan.beginning, partSize: reader.partSize)
            limit = 2 * max(min(reader.partSize, ClientLimits.largestWindow), plan.beginning.partBytes)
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
        request.window = UInt32(clamping: partSize)
        return request
    }

    // MARK: Parts

    /// Sends the first part of a response, or the only message of a stream.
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
        // The member's `RangeResponse` is the only field of the only message.
        var message: [UInt8] = []
        Wire.appendBytesHeader(1, count: part.count + (next?.left ?? 0), to: &message)
        send((message + part)[...], next: next, to: reader)
    }

    /// - Returns: false if the client's other sorted ranges leave no room for this one's order.
    private func keep(_ order: Int, for reader: Reader) -> Bool {
        let client: UInt32 = reader.call.connection.client(of: reader.call.stream)
        let others = orders[client] ?? 0
        let share = memory.level.unaskedShare
        guard others + order <= share || orders.isEmpty else { return false }
        orders[client] = others + order
        reader.orderBytes = order
        memory.add(Holdings(unasked: order))
        return true
    }

    /// Takes the member's response to the request for a further part.
    func receive(_ response: ResponseBatch.Response, _ bytes: [UInt8], for reader: Reader) {
        guard case .awaitingMember = reader.step else { return }
        if let error = response.error { return fail(reader, service.reported(error, to: reader.call, at: .now())) }
        service.observe(reader.call, response, bytes, .now(), isPart: true)
        send(Self.part(response, in: bytes), next: response.next, to: reader)
    }

    /// A copy, if the part would keep a much larger array in memory while it waits for the client.
    static func part(_ response: ResponseBatch.Response, in bytes: [UInt8]) -> ArraySlice<UInt8> {
        response.range.count < bytes.capacity / 4 ? Array(bytes[response.range])[...] : bytes[response.range]
    }

    private func send(_ part: ArraySlice<UInt8>, next: RangeCursor?, to reader: Reader) {
        let connection = reader.call.connection
        let stream = reader.call.stream
        let method = reader.call.method
        if !part.isEmpty {
            if method == .rangeStream { service.counters.send(method, bytes: part.count) }
            // The part keeps to its window, for which there was room.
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

    /// The client has taken all that was sent.
    /// - Returns: false when the call is of another kind.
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

    /// Only a connection above its share waits here, or all when the member's mailbox is full.
    private func readNext(_ reader: Reader) {
        reader.step = .awaitingMemory
        if !request(nextPartOf: reader) {
            service.waitingOutput.wait(reader.key) { [unowned self] in request(nextPartOf: reader) }
        }
    }

    /// - Returns: false when it has to be tried again.
    private func request(nextPartOf reader: Reader) -> Bool {
        guard case .awaitingMemory = reader.step, let cursor = reader.cursor else { return true }
        let connection = reader.call.connection
        let stream = reader.call.stream
        if reader.hasReservedRest {
            reader.partSize = Int(ClientRequest.unlimitedWindow)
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

    // MARK: Recalls

    /// See ``ResponseBatch/recalledRevision``. O(readers).
    func revokePins(through revision: Int64) {
        for reader in readers.values where reader.cursor?.pin.map({ $0.revision <= revision }) ?? false {
            reader.isPinRevoked = true
            reserveRest(of: reader)
            if reader.hasReservedRest, case .awaitingClient = reader.step { readNext(reader) }
        }
    }

    private func reserveRest(of reader: Reader) {
        // Admission lets one response of any size stand beside the budget. This one does not exist yet.
        guard !reader.hasReservedRest, let left = reader.cursor?.left, left <= service.limits.memory.parts.pool else {
            return
        }
        reader.hasReservedRest = reader.call.connection.reserve(reader.reservedBytes + left, for: reader.call.stream)
    }

    // MARK: Ends

    /// Ends a call with an error. A message that has begun stays shorter than its prefix says, so that no client can
    /// decode it: some take a call's first message for its result, and ignore the status that follows.
    func fail(_ reader: Reader, _ error: EtcdError) {
        if case .ended = reader.step { return }
        let call: CallService<Connection>.Call = reader.call
        // The member's reason alone would tell the client that its change has failed.
        let error: EtcdError = call.isChange ? .lostResponse(because: error) : error
        call.connection.fail(call.stream, code: error.code.rawValue, message: error.message)
        end(reader, error.code)
        call.connection.flush()
    }

    /// The client has ended the call.
    /// - Returns: false when the call is of another kind.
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
            memory.add(Holdings(unasked: -reader.orderBytes))
        }
        service.counters.finish(reader.call.method, code, bytes: reader.sentBytes, after: reader.time)
    }
}
