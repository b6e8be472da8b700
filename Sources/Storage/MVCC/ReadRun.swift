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
    /// For a long range: the results beyond the bytes kept in memory.
    private var rest: Rest?
    /// The size of a range's response, as its first slice predicts it.
    private var expectedBytes: Int?
    private var message: [UInt8] = []

    /// Continues a range.
    /// - Parameter response: the part that is already encoded.
    convenience init(
        _ request: [UInt8], _ header: ResponseHeader, _ command: RangeCommand, _ walk: RangeWalk,
        keeping revision: Int64, response: [UInt8]
    ) {
        self.init(request, header, keeping: revision, ResponseParts())
        self.response.parts = [.range(command, sees: walk.revision, revision: header.revision)]
        self.response.bodies = response
        self.walk = walk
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

    /// Results whose size is known. They are read again when the client has received the previous ones.
    private struct Rest {
        var start: RangeWalk
        var bytes = 0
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
    public var byteCount: Int { response.bodies.count + message.count }

    /// After the run has ended: the encoded response, which is removed from the run.
    public func takeResponse() -> [UInt8] {
        precondition(undecided == nil && response.isRead, "the response of a run that has not ended")
        defer { message = [] }
        return message
    }

    /// After the run has ended: the position of the rest of the response; nil if there is none.
    public func takeRest() -> RangeCursor? {
        guard let rest = rest.take(), case .range(let command, _, _)? = response.parts.first else { return nil }
        return RangeCursor(
            request, command, begun: header.revision, rest.start, left: rest.bytes, pin: RevisionPin(revision))
    }

    /// Performs the next slice.
    /// - Parameter kept: bytes of the response to a range in key order that are kept in memory; the size of the rest is
    ///   only measured, see ``takeRest()``.
    /// - Returns: whether the response is complete.
    public func step(
        in store: KeyValueStore, _ budget: inout ReadBudget, keeping kept: Int = .max
    ) throws(StoreError) -> Bool {
        precondition(kept >= 0, "\(kept) bytes are kept")
        guard try read(in: store, &budget, keeping: kept) else { return false }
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
        guard try read(in: store, &budget) else { return false }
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
        var begun: RangeWalk? = walk
        for part in response.parts.dropFirst(response.ends.count) {
            switch part {
            case .range(let command, let sees, _):
                ahead.add(command, in: request, from: begun.take() ?? RangeWalk(command, at: sees))
            case .deleteRange(let command, _, let sees, _) where command.returnsPrevious:
                var range: RangeCommand = RangeCommand()
                (range.key, range.rangeEnd) = (command.key, command.rangeEnd)
                ahead.add(range, in: request, from: begun.take() ?? RangeWalk(range, at: sees))
            case .put(let previous?, _): ahead.add(row: previous)
            case .txn, .put, .deleteRange, .empty: break
            }
        }
    }

    /// The emptied memory of a finished run, for reuse.
    func takeMemory(retaining retained: Int) -> ResponseParts {
        var memory = ResponseParts()
        swap(&memory, &response)
        memory.removeAll(retaining: retained)
        return memory
    }

    /// - Returns: whether all parts have been read.
    private func read(
        in store: KeyValueStore, _ budget: inout ReadBudget, keeping kept: Int = .max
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
            let isComplete =
                if rest == nil, !isRangeLonger(than: kept, in: store) {
                    try readPart(response.ends.count, in: store, &budget)
                } else {
                    try measureRest(in: store, &budget)
                }
            let size = response.bodies.count + (rest?.bytes ?? 0)
            guard size <= ReadRun.responseLimit else { throw .rejected(.responseTooLarge(size)) }
            guard isComplete else { return false }
            if size <= kept, let start = rest.take()?.start {
                // The prediction was wrong. A response that is whole in memory cannot fail at a compaction.
                (walk, expectedBytes) = (start, size)
                continue
            }
            assert(walk == nil, "a part is complete before its walk has ended")
            response.ends.append(response.bodies.count)
        }
        return true
    }

    /// - Returns: whether the part is complete.
    private func readPart(
        _ number: Int, in store: KeyValueStore, _ budget: inout ReadBudget
    ) throws(StoreError) -> Bool {
        switch response.parts[number] {
        case .txn, .empty: return true
        case .put(let previous, let revision):
            let start = response.bodies.count
            appendHeader(number, revision)
            if let previous { try store.appendRow(previous, field: 2, to: &response.bodies) }
            budget.read(response.bodies.count - start)
            return true
        case .range(let command, let sees, let revision):
            if walk == nil { appendHeader(number, revision) }
            var walk = self.walk.take() ?? RangeWalk(command, at: sees)
            let isComplete = try store.appendNext(&walk, command, in: request, &budget, into: &response.bodies)
            if !isComplete { self.walk = walk }
            return isComplete
        case .deleteRange(let command, let count, let sees, let revision):
            if walk == nil {
                appendHeader(number, revision)
                if count > 0 { Wire.appendVarintField(2, UInt64(count), to: &response.bodies) }
            }
            guard command.returnsPrevious, count > 0 else { return true }
            var range = RangeCommand()
            (range.key, range.rangeEnd) = (command.key, command.rangeEnd)
            var walk = self.walk.take() ?? RangeWalk(range, at: sees)
            let isComplete = try store.appendNextInKeyOrder(
                &walk, range, in: request, field: 3, &budget, into: &response.bodies)
            if !isComplete { self.walk = walk }
            return isComplete
        }
    }

    /// Whether this is a range in key order that has, or seems to get, more than `bytes`. Megabytes that are kept cost
    /// more in page faults than it costs to look their rows up twice.
    private func isRangeLonger(than bytes: Int, in store: KeyValueStore) -> Bool {
        guard let walk, walk.sorter == nil, case .range(let command, _, _)? = response.parts.first else { return false }
        if expectedBytes == nil, walk.admitted > 0, !command.hasFilter {
            expectedBytes = response.bodies.count / walk.admitted * store.fewestResults(of: walk, command, in: request)
        }
        return max(response.bodies.count, expectedBytes ?? 0) > bytes
    }

    /// - Returns: whether the end has been reached.
    private func measureRest(
        in store: KeyValueStore, _ budget: inout ReadBudget
    ) throws(StoreError) -> Bool {
        guard case .range(let command, _, _)? = response.parts.first, var walk = walk.take() else {
            preconditionFailure("only a range that has begun is measured")
        }
        var rest = self.rest.take() ?? Rest(start: walk)
        rest.scratch.removeAll(keepingCapacity: true)
        walk.measured = 0
        let isComplete = try store.appendNext(&walk, command, in: request, &budget, into: &rest.scratch)
        assert(isComplete || budget.isSpent, "a slice ended early")
        rest.bytes += rest.scratch.count + (walk.measured ?? 0)
        self.rest = rest
        if !isComplete { self.walk = walk }
        return isComplete
    }

    private func appendHeader(_ part: Int, _ revision: Int64) {
        var header = part == 0 ? header : ResponseHeader(revision: revision)
        header.revision = revision
        header.append(to: &response.bodies)
    }
}
