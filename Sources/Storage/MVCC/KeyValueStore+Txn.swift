internal import Base
internal import MartletBackend
public import MartletEtcdProto

extension KeyValueStore {
    /// Executes a transaction and appends an encoded `TxnResponse`. Its reads have no time limit.
    ///
    /// All compares, including those of nested transactions on the chosen path, see the state before the transaction.
    /// Then all operations on that path are checked, and only then executed in order. On an error neither the store nor
    /// `out` is changed.
    public func txn(
        _ command: TxnCommand, in bytes: [UInt8], header: ResponseHeader, into out: inout [UInt8]
    ) throws(StoreError) {
        var budget = ReadBudget(units: .max)
        let run = try beginTxn(command, in: bytes, header: header, &budget, into: &out)
        precondition(run == nil, "a budget without end is spent")
    }

    /// Executes the changes of a transaction like `txn`, but only as many of its reads as `budget` allows.
    /// - Parameters:
    ///   - evaluation: the finished evaluation of the compares, if there was one. No entry may have been applied since
    ///     it began.
    ///   - isAwaited: whether a client waits for the response. If not, reads that only serve the response are skipped;
    ///     their revisions are still checked.
    /// - Returns: nil if the whole response was appended to `out`. Otherwise nothing is appended, and the returned
    ///   `ReadRun` performs the remaining reads.
    public func beginTxn(
        _ command: TxnCommand, in bytes: [UInt8], header: ResponseHeader, after evaluation: CompareEvaluation? = nil,
        isAwaited: Bool = true, _ budget: inout ReadBudget, into out: inout [UInt8]
    ) throws(StoreError) -> ReadRun? {
        precondition(changes == 0 && !isWriting, "a transaction inside another")
        let path = try checkedPath(of: command, in: bytes, after: evaluation)
        try checkRanges(command, path)

        if command.txns[0].success.count + command.txns[0].failure.count > 1 { counters.txns += 1 }
        var execution = TxnExecution(
            command: command, path: path, bytes: bytes, header: header, walk: TxnWalk(command, path),
            response: isAwaited ? takeSpareResponse() : nil)
        execution.response?.parts.append(.txn(succeeded: path.succeeded[0], end: 0))
        return try execute(consume execution, &budget, into: &out)
    }

    /// Begins to evaluate a transaction's compares of key ranges at the current revision. Returns nil if it has no such
    /// compare.
    public func beginCompares(_ command: TxnCommand, in bytes: [UInt8]) -> CompareEvaluation? {
        CompareEvaluation(command, in: bytes, at: .end(of: currentRevision))
    }

    /// Decodes and executes a read-only `TxnRequest`, and pauses when `budget` is spent.
    /// - Returns: nil if the whole response was appended to `out`. Otherwise nothing is appended, and the returned
    ///   `ReadRun` performs the remaining reads.
    public func beginReadOnlyTxn(
        _ request: [UInt8], header: ResponseHeader, _ budget: inout ReadBudget, into out: inout [UInt8]
    ) throws(StoreError) -> ReadRun? {
        let command = try decoding { () throws(WireError) in try TxnCommand(request) }
        return try beginReadOnlyTxn(command, in: request, header: header, &budget, into: &out)
    }

    /// Executes a read-only transaction that is already decoded, and pauses when `budget` is spent.
    /// - Returns: nil if the whole response was appended to `out`. Otherwise nothing is appended, and the returned
    ///   `ReadRun` performs the remaining reads.
    public func beginReadOnlyTxn(
        _ command: TxnCommand, in request: [UInt8], header: ResponseHeader, _ budget: inout ReadBudget,
        into out: inout [UInt8]
    ) throws(StoreError) -> ReadRun? {
        guard command.isReadOnly else { throw .malformed(.outOfRange(field: 2)) }
        if command.txns[0].success.count + command.txns[0].failure.count > 1 { counters.txns += 1 }
        return try finish(ReadRun(request, header, command, at: currentRevision, in: self), &budget, into: &out)
    }

