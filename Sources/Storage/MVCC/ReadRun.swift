internal import Base
internal import MartletEtcdProto

/// The reads of one request, performed in short steps between which the store may change. The caller repeats `step`
/// until it returns true, and then calls `takeResponse` and `takeRest`. All reads see the state at the time the request
/// was executed, so compactions beyond `revision` must wait until the reads are done.
///
/// This is a class because it has 400 bytes: an optional struct would be copied with each response, and few responses
/// need one.
public final class ReadRun {
    /// The maximum size of a response in bytes, which is the same as etcd's.
    public static let responseLimit = Int(Int32.max)

    /// The encoded request. The decoded operations refer to their keys by offsets into these bytes.
    private let request: [UInt8]
    /// The header of the whole response.
    private let header: ResponseHeader
    /// The oldest main revision that any of the request's reads needs.
    public private(set) var revision: Int64
    /// The read-only transaction whose compares are still being evaluated, if there is one.
    private var undecided: Undecided?
    private var response: ResponseParts
    /// How far the current operation's range has been read.
    private var walk: RangeWalk?
    /// The end of a response that is too long to keep in memory. Only its size is computed now; it is read again when
    /// it is sent.
    private var rest: Rest?
    private var message: [UInt8] = []

    /// Creates the state for continuing a range read that has paused.
    /// - Parameter response: the beginning of the response, which is already encoded.
    convenience init(
        _ request: [UInt8], _ header: ResponseHeader, _ command: RangeCommand, _ walk: RangeWalk, response: [UInt8]
    ) {
        self.init(request, header, keeping: walk.revision.main, ResponseParts())
        self.response.parts = [.range(command, sees: walk.revision, revision: header.revision)]
        self.response.bodies = response
        self.walk = walk
    }

    /// Creates the state for a range that was read to its end, but whose `bytes` are too many to send at once. The
    /// range is read again in parts.
    convenience init(
        _ request: [UInt8], _ header: ResponseHeader, _ command: RangeCommand, ended walk: RangeWalk, bytes: Int
    ) {
        self.init(request, header, command, walk, response: [])
        response.endPart(at: bytes, self.walk.take())
        rest = Rest(start: ResponseParts.Position(), partBytes: bytes)
    }

    /// Prepares to perform the reads that are listed in `response`.
    /// - Parameter revision: the store's revision when the request was executed.
    init(_ request: [UInt8], _ header: ResponseHeader, keeping revision: Int64, _ response: ResponseParts) {
        self.request = request
        self.header = header
        self.revision = revision
        self.response = response
        assert(revision > 0, "a read of revision \(revision)")
        keepRevisions()
    }

    /// The end of a long response, of which the run keeps only the size. Its results are read again, part by part, as
    /// the client receives them.
    private struct Rest {
        var start: ResponseParts.Position
        var bytes: Int = 0
        /// The size of the response's beginning, if that was read but dropped as too long; see
        /// ``RangeCursor/partBytes``.
        var partBytes: Int = 0
        /// A buffer that receives all fields except the rows while the size is measured.
        var scratch: [UInt8] = []
    }

    private struct Undecided {
        var command: TxnCommand
        var evaluation: CompareEvaluation?
    }

    /// Begins a transaction without changes.
    convenience init(
        _ request: [UInt8], _ header: ResponseHeader, _ command: TxnCommand, at revision: Int64, in store: KeyValueStore
    ) {
        var header = header
        header.revision = revision
        self.init(request, header, keeping: revision, ResponseParts())
        undecided = Undecided(command: command, evaluation: store.beginCompares(command, in: request))
    }

    /// Lowers `revision` to the oldest revision that any range of the response asks for.
    private func keepRevisions() {
        for case .range(let command, _, _) in response.parts where command.revision > 0 {
            revision = min(revision, command.revision)
        }
    }

    /// Bytes of the response that are in memory.
    public var byteCount: Int { response.bodies.count + response.orderBytes + message.count }

    /// Whether the response is too long to keep in memory and its total size is now known. The next `step` then
    /// finishes without reading.
    public var isMeasured: Bool { rest != nil && response.isRead }

    /// Removes and returns the encoded response, or the first piece of a long one. `step` must have returned true.
    public func takeResponse() -> [UInt8] {
        precondition(undecided == nil && response.isRead, "the response of a run that has not ended")
        defer { message = [] }
        return message
    }

    /// Returns a cursor for what follows the first piece of a long response, or nil if nothing does. `step` must have
    /// returned true.
    public func takeRest() -> RangeCursor? {
        guard let rest = rest.take(), rest.bytes > 0 else { return nil }
        return RangeCursor(
            request, header, response, at: rest.start, partBytes: rest.partBytes, left: rest.bytes,
            pin: RevisionPin(revision))
    }

