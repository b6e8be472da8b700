internal import Base

// Every step of a lock or an election asks for the oldest or the newest key of its queue. Each node of the index keeps
// bounds on the create revisions below it, so that such a request need not visit the whole queue.
extension KeyIndex {
    /// The lowest and highest create revision in a group of existing keys. Deleting a key leaves the bounds too wide,
    /// which is safe. The next search that visits the group narrows the bounds again.
    struct CreationBounds: Sendable {
        var oldest: Int64 = .max
        var newest: Int64 = .min

        mutating func add(_ other: CreationBounds) {
            oldest = min(oldest, other.oldest)
            newest = max(newest, other.newest)
        }
    }

    /// A search for the first few keys of a range in the order of their creation. Keys that were created at the same
    /// revision are in key order.
    struct CreationSearch {
        struct Match {
            /// The key's place in the search's order: a lower rank comes first.
            let rank: Int64
            let key: ArraySlice<UInt8>
            let visible: VisibleRevision
        }

        let revision: Revision
        /// The create revisions that the request's filters admit.
        let admitted: CreationBounds
        let isDescending: Bool
        /// The number of keys that are searched for.
        let wanted: Int
        var budget: ReadBudget
        /// The best keys so far, in the search's order.
        var matches: [Match] = []

        /// Returns the lowest rank (the earliest place in the search's order) that a key created within `bounds` can
        /// have. Returns nil if no such key can be among the results.
        fileprivate func rank(within bounds: CreationBounds) -> Int64? {
            let oldest = max(bounds.oldest, admitted.oldest)
            let newest = min(bounds.newest, admitted.newest)
            guard oldest <= newest else { return nil }
            // The bitwise complement reverses the order, and unlike a negation it cannot overflow.
            let rank = isDescending ? ~newest : oldest
            return matches.count == wanted && rank > matches[wanted - 1].rank ? nil : rank
        }

        fileprivate mutating func add(_ match: Match) {
            let place = matches.firstIndex {
                $0.rank == match.rank ? match.key.lexicographicallyPrecedes($0.key) : match.rank < $0.rank
            }
            matches.insert(match, at: place ?? matches.count)
            if matches.count > wanted { matches.removeLast() }
        }
    }

    /// Finds the oldest or newest keys of a range by create revision, and stores them in `search.matches`. It visits
    /// the most promising nodes first, and skips those that cannot improve on what it has found.
    /// - Parameter end: the request's `range_end`, which must not be empty.
    /// - Returns: false if `search.budget` is spent, or if a key has been deleted since the search's revision. The
    ///   index does not know when such a key was created. The matches are then incomplete.
    /// - Complexity: O(log n) for each match, and for each key that the filters exclude although it comes earlier.
    mutating func search(from start: RawSpan, to end: RawSpan, _ search: inout CreationSearch) -> Bool {
        let isOpen: Bool = end.byteCount == 1 && end.byte(0) == 0
        guard isOpen || compareBytes(start, end) < 0 else { return true }
        return self.search(below: root, level: height, start, end, holdsStart: true, holdsEnd: !isOpen, &search)
    }

    private mutating func search(
        below node: Int, level: Int, _ start: RawSpan, _ end: RawSpan, holdsStart: Bool, holdsEnd: Bool,
        _ search: inout CreationSearch
    ) -> Bool {
        if search.budget.isSpent { return false }
        defer { narrowBounds(of: node, level: level) }
        guard level > 0 else {
            let first = holdsStart ? leaves[node].keys.search(start).position : 0
            let stop = holdsEnd ? leaves[node].keys.search(end).position : leaves[node].count
            return self.search(leaf: node, slots: first..<stop, &search)
        }
        let first = holdsStart ? child(of: node, for: start) : 0
        let last = holdsEnd ? child(of: node, for: end) : branches[node].children.count - 1
        var promising: [(rank: Int64, number: Int)] = []
        for number in first...last {
            search.budget.visit()
            guard let rank = rank(of: branches[node].children[number], level: level - 1, search) else { continue }
            promising.append((rank, number))
        }
        for (_, number) in promising.sorted(by: <) {
            let child = branches[node].children[number]
            // Check the child again: the keys found in its siblings may all come before any key that it can hold.
            guard rank(of: child, level: level - 1, search) != nil else { continue }
            let isComplete = self.search(
                below: child, level: level - 1, start, end, holdsStart: holdsStart && number == first,
                holdsEnd: holdsEnd && number == last, &search)
            guard isComplete else { return false }
        }
        return true
    }

    private func search(leaf: Int, slots: Range<Int>, _ search: inout CreationSearch) -> Bool {
        for slot in slots {
            search.budget.visit()
            let record = leaves[leaf].records[slot]
            guard let visible = visible(record, at: search.revision) else { continue }
            let tally = Tally(record)
            let isSameGeneration = visible.isNewest || tally.count(at: search.revision) != nil
            guard isSameGeneration else { return false }
            guard let rank = search.rank(within: tally.created) else { continue }
            search.add(CreationSearch.Match(rank: rank, key: leaves[leaf].keys.key(at: slot), visible: visible))
        }
        return true
    }

    /// Returns the lowest rank (the earliest place in the search's order) that a key below `node` can have, or nil if
    /// the search can skip the node. A node's summary describes the keys that exist now. So a node is never skipped if
    /// its keys were created or deleted after the search's revision.
    private func rank(of node: Int, level: Int, _ search: CreationSearch) -> Int64? {
        let tally = tally(of: node, level: level)
        return tally.count(at: search.revision) == nil ? .min : search.rank(within: tally.created)
    }

    private mutating func narrowBounds(of node: Int, level: Int) {
        var bounds = CreationBounds()
        if level == 0 {
            for record in leaves[node].records { bounds.add(Tally(record).created) }
            leaves[node].tally.created = bounds
        } else {
            for child in branches[node].children { bounds.add(tally(of: child, level: level - 1).created) }
            branches[node].tally.created = bounds
        }
    }
}