    /// Chooses the branch of a read-only transaction, and returns its response as a list of reads to perform.
    /// - Parameter evaluation: the finished evaluation of the compares of key ranges, if there are any.
    func readOnlyResponse(
        _ command: TxnCommand, in bytes: [UInt8], at revision: Int64, _ evaluation: CompareEvaluation?
    ) throws(StoreError) -> ResponseParts {
        precondition(command.isReadOnly, "a transaction with changes is executed as a read")
        let path = try choosePath(command, in: bytes, at: .end(of: revision), evaluation)
        try checkRanges(command, path)
        var response = takeSpareResponse()
        let branch = command.operations[path.branch(of: 0, in: command)]
        response.parts.append(.txn(succeeded: path.succeeded[0], end: branch.count + 1))
        for case .range(let range) in branch {
            counters.ranges += 1
            let sees = Revision.end(of: range.revision > 0 ? range.revision : revision)
            response.parts.append(.range(range, sees: sees, revision: revision))
        }
        return response
    }

    // MARK: Before execution

    /// Performs the reads that decide the outcome of a `TxnRequest` as a dry run, which changes nothing.
    package func dryRunTxn(_ request: [UInt8]) throws(StoreError) {
        guard !isWriting else { return }
        let command = try decoding { () throws(WireError) in try TxnCommand(request) }
        _ = try checkedPath(of: command, in: request, after: nil)
    }

    /// Performs the reads that decide the outcome of a `PutRequest` as a dry run, which changes nothing.
    package func dryRunPut(_ request: [UInt8]) throws(StoreError) {
        guard !isWriting else { return }
        try check(try decoding { () throws(WireError) in try PutCommand(request) }, in: request)
    }

    /// Returns the branches that a transaction takes, and throws if one of their puts cannot be executed.
    /// - Parameter evaluation: the finished evaluation of the compares of key ranges, or nil to evaluate them here.
    private func checkedPath(
        of command: TxnCommand, in bytes: [UInt8], after evaluation: CompareEvaluation?
    ) throws(StoreError) -> TxnPath {
        var evaluation = evaluation
        if evaluation == nil {
            evaluation = beginCompares(command, in: bytes)
            var unlimited = ReadBudget(units: .max)
            while try evaluation?.step(in: self, &unlimited) == false {}
        }
        let path = try choosePath(command, in: bytes, at: .end(of: currentRevision), evaluation)
        if !command.isReadOnly { try checkPuts(command, path, in: bytes) }
        return path
    }

    /// Evaluates the compares of a transaction and of the nested ones in its chosen branch.
    private func choosePath(
        _ command: TxnCommand, in bytes: [UInt8], at revision: Revision, _ evaluation: CompareEvaluation?
    ) throws(StoreError) -> TxnPath {
        var path = TxnPath(succeeded: [Bool](repeating: false, count: command.txns.count))
        // A nested transaction is evaluated only if it is in a chosen branch. In `command.txns` it comes after the
        // transaction that contains it, so one pass is enough.
        var isReached = command.txns.count > 1 ? [Bool](repeating: false, count: command.txns.count) : []
        for index in command.txns.indices where index == 0 || isReached[index] {
            let txn = command.txns[index]
            var holds = true
            for number in txn.compares where holds {
                if let outcome = evaluation?.outcome(of: number) {
                    holds = outcome
                } else {
                    holds = try evaluate(
                        command.compares[number], in: bytes, at: revision, forWrite: !command.isReadOnly)
                }
            }
            path.succeeded[index] = holds
            if isReached.isEmpty { break }
            for case .txn(let nested) in command.operations[holds ? txn.success : txn.failure] {
                isReached[nested] = true
            }
        }
        return path
    }

