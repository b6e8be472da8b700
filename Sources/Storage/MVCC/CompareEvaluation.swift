internal import Base
internal import MartletBackend
internal import MartletEtcdProto

/// Evaluates those compares of a transaction that cover key ranges. One walk over the key index serves all of them.
///
/// Each key is visited once, independent of the number of compares. The compares of each target are kept in a
/// `CompareBounds`, which drops a compare when a key violates it. The total is
/// O(keys log compares + compares log compares), and the walk can pause and resume.
public struct CompareEvaluation: Sendable {
    private enum State {
        case waiting
        case active
        case failed
        /// Every key in the compare's range has been checked, and the compare held for all of them.
        case passed(isEmpty: Bool)
    }

    private struct Member {
        let command: CompareCommand
        /// The compare's index among the transaction's compares.
        let number: Int
        var state = State.waiting
        /// The number of keys that had been seen (`keysSeen`) before the first key of this compare's range.
        var keysBefore = 0
        /// The index of the compare's target in `bounds`, or nil for an unknown target.
        let boundsIndex: Int?

        init(_ number: Int, of txn: TxnCommand) {
            self.number = number
            command = txn.compares[number]
            boundsIndex = CompareBounds.targets.firstIndex(of: command.target)
        }
    }

    private let request: [UInt8]
    private let revision: Revision
    /// Whether the transaction may change keys.
    private let isForWrite: Bool
    private var members: [Member] = []
    /// The indexes in `members` of the compares with a non-empty range, sorted by the range's start and by its end. A
    /// range without an end appears only in `byStart`.
    private var byStart: [Int] = []
    private var byEnd: [Int] = []
    private var started = 0
    private var ended = 0
    private var activeCount = 0
    private var keysSeen = 0
    /// The next key to visit; nil to continue at the start of the next range.
    private var next: [UInt8]?
    /// The compares that apply to the key being checked, grouped by target in the order of `CompareBounds.targets`.
    private var bounds: [CompareBounds] = []
    /// Whether each compare holds, keyed by its index among the transaction's compares.
    private var outcomes: [Int: Bool] = [:]

    /// Prepares to evaluate the transaction's compares of key ranges. Fails if it has none.
    /// - Parameter revision: the newest revision that the compares see.
    init?(_ txn: TxnCommand, in request: [UInt8], at revision: Revision) {
        self.request = request
        self.revision = revision
        isForWrite = !txn.isReadOnly
        // The compares of all branches are included, because it is not yet known which branches will be chosen.
        members = txn.compares.indices.filter { !txn.compares[$0].rangeEnd.isEmpty }.map { Member($0, of: txn) }
        if members.isEmpty { return nil }
        func isOpen(_ end: Range<Int>) -> Bool { end.count == 1 && request[end.lowerBound] == 0 }
        let members = members
        byStart = members.indices.filter {
            let command = members[$0].command
            return isOpen(command.rangeEnd) || compareParts(command.key, command.rangeEnd, of: request) < 0
        }
        byEnd = byStart.filter { !isOpen(members[$0].command.rangeEnd) }
        byStart.sort { compareParts(members[$0].command.key, members[$1].command.key, of: request) < 0 }
        byEnd.sort { compareParts(members[$0].command.rangeEnd, members[$1].command.rangeEnd, of: request) < 0 }
        bounds = CompareBounds.targets.map { target in
            CompareBounds(members.map(\.command).filter { $0.target == target }, in: request)
        }
    }

    /// Whether a compare of the transaction holds; nil for a compare of a single key. `step` must have returned true.
    /// - Parameter number: the index in the transaction's compares.
    func outcome(of number: Int) -> Bool? {
        precondition(!outcomes.isEmpty, "the result of a compare is used before the walk has finished")
        return outcomes[number]
    }

    // MARK: The walk

    /// Checks further keys against the compares until `budget` is spent.
    /// - Returns: whether all compares have their result.
    public mutating func step(in store: KeyValueStore, _ budget: inout ReadBudget) throws(StoreError) -> Bool {
        while activeCount > 0 || started < byStart.count {
            if budget.isSpent { return false }
            let from = next ?? Array(request[members[byStart[started]].command.key])
            next = nil
            guard try walk(in: store, from: from, &budget) else { break }
        }
        while started < byStart.count { start(byStart[started]) }
        for i in members.indices { end(i) }
        assert(activeCount == 0, "\(activeCount) compares are active after the last key")
        for member in members {
            let holds: Bool
            switch member.state {
            case .failed: holds = false
            case .passed(isEmpty: false):
                holds = member.command.target == .unknown ? member.command.result.holds(0) : true
            case .passed(isEmpty: true), .waiting, .active: holds = member.command.holdsForAbsentKey
            }
            outcomes[member.number] = holds
        }
        return true
    }

