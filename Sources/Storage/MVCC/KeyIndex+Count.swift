internal import Base

// Every page of a list reports how many keys follow it, so nodes know how many keys exist below them.
extension KeyIndex {
    /// A summary of some keys.
    struct Tally: Sendable {
        /// Keys whose newest revision is no tombstone.
        var live: Int = 0
        /// None of the keys was created or deleted after this main revision. Updates do not move it.
        var changed: Int64 = 0
        /// Keys of which a compaction may remove something: an older revision, or their tombstone.
        var withHistory: Int = 0
        /// Bounds of the create revisions of the keys that exist.
        var created: CreationBounds = CreationBounds()

        init() {}

        init(_ record: KeyRecord) {
            live = record.isTombstone ? 0 : 1
            changed = record.created > 0 ? record.created : record.modifiedMain
            withHistory = record.history != 0 || record.isTombstone ? 1 : 0
            if !record.isTombstone { created = CreationBounds(oldest: record.created, newest: record.created) }
        }

        mutating func add(_ other: Tally) {
            live += other.live
            withHistory += other.withHistory
            changed = max(changed, other.changed)
            created.add(other.created)
        }

        /// The keys that exist for a read that sees everything through `revision`; nil if that is not `live`.
        func count(at revision: Revision) -> Int? {
            changed < revision.main || changed == revision.main && revision.sub == .max ? live : nil
        }
    }

    /// - Parameter level: 0 for a leaf, one more for each branch above it.
    func tally(of node: Int, level: Int) -> Tally { level == 0 ? leaves[node].tally : branches[node].tally }

    mutating func setParent(of node: Int, level: Int, to parent: Int) {
        if level == 0 { leaves[node].parent = parent } else { branches[node].parent = parent }
    }

    /// Restores invariant 4 after children have moved into or out of a branch.
    mutating func adoptChildren(of branch: Int, level: Int) {
        var sum: Tally = Tally()
        for child in branches[branch].children {
            setParent(of: child, level: level - 1, to: branch)
            sum.add(tally(of: child, level: level - 1))
        }
        branches[branch].tally = sum
    }

    mutating func add(_ change: Tally, above leaf: Int) {
        var branch: Int = leaves[leaf].parent
        while branch >= 0 {
            branches[branch].tally.add(change)
            branch = branches[branch].parent
        }
    }

    /// The progress of a count.
    struct Count {
        let revision: Revision
        var budget: ReadBudget
        var keys: Int = 0
        /// Where to continue, if the budget did not suffice.
        var next: [UInt8]?
    }

    /// Counts the keys of a range that exist at a revision; at least those of one leaf, whatever the budget is.
    /// - Parameter end: as in a request.
    /// - Complexity: O(log n), and as much again for each key that was created or deleted after the revision.
    func count(from start: RawSpan, to end: RawSpan, _ count: inout Count) {
        if end.byteCount == 0 {
            count.budget.visit()
            if let record = record(of: start), visible(record, at: count.revision) != nil { count.keys += 1 }
            return
        }
        let isOpen: Bool = end.byteCount == 1 && end.byte(0) == 0
        guard isOpen || compareBytes(start, end) < 0 else { return }
        self.count(below: root, level: height, start, end, holdsStart: true, holdsEnd: !isOpen, &count)
    }

    private func count(
        below node: Int, level: Int, _ start: RawSpan, _ end: RawSpan, holdsStart: Bool, holdsEnd: Bool,
        _ count: inout Count
    ) {
        guard level > 0 else {
            if !holdsStart, count.budget.isSpent, leaves[node].count > 0 {
                count.next = Array(leaves[node].keys.key(at: 0))
                return
            }
            let first: Int = holdsStart ? leaves[node].keys.search(start).position : 0
            for slot in first..<(holdsEnd ? leaves[node].keys.search(end).position : leaves[node].count) {
                let record: KeyRecord = leaves[node].records[slot]
                count.budget.visit()
                count.keys +=
                    Tally(record).count(at: count.revision) ?? (visible(record, at: count.revision) == nil ? 0 : 1)
            }
            return
        }
        let first: Int = holdsStart ? child(of: node, for: start) : 0
        let last: Int = holdsEnd ? child(of: node, for: end) : branches[node].children.count - 1
        for number in first...last {
            let child: Int = branches[node].children[number]
            let hasStart = holdsStart && number == first
            let hasEnd = holdsEnd && number == last
            if !hasStart, !hasEnd, let keys = tally(of: child, level: level - 1).count(at: count.revision) {
                count.budget.visit()
                count.keys += keys
                continue
            }
            self.count(below: child, level: level - 1, start, end, holdsStart: hasStart, holdsEnd: hasEnd, &count)
            if count.next != nil { return }
        }
    }
}