    private func checkPuts(_ command: TxnCommand, _ path: TxnPath, in bytes: [UInt8]) throws(StoreError) {
        var walk = TxnWalk(command, path)
        while let step = walk.next(in: command, path) {
            if case .operation(.put(let put)) = step { try check(put, in: bytes) }
        }
    }

    private func check(_ put: PutCommand, in bytes: [UInt8]) throws(StoreError) {
        if put.ignoresValue || put.ignoresLease {
            guard let record = index.record(of: bytes.span.bytes.extracting(put.key)), !record.isTombstone else {
                throw .rejected(.keyNotFound)
            }
            // Read the row now, so that a damaged row fails the transaction before its first change.
            _ = try readRow(record.modified, forWrite: true)
        }
        if put.lease != 0, leases[LeaseID(put.lease)] == nil { throw .rejected(.leaseNotFound) }
    }

    private func checkRanges(_ command: TxnCommand, _ path: TxnPath) throws(StoreError) {
        var walk = TxnWalk(command, path)
        while let step = walk.next(in: command, path) {
            guard case .operation(.range(let range)) = step, range.revision != 0 else { continue }
            if range.revision > currentRevision { throw .rejected(.futureRevision) }
            // Unlike outside of a transaction, a negative revision counts as compacted.
            if range.revision < compactRevision { throw .rejected(.compacted) }
        }
    }

    // MARK: Execution

    /// Executes the remaining operations of a transaction's chosen branch. Reads are first only listed, each with the
    /// revision that it must see, and are performed when the response is built.
    func execute(_ execution: consuming TxnExecution, _ budget: inout ReadBudget, into out: inout [UInt8])
        throws(StoreError) -> ReadRun?
    {
        var txn: TxnExecution = consume execution
        while true {
            if var deletion = txn.deletion.take() {
                guard delete(&deletion, in: txn.bytes, &budget) else {
                    txn.deletion = deletion
                    pause(.txn(txn))
                    return nil
                }
                txn.response?.parts.append(
                    .deleteRange(deletion.command, count: deletion.count, sees: deletion.sees, revision: readRevision))
            }
            guard let step = txn.walk.next(in: txn.command, txn.path) else { break }
            try perform(step, &txn)
        }
        precondition(txn.open.isEmpty, "\(txn.open.count) nested transactions have not ended")
        precondition(changes == 0 || !txn.command.isReadOnly, "a transaction without changes has made \(changes)")
        let before: Int64 = currentRevision
        var header: ResponseHeader = txn.header
        header.revision = readRevision
        endTransaction()
        guard var response = txn.response.take() else { return nil }
        response.parts[0] = .txn(succeeded: txn.path.succeeded[0], end: response.parts.count)
        return try finish(ReadRun(txn.bytes, header, keeping: before, response), &budget, into: &out)
    }

    private func perform(_ step: TxnWalk.Step, _ txn: inout TxnExecution) throws(StoreError) {
        switch step {
        case .operation(.range(let range)):
            guard txn.response != nil else { return }
            counters.ranges += 1
            txn.response?.parts.append(.range(range, sees: try resolve(range.revision), revision: readRevision))
        case .operation(.put(let put)):
            let previous = try executePut(put, in: txn.bytes)
            txn.response?.parts.append(.put(previous: put.returnsPrevious ? previous : nil, revision: readRevision))
        case .operation(.deleteRange(let delete)): txn.deletion = RangeDeletion(delete, sees: try resolve(0))
        case .operation(.empty), .operation(.txn): txn.response?.parts.append(.empty)
        case .begin:
            txn.open.append(txn.response?.parts.count ?? 0)
            txn.response?.parts.append(.txn(succeeded: false, end: 0))
        case .end(let nested):
            guard let own = txn.open.popLast(), let end = txn.response?.parts.count else { return }
            let succeeded: Bool = txn.path.succeeded[nested]
            txn.response?.parts[own] = .txn(succeeded: succeeded, end: end)
        }
    }
}