    /// Checks the keys from `from` on, until `budget` is spent or no undecided compare covers the current key.
    /// - Returns: false when the index has no further keys.
    private mutating func walk(
        in store: KeyValueStore, from: [UInt8], _ budget: inout ReadBudget
    ) throws(StoreError) -> Bool {
        let index = store.index
        var goesOn = false
        let noEnd: [UInt8] = [0]
        try index.forEachRun(from: from.span.bytes, to: noEnd.span.bytes) { (leaf, slots) throws(StoreError) -> Bool in
            for slot in slots {
                budget.visit()
                let record = index.leaves[leaf].records[slot]
                guard let visible = index.visible(record, at: revision) else { continue }
                reach(index.leaves[leaf].keys, slot)
                if activeCount > 0 { try check(record, visible, in: store, &budget) }
                if activeCount == 0 || budget.isSpent {
                    goesOn = true
                    if activeCount > 0 { next = Array(index.leaves[leaf].keys.key(at: slot)) + [0] }
                    return false
                }
            }
            return true
        }
        return goesOn
    }

    /// Activates the compares whose range starts at or before the key in `slot`, and ends those whose range ends there
    /// or earlier.
    private mutating func reach(_ keys: KeyBlock, _ slot: Int) {
        func isReached(_ range: Range<Int>) -> Bool {
            keys.compare(slot, to: request.span.bytes.extracting(range)) >= 0
        }
        while started < byStart.count, isReached(members[byStart[started]].command.key) { start(byStart[started]) }
        while ended < byEnd.count, isReached(members[byEnd[ended]].command.rangeEnd) {
            end(byEnd[ended])
            ended += 1
        }
    }

    private mutating func start(_ member: Int) {
        guard case .waiting = members[member].state else { preconditionFailure("compare \(member) begins twice") }
        started += 1
        members[member].state = .active
        members[member].keysBefore = keysSeen
        activeCount += 1
        if let target = members[member].boundsIndex { bounds[target].add(members[member].command, member, in: request) }
    }

    private mutating func end(_ member: Int) {
        settle(member, as: .passed(isEmpty: members[member].keysBefore == keysSeen))
    }

    /// Records the result of an active compare and deactivates it.
    private mutating func settle(_ member: Int, as state: State) {
        guard case .active = members[member].state else { return }
        members[member].state = state
        activeCount -= 1
        if let target = members[member].boundsIndex { bounds[target].activeCount -= 1 }
        assert(activeCount >= 0 && bounds.allSatisfy { $0.activeCount >= 0 }, "compare \(member) has ended twice")
    }

    private mutating func check(
        _ record: KeyRecord, _ visible: VisibleRevision, in store: KeyValueStore, _ budget: inout ReadBudget
    ) throws(StoreError) {
        assert(activeCount > 0, "a key is checked for no compare")
        keysSeen += 1
        var row = StoredKeyValue(
            createRevision: visible.created, modRevision: visible.modified.main, version: visible.version, lease: 0)
        let comparesValues = bounds[CompareBounds.valueIndex].activeCount > 0
        let comparesLeases = bounds[CompareBounds.leaseIndex].activeCount > 0
        if !visible.isNewest || comparesValues || comparesLeases && record.hasLease {
            row = try store.readRow(visible.modified, forWrite: isForWrite)
            budget.read(store.scratch.count)
        }
        for i in bounds.indices where bounds[i].activeCount > 0 {
            budget.visit()
            let broken =
                switch CompareBounds.targets[i] {
                case .version: bounds[i].broken(by: row.version)
                case .createRevision: bounds[i].broken(by: row.createRevision)
                case .modRevision: bounds[i].broken(by: row.modRevision)
                case .lease: bounds[i].broken(by: row.lease)
                case .value: bounds[i].broken(by: store.scratch[row.value], in: request)
                case .unknown: [Int]()
                }
            for member in broken { settle(member, as: .failed) }
        }
    }
}