    /// Continues the request's reads until they are done or `budget` is spent.
    /// - Parameter kept: the bytes of the response to keep in memory. For the remainder only the size is computed; see
    ///   ``takeRest()``.
    /// - Returns: whether the reads are done.
    public func step(
        in store: KeyValueStore, _ budget: inout ReadBudget, keeping kept: Int = .max
    ) throws(StoreError) -> Bool {
        precondition(kept >= 0, "\(kept) bytes are kept")
        guard try read(in: store, &budget, keeping: kept, measuresRest: true) else { return false }
        if ReadBudget.overflows(response.bodies.count, partSize: kept), message.isEmpty {
            rest = Rest(start: ResponseParts.Position(), partBytes: response.bodies.count)
            response.bodies = []
        }
        if var rest = rest.take() {
            let size: Int = try response.measure(header)
            message = response.message(before: rest.start, header)
            rest.bytes = size - message.count
            response.bodies = []
            if let sent = rest.start.walk?.sorter?.sent {
                rest.start.walk = response.orders[rest.start.part]
                rest.start.walk?.sorter?.sent = sent
            } else if let results = rest.start.walk?.admitted, results > 0 {
                rest.start.walk?.rowBytes = message.count / results
            }
            self.rest = rest
            return true
        }
        guard case .txn? = response.parts.first else {
            swap(&message, &response.bodies)
            return true
        }
        var message: [UInt8] = []
        swap(&message, &self.message)
        defer { self.message = message }
        return try response.join(header, &budget, into: &message)
    }

    /// Continues the reads like `step`, and appends the response to `out` if it is then complete.
    /// - Returns: false when there is more to do; nothing is appended then.
    func finish(
        in store: KeyValueStore, _ budget: inout ReadBudget, into out: inout [UInt8]
    ) throws(StoreError) -> Bool {
        guard try read(in: store, &budget, keeping: budget.partSize, measuresRest: false),
            !ReadBudget.overflows(response.bodies.count, partSize: budget.partSize)
        else { return false }
        guard case .txn? = response.parts.first else {
            out.append(contentsOf: response.bodies)
            return true
        }
        let start = out.count
        if try response.join(header, &budget, into: &out) { return true }
        message = Array(out[start...])
        out.removeSubrange(start...)
        return false
    }

    func addRows(to ahead: inout RowsAhead) {
        if undecided != nil { return ahead.add(txn: request) }
        ahead.add(response, in: request, from: ResponseParts.Position(part: response.ends.count, walk: walk))
    }

    /// Empties the buffers in which the finished response was built, and returns them for reuse by another request.
    func takeMemory(retaining retained: Int) -> ResponseParts {
        var memory = ResponseParts()
        swap(&memory, &response)
        memory.removeAll(retaining: retained)
        return memory
    }

    /// Reads the results of the request's operations until `budget` is spent, and returns whether all have been read.
    /// - Parameter measuresRest: whether to continue after `kept` bytes to compute the size of the remaining results.
    private func read(
        in store: KeyValueStore, _ budget: inout ReadBudget, keeping kept: Int, measuresRest: Bool
    ) throws(StoreError) -> Bool {
        if var undecided = undecided.take() {
            while try undecided.evaluation?.step(in: store, &budget) == false {
                guard budget.isSpent else { continue }
                self.undecided = undecided
                return false
            }
            response = try store.readOnlyResponse(
                undecided.command, in: request, at: header.revision, undecided.evaluation)
            keepRevisions()
        }
        while !response.isRead {
            if budget.isSpent { return false }
            if rest == nil, response.bodies.count > kept {
                guard measuresRest else { return false }
                rest = Rest(start: ResponseParts.Position(part: response.ends.count, walk: walk))
            }
            let isComplete: Bool = try readPart(in: store, &budget, keeping: kept)
            let size = response.bodies.count + (rest?.bytes ?? 0)
            guard size <= ReadRun.responseLimit else { throw .rejected(.responseTooLarge(size)) }
            guard isComplete else { return false }
            response.endPart(at: size, walk.take())
        }
        return true
    }

    /// Reads or measures more of the current operation's response, and returns whether that is complete.
    private func readPart(
        in store: KeyValueStore, _ budget: inout ReadBudget, keeping kept: Int
    ) throws(StoreError) -> Bool {
        let part: ResponsePart = response.parts[response.ends.count]
        let header: ResponseHeader? = response.ends.isEmpty ? header : nil
        guard var rest = rest.take() else {
            budget.responseCapacity = kept - response.bodies.count
            defer { budget.responseCapacity = .max }
            return try store.appendNext(of: part, header: header, &walk, in: request, &budget, into: &response.bodies)
        }
        defer { self.rest = rest }
        rest.scratch.removeAll(keepingCapacity: true)
        let isComplete: Bool = try store.appendNext(
            of: part, header: header, &walk, isMeasured: true, in: request, &budget, into: &rest.scratch)
        rest.bytes += rest.scratch.count + (walk?.measured ?? 0)
        return isComplete
    }
}