/// The progress of a transaction's operations.
struct TxnExecution {
    let command: TxnCommand
    let path: TxnPath
    let bytes: [UInt8]
    let header: ResponseHeader
    var walk: TxnWalk
    /// The response that is being collected, or nil if no client waits for it.
    var response: ResponseParts?
    /// The indexes in `response.parts` of the nested transactions that have begun but not ended. When one ends, its
    /// element is updated with the index at which its operations end.
    var open: [Int] = []
    var deletion: RangeDeletion?
}

// MARK: - Compares

extension KeyValueStore {
    /// Whether a compare of a single key holds at `revision`.
    /// - Parameter forWrite: whether the compare's transaction may change keys.
    private func evaluate(
        _ compare: CompareCommand, in bytes: [UInt8], at revision: Revision, forWrite: @autoclosure () -> Bool
    ) throws(StoreError) -> Bool {
        assert(compare.rangeEnd.isEmpty, "a compare of a range is evaluated for its first key")
        guard let record = index.record(of: bytes.span.bytes.extracting(compare.key)),
            let visible = index.visible(record, at: revision)
        else { return compare.holdsForAbsentKey }
        switch compare.target {
        case .version where visible.isNewest: return compare.result.holds(visible.version, compare.givenNumber)
        case .createRevision where visible.isNewest: return compare.result.holds(visible.created, compare.givenNumber)
        case .modRevision: return compare.result.holds(visible.modified.main, compare.givenNumber)
        case .lease where visible.isNewest && !record.hasLease: return compare.result.holds(0, compare.givenNumber)
        // As in etcd, an unknown target compares as equal to any operand.
        case .unknown: return compare.result.holds(0)
        case .version, .createRevision, .lease, .value: break
        }
        let row = try readRow(visible.modified, forWrite: forWrite())
        switch compare.target {
        case .version: return compare.result.holds(row.version, compare.givenNumber)
        case .createRevision: return compare.result.holds(row.createRevision, compare.givenNumber)
        case .lease: return compare.result.holds(row.lease, compare.givenNumber)
        default:
            let stored = scratch
            return compare.result.holds(
                compareBytes(
                    stored.span.bytes.extracting(row.value), bytes.span.bytes.extracting(compare.givenValue)))
        }
    }
}

// MARK: - The chosen path

/// Which branch each transaction takes.
struct TxnPath {
    /// Whether the compares of each transaction held, by its index in the command. The value is meaningless for a
    /// transaction that is not reached.
    var succeeded: [Bool]

    func branch(of txn: Int, in command: TxnCommand) -> Range<Int> {
        assert(succeeded.count == command.txns.count, "the path of another transaction")
        return succeeded[txn] ? command.txns[txn].success : command.txns[txn].failure
    }
}

/// Iterates over the operations that a transaction executes, in order, without recursion.
struct TxnWalk {
    enum Step {
        /// Any operation except a nested transaction.
        case operation(TxnCommand.Operation)
        /// The operations of a nested transaction follow.
        case begin
        /// This nested transaction has no more operations.
        case end(txn: Int)
    }

    /// The remaining operations of the current transaction's branch.
    private var left: Range<Int>
    private var txn = 0
    private var outer: [(txn: Int, left: Range<Int>)] = []

    init(_ command: TxnCommand, _ path: TxnPath) { left = path.branch(of: 0, in: command) }

    mutating func next(in command: TxnCommand, _ path: TxnPath) -> Step? {
        guard let index = left.first else {
            guard let (holder, rest) = outer.popLast() else { return nil }
            defer {
                txn = holder
                left = rest
            }
            return .end(txn: txn)
        }
        left.removeFirst()
        guard case .txn(let nested) = command.operations[index] else { return .operation(command.operations[index]) }
        assert(nested > txn, "transaction \(nested) stands before \(txn), which holds it")
        outer.append((txn, left))
        txn = nested
        left = path.branch(of: nested, in: command)
        return .begin
    }
}
