package import Base
internal import MartletBackend
internal import MartletEtcdProto

/// Predicts which rows of the backend's file a read will need before it next pauses, so that they can be prefetched.
/// The prediction uses only the index, and lists the rows in the order of the read. A wrong prediction costs only
/// speed.
package struct RowsAhead {
    package private(set) var rows: [Revision] = []
    private let store: KeyValueStore
    private let firstBuffered: Revision
    private var budget: ReadBudget

    /// Creates an empty prediction.
    /// - Parameter units: the work that the read may do before it next pauses, in units of `ReadBudget`.
    package init(in store: KeyValueStore, units: Int) {
        self.store = store
        firstBuffered = store.backend.firstBufferedRow ?? .end(of: .max)
        budget = ReadBudget(units: units)
    }

    /// Adds the rows that an encoded `RangeRequest` will read.
    package mutating func add(range request: [UInt8]) {
        if let command = try? RangeCommand(request) { add(command, in: request) }
    }

    /// Adds the rows that an encoded `TxnRequest` may read in either of its branches.
    package mutating func add(txn request: [UInt8]) {
        guard let command = try? TxnCommand(request) else { return }
        for compare in command.compares where compare.target == .value || compare.target == .lease {
            var range: RangeCommand = RangeCommand()
            range.key = compare.key
            range.rangeEnd = compare.rangeEnd
            add(range, in: request)
        }
        for case .range(let range) in command.operations { add(range, in: request) }
    }

    package mutating func add(_ cursor: RangeCursor) {
        add(cursor.response, in: cursor.request, from: cursor.position)
    }

    package mutating func add(_ run: ReadRun) { run.addRows(to: &self) }

    mutating func add(_ response: ResponseParts, in request: [UInt8], from position: ResponseParts.Position) {
        var begun: RangeWalk? = position.walk
        for number in position.part..<response.parts.count {
            let walk: RangeWalk? = begun.take() ?? response.orders[number]
            if let (command, sees) = response.parts[number].walkedRange {
                add(command, in: request, from: walk ?? RangeWalk(command, at: sees))
            } else if case .put(let previous?, _) = response.parts[number] {
                add(row: previous)
            }
        }
    }

    private mutating func add(row: Revision) {
        if row < firstBuffered, !budget.isSpent { rows.append(row) }
        budget.read(0)
    }

    private mutating func add(_ command: RangeCommand, in request: [UInt8]) {
        guard let revision = try? store.resolve(command.revision) else { return }
        add(command, in: request, from: RangeWalk(command, at: revision))
    }

    private mutating func add(_ command: RangeCommand, in request: [UInt8], from walk: RangeWalk) {
        if let sorter = walk.sorter, walk.hasSeenAll {
            for place in sorter.sent..<max(sorter.items.count, sorter.order.count) {
                if budget.isSpent { return }
                add(row: sorter.order.isEmpty ? sorter.items[place].modified : sorter.order[place])
            }
            return
        }
        if walk.onlyCounts || budget.isSpent { return }
        let isSorted: Bool = walk.sorter != nil
        // A sort with a limit returns few of the keys that it visits, so it needs their rows only to sort by value.
        let needsValues: Bool =
            isSorted ? command.sortTarget == .value || command.resultLimit == .max : !command.keysOnly
        var results: Int = isSorted ? .max : command.resultLimit - walk.admitted
        let index: KeyIndex = store.index
        let start: [UInt8] = walk.next ?? Array(request[command.key])
        index.forEachRun(from: start.span.bytes, to: request.span.bytes.extracting(command.rangeEnd)) { leaf, slots in
            for slot in slots {
                guard results > 0, !budget.isSpent else { return false }
                budget.visit()
                guard let key = index.visible(index.leaves[leaf].records[slot], at: walk.revision),
                    !key.isNewest || command.admits(modified: key.modified.main, created: key.created)
                else { continue }
                if needsValues || !key.isNewest { add(row: key.modified) }
                results -= 1
            }
            return true
        }
    }
}
