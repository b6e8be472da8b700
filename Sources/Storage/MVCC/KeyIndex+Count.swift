internal import Base

// Every page of a paginated range reports how many keys follow it. To make that cheap, each node of the index keeps a
// count of the keys below it.
extension KeyIndex {
    /// A summary of the keys below one node of the index, which lets counts, searches and compactions skip the node.
    struct Tally: Sendable {
        /// The number of keys whose newest revision is not a tombstone.
        var live: Int = 0
        /// The size of those keys and their current values.
        var bytes: Int = 0
        /// A main revision after which no key below this node was created or deleted. Updates of a key do not raise it.
        var changed: Int64 = 0
        /// The number of keys of which a compaction may remove something: an older revision, or their tombstone.
        var withHistory: Int = 0
        /// Bounds of the create revisions of the keys that exist.
        var created: CreationBounds = CreationBounds()

        init() {}

        init(_ record: KeyRecord) {
            live = record.isTombstone ? 0 : 1
            bytes = record.bytes
            changed = record.created > 0 ? record.created : record.modifiedMain
            withHistory = record.history != 0 || record.isTombstone ? 1 : 0
            if !record.isTombstone { created = CreationBounds(oldest: record.created, newest: record.created) }
        }

        mutating func add(_ other: Tally) {
            live += other.live
            bytes += other.bytes
            withHistory += other.withHistory
            changed = max(changed, other.changed)
            created.add(other.created)
        }

        /// Returns the number of keys that exist at `revision`, or nil if keys may have been created or deleted since,
        /// so that `live` does not apply.
        func count(at revision: Revision) -> Int? {
            changed < revision.main || changed == revision.main && revision.sub == .max ? live : nil
        }
    }

    /// Returns the tally of a leaf or a branch.
    /// - Parameter level: 0 for a leaf, one more for each branch above it.
    func tally(of node: Int, level: Int) -> Tally { level == 0 ? leaves[node].tally : branches[node].tally }

    mutating func setParent(of node: Int, level: Int, to parent: Int) {
        if level == 0 { leaves[node].parent = parent } else { branches[node].parent = parent }
    }

    /// Recomputes a branch's summary of the keys below it (`tally`) and its children's parent links. Call it after
    /// children have moved into or out of the branch.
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

    /// The progress of counting the keys of a range. The count pauses when `budget` is spent, and can be resumed.
    struct Count {
        let revision: Revision
        var budget: ReadBudget
        var keys: Int = 0
        /// The key at which to resume, if the count has paused because `budget` was spent.
        var next: [UInt8]?
    }

    /// Counts the keys of a range that exist at a revision. It counts at least one leaf, even if `count.budget` is
    /// spent.
    /// - Parameter end: the `range_end` of a request.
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
