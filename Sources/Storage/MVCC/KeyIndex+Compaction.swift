internal import Base

extension KeyIndex {
    /// Removes from the index some of the revisions that a compaction at `revision` drops. It visits only the leaves
    /// whose keys have older revisions or tombstones.
    /// - Parameters:
    ///   - start: the key at which to begin; empty in the first call.
    ///   - limit: the number of keys with older revisions or tombstones after which the call ends, at the end of a
    ///     leaf.
    /// - Returns: the `start` for the next call; nil when all keys are done.
    mutating func compact(at revision: Int64, from start: [UInt8], limit: Int, dropping rows: inout DroppedRows)
        -> [UInt8]?
    {
        var next: [UInt8]? = start
        var visited = 0
        while let key = next, visited < limit {
            guard let (path, leaf) = firstLeafWithHistory(from: key) else { return nil }
            // Find the next leaf's key before this leaf changes, because the next leaf may be merged into this one.
            next = nextLeafKey(path)
            visited += leaves[leaf].tally.withHistory
            compactLeaf(leaf, at: revision, &rows)
            rebalance(path, leaf)
        }
        precondition(liveCount <= count, "a compaction at \(revision) has removed live keys")
        return next
    }

    /// Whether any key has a revision that is not after `revision`. O(keys) when none does.
    func hasRevision(through revision: Int64) -> Bool {
        leaves.contains { leaf in
            leaf.records.contains {
                $0.modifiedMain <= revision || history.newest(in: $0.history, through: revision) != nil
            }
        }
    }

    /// Returns the first leaf that has a key with an older revision or a tombstone, and the path to that leaf. The
    /// search begins at the leaf that covers `key`. O(log n).
    private func firstLeafWithHistory(from key: [UInt8]) -> (path: [Step], leaf: Int)? {
        var path: [Step] = path(to: key.span.bytes)
        var node: Int = path.last.map { branches[$0.branch].children[$0.child] } ?? root
        while true {
            if tally(of: node, level: height - path.count).withHistory > 0 {
                if path.count == height { return (path, node) }
                path.append(Step(branch: node, child: 0))
            } else {
                while let last = path.last, last.child + 1 == branches[last.branch].children.count { path.removeLast() }
                if path.isEmpty { return nil }
                path[path.count - 1].child += 1
            }
            node = branches[path[path.count - 1].branch].children[path[path.count - 1].child]
        }
    }

    /// The smallest separator after the leaf at the end of `path`: every key of the next leaf is at or after it.
    private func nextLeafKey(_ path: [Step]) -> [UInt8]? {
        for step in path.reversed() where step.child < branches[step.branch].separators.count {
            return Array(branches[step.branch].separators.key(at: step.child))
        }
        return nil
    }

    private mutating func compactLeaf(_ leaf: Int, at revision: Int64, _ rows: inout DroppedRows) {
        var remaining: [Int] = []
        var change: Tally = Tally()
        change.withHistory = -leaves[leaf].tally.withHistory
        for slot in 0..<leaves[leaf].count {
            var record = leaves[leaf].records[slot]
            if record.modifiedMain <= revision {
                history.collect(record.history, through: record.modified, into: &rows)
                history.release(exchange(&record.history, with: 0))
                if record.isTombstone, record.modifiedMain < revision {
                    rows.add(RevisionHistory.Entry(main: record.modifiedMain, sub: record.sub, isTombstone: true))
                    continue
                }
            } else if let newest = history.newest(in: record.history, through: revision) {
                let isKept: Bool = !newest.isTombstone || newest.main == revision
                let last: Revision = isKept ? newest.revision.predecessor : newest.revision
                history.collect(record.history, through: last, into: &rows)
                record.history = history.compact(record.history, at: revision).slot
            }
            leaves[leaf].records[slot] = record
            change.withHistory += Tally(record).withHistory
            remaining.append(slot)
        }
        leaves[leaf].tally.add(change)
        add(change, above: leaf)
        if remaining.count < leaves[leaf].count {
            count -= leaves[leaf].count - remaining.count
            var keys = KeyBlock(capacity: remaining.count)
            for slot in remaining { keys.append(leaves[leaf].keys.key(at: slot)) }
            leaves[leaf].keys = keys
            let records = leaves[leaf].records
            leaves[leaf].records = remaining.map { records[$0] }
        }
        assert(leaves[leaf].keys.count == leaves[leaf].count, "leaf \(leaf) has keys without a record")
    }

    /// Merges an underfull leaf with a sibling, then does the same for the branches above.
    private mutating func rebalance(_ path: [Step], _ leaf: Int) {
        guard var step = path.last, leaves[leaf].count < KeyIndex.leafCapacity / 4 else { return }
        let parent = step.branch
        let total = branches[parent].children.count
        guard total > 1 else {
            shrink(path)
            return
        }
        if step.child + 1 == total { step.child -= 1 }
        let left = branches[parent].children[step.child]
        let right = branches[parent].children[step.child + 1]
        let merged = leaves[left].count + leaves[right].count
        guard merged <= KeyIndex.leafCapacity * 3 / 4 || leaves[left].count == 0 || leaves[right].count == 0 else {
            return
        }
        precondition(leaves[left].next == right, "leaf \(right) does not follow leaf \(left)")
        leaves[left].keys.append(contentsOf: leaves[right].keys)
        leaves[left].records.append(contentsOf: leaves[right].records)
        leaves[left].next = leaves[right].next
        leaves[left].recount()
        assert(leaves[left].count <= KeyIndex.leafCapacity, "leaf \(left) holds \(leaves[left].count) keys")
        leaves[right] = Leaf()
        freeLeaves.append(right)
        branches[parent].children.remove(at: step.child + 1)
        branches[parent].separators.remove(at: step.child)
        shrink(path)
    }

    /// Merges underfull branches from the lowest of `path` upwards, and removes a root with a single child.
    private mutating func shrink(_ path: [Step]) {
        var level = path.count - 1
        while level > 0, branches[path[level].branch].children.count < KeyIndex.branchCapacity / 4 {
            let parent = path[level - 1].branch
            guard branches[parent].children.count > 1 else { break }
            let child = min(path[level - 1].child, branches[parent].children.count - 2)
            let left = branches[parent].children[child]
            let right = branches[parent].children[child + 1]
            guard branches[left].children.count + branches[right].children.count <= KeyIndex.branchCapacity * 3 / 4
            else { break }
            branches[left].separators.append(branches[parent].separators.key(at: child))
            branches[left].separators.append(contentsOf: branches[right].separators)
            branches[left].children.append(contentsOf: branches[right].children)
            precondition(branches[left].isWellFormed, "branches \(left) and \(right) were merged unevenly")
            adoptChildren(of: left, level: height - level)
            branches[right] = Branch()
            freeBranches.append(right)
            branches[parent].children.remove(at: child + 1)
            branches[parent].separators.remove(at: child)
            level -= 1
        }
        while height > 0, branches[root].children.count == 1 {
            let old = root
            root = branches[old].children[0]
            branches[old] = Branch()
            freeBranches.append(old)
            height -= 1
            setParent(of: root, level: height, to: -1)
        }
    }
}

extension Revision {
    /// The last revision that can exist before this one.
    fileprivate var predecessor: Revision { sub > 0 ? Revision(main: main, sub: sub - 1) : .end(of: main - 1) }
}
