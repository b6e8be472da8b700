internal import Base
internal import MartletEtcdProto

/// The reads of a request, in slices between which the store may change. All of them see the state at the time the
/// request was executed. Compactions beyond `revision` must wait until it ends.
///
/// A class, because it has 400 bytes: an optional struct would be copied with each response, and few responses have
/// one.
public final class ReadRun {
    /// The largest response, in bytes: etcd's.
    public static let responseLimit = Int(Int32.max)

    /// The bytes that the commands' offsets refer to.
    private let request: [UInt8]
    /// Of the whole response.
    private let header: ResponseHeader
    /// The oldest main revision that it reads.
    public private(set) var revision: Int64
    /// A transaction without changes whose branch is not known yet.
    private var undecided: Undecided?
    private var response: ResponseParts
    /// The progress of the current part.
    private var walk: RangeWalk?
    /// Of a long response: what is only measured.
    private var rest: Rest?
    private var message: [UInt8] = []

    /// Continues a range.
    /// - Parameter response: the part that is already encoded.
    convenience init(
        _ request: [UInt8], _ header: ResponseHeader, _ command: RangeCommand, _ walk: RangeWalk, response: [UInt8]
    ) {
        self.init(request, header, keeping: walk.revision.main, ResponseParts())
        self.response.parts = [.range(command, sees: walk.revision, revision: header.revision)]
        self.response.bodies = response
        self.walk = walk
    }

    /// For a range that was read to its end, and has turned out too long for its window.
    convenience init(
        _ request: [UInt8], _ header: ResponseHeader, _ command: RangeCommand, ended walk: RangeWalk, bytes: Int
    ) {
        self.init(request, header, command, walk, response: [])
        response.endPart(at: bytes, self.walk.take())
        rest = Rest(start: ResponseParts.Position(), partBytes: bytes)
    }

    /// - Parameter revision: the current one when the request was carried out.
    init(_ request: [UInt8], _ header: ResponseHeader, keeping revision: Int64, _ response: ResponseParts) {
        self.request = request
        self.header = header
        self.revision = revision
        self.response = response
        assert(revision > 0, "a read of revision \(revision)")
        keepRevisions()
    }

    /// The end of a response, whose size is known. It is read again as the client takes it.
    private struct Rest {
        var start: ResponseParts.Position
        var bytes: Int = 0
        /// See ``RangeCursor/partBytes``.
        var partBytes: Int = 0
        /// Receives all but the rows while the size is measured.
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

    /// Ranges may read older revisions than the current one.
    private func keepRevisions() {
        for case .range(let command, _, _) in response.parts where command.revision > 0 {
            revision = min(revision, command.revision)
        }
    }

    /// Bytes of the response that are in memory.
    public var byteCount: Int { response.bodies.count + response.orderBytes + message.count }

    /// Whether all of a long response has been measured, so that the next step ends the run without reading.
    public var isMeasured: Bool { rest != nil && response.isRead }

    /// After the run has ended: the encoded response or its first piece, which is removed from the run.
    public func takeResponse() -> [UInt8] {
        precondition(undecided == nil && response.isRead, "the response of a run that has not ended")
        defer { message = [] }
        return message
    }

    /// After the run has ended: the position of the rest of the response; nil if there is none.
    public func takeRest() -> RangeCursor? {
        guard let rest = rest.take(), rest.bytes > 0 else { return nil }
        return RangeCursor(
            request, header, response, at: rest.start, partBytes: rest.partBytes, left: rest.bytes,
            pin: RevisionPin(revision))
    }

    /// Performs the next slice.
    /// - Parameter kept: the window of the response. What follows it is only measured, see ``takeRest()``.
    /// - Returns: whether the run has ended.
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

    /// As `step`, with the complete response appended to `out`.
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

    /// The emptied memory of a finished run, for reuse.
    func takeMemory(retaining retained: Int) -> ResponseParts {
        var memory = ResponseParts()
        swap(&memory, &response)
        memory.removeAll(retaining: retained)
        return memory
    }

    /// - Parameter measuresRest: whether to go on behind `kept` bytes.
    /// - Returns: whether all parts have been read.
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

    /// - Returns: whether the next part is complete.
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
