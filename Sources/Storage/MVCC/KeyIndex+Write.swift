internal import Base
internal import MartletBackend

extension KeyIndex {
    /// Records a put of `key` at `revision`, which must be after all revisions of the key.
    /// - Parameter bytes: the size of the key and its value.
    /// - Returns: the key's previous record, if it had one, and its new record.
    @discardableResult
    mutating func put(_ key: RawSpan, at revision: Revision, bytes: Int, hasLease: Bool) -> (
        old: KeyRecord?, new: KeyRecord
    ) {
        let (position, found) = seek(key)
        guard found else {
            let record = KeyRecord(revision, created: revision.main, version: 1, bytes: bytes, hasLease: hasLease)
            insert(key, record, at: position)
            return (nil, record)
        }
        let old = leaves[position.leaf].records[position.slot]
        assert(old.isTombstone || old.created <= old.modifiedMain, "a generation ends before \(old.created)")
        let record = KeyRecord(
            revision, created: old.isTombstone ? revision.main : old.created, version: old.version + 1, bytes: bytes,
            hasLease: hasLease, history: retire(old, before: revision))
        replace(old, with: record, at: position)
        return (old, record)
    }

    /// Marks the key at `position` as deleted by a tombstone. All positions in the index stay valid.
    mutating func tombstone(at position: Position, _ revision: Revision) {
        let old = leaves[position.leaf].records[position.slot]
        precondition(!old.isTombstone, "a tombstone at \(revision) on a tombstone at \(old.modified)")
        replace(old, with: .tombstone(revision, history: retire(old, before: revision)), at: position)
    }

    private mutating func replace(_ old: KeyRecord, with record: KeyRecord, at position: Position) {
        leaves[position.leaf].records[position.slot] = record
        var change: Tally = Tally(record)
        change.live -= Tally(old).live
        change.bytes -= old.bytes
        change.withHistory -= Tally(old).withHistory
        // Many changes update a key that already has older revisions, and keep its size. The tallies of the tree's
        // nodes then stay the same.
        guard
            change.live != 0 || change.bytes != 0 || change.withHistory != 0 || record.created != old.created
                || change.changed > leaves[position.leaf].tally.changed
        else { return }
        leaves[position.leaf].tally.add(change)
        add(change, above: position.leaf)
    }

    private mutating func retire(_ old: KeyRecord, before revision: Revision) -> UInt32 {
        precondition(old.modified < revision, "revision \(revision) after \(old.modified) of the same key")
        let entry = RevisionHistory.Entry(main: old.modifiedMain, sub: old.sub, isTombstone: old.isTombstone)
        return history.append(entry, to: old.history)
    }

    /// Adds a row of the file when the store is opened. Rows must come in revision order.
    /// - Returns: false if the row's revision is not after the previous one of the same key.
    mutating func restore(_ key: RawSpan, _ row: RowKey, created: Int64, version: Int64, bytes: Int, hasLease: Bool)
        -> Bool
    {
        let (position, found) = seek(key)
        guard found else {
            insert(
                key,
                row.isTombstone
                    ? .tombstone(row.revision, history: 0)
                    : KeyRecord(
                        row.revision, created: created, version: max(version, 1), bytes: bytes, hasLease: hasLease),
                at: position)
            return true
        }
        let old = leaves[position.leaf].records[position.slot]
        guard old.modified < row.revision else { return false }
        let slot = retire(old, before: row.revision)
        let record: KeyRecord =
            row.isTombstone
            ? .tombstone(row.revision, history: slot)
            : KeyRecord(
                row.revision, created: created, version: max(version, 1), bytes: bytes, hasLease: hasLease,
                history: slot)
        replace(old, with: record, at: position)
        return true
    }

    /// Adds a key that is not in the tree, at the position that `seek` returned.
    mutating func insert(_ key: RawSpan, _ record: KeyRecord, at position: Position) {
        count += 1
        guard leaves[position.leaf].count >= KeyIndex.leafCapacity else {
            leaves[position.leaf].insert(key, record, at: position.slot)
            return add(Tally(record), above: position.leaf)
        }
        let path = path(to: key)
        let left = position.leaf
        add(Tally(record), above: left)
        let isAppend = position.slot == leaves[left].count
        // An append leaves the old leaf full, so that keys inserted in ascending order fill each leaf completely.
        let cut = isAppend ? leaves[left].count : leaves[left].count / 2
        var right = Leaf()
        right.keys = leaves[left].keys.split(at: cut, capacity: 0)
        right.records.reserveCapacity(leaves[left].count - cut + 8)
        right.records.append(contentsOf: leaves[left].records[cut...])
        var kept: [KeyRecord] = []
        kept.reserveCapacity(cut + (isAppend ? 0 : 8))
        kept.append(contentsOf: leaves[left].records[..<cut])
        leaves[left].records = kept
        leaves[left].recount()
        right.recount()
        right.next = leaves[left].next
        if position.slot > cut || isAppend {
            right.insert(key, record, at: position.slot - cut)
        } else {
            leaves[left].insert(key, record, at: position.slot)
        }
        assert(leaves[left].count > 0 && right.count > 0, "leaf \(left) was split into \(cut) keys and none")
        let separator = shortestSeparator(
            after: leaves[left].keys.key(at: leaves[left].count - 1), through: right.keys.key(at: 0))
        let number = allocate(right)
        leaves[left].next = number
        addChild(number, separator, path: path)
    }

    /// The shortest byte string after `a` and not after `b`.
    private func shortestSeparator(after a: ArraySlice<UInt8>, through b: ArraySlice<UInt8>) -> [UInt8] {
        assert(a.lexicographicallyPrecedes(b), "keys do not ascend from leaf to leaf")
        var common = 0
        for (x, y) in zip(a, b) {
            if x != y { break }
            common += 1
        }
        return Array(b.prefix(common + 1))
    }

    /// The branches from the root down to the leaf for `key`.
    func path(to key: RawSpan) -> [Step] {
        var path: [Step] = []
        path.reserveCapacity(height)
        var node = root
        for _ in 0..<height {
            let child = child(of: node, for: key)
            path.append(Step(branch: node, child: child))
            node = branches[node].children[child]
        }
        return path
    }

    /// Inserts a new node to the right of the one at the end of `path`.
    private mutating func addChild(_ node: Int, _ separator: [UInt8], path: [Step]) {
        assert(path.count == height, "a path of \(path.count) branches in a tree with \(height) levels of them")
        var node = node
        var separator = separator
        for (below, step) in path.reversed().enumerated() {
            branches[step.branch].separators.insert(separator.span.bytes, at: step.child)
            branches[step.branch].children.insert(node, at: step.child + 1)
            let total = branches[step.branch].children.count
            guard total > KeyIndex.branchCapacity else { return setParent(of: node, level: below, to: step.branch) }
            let cut = step.child + 2 == total ? total - 1 : total / 2
            var right = Branch()
            right.children = Array(branches[step.branch].children[cut...])
            separator = Array(branches[step.branch].separators.key(at: cut - 1))
            right.separators = branches[step.branch].separators.slice(cut..<(total - 1), capacity: 0)
            branches[step.branch].separators = branches[step.branch].separators.slice(0..<(cut - 1), capacity: 0)
            branches[step.branch].children.removeLast(total - cut)
            precondition(branches[step.branch].isWellFormed && right.isWellFormed, "a branch was split unevenly")
            node = allocate(right)
            adoptChildren(of: step.branch, level: below + 1)
            adoptChildren(of: node, level: below + 1)
        }
        var top = Branch()
        top.children = [root, node]
        top.separators.insert(separator.span.bytes, at: 0)
        root = allocate(top)
        height += 1
        adoptChildren(of: root, level: height)
    }

    private mutating func allocate(_ leaf: Leaf) -> Int {
        if let number = freeLeaves.popLast() {
            precondition(leaves[number].count == 0, "leaf \(number) is in use")
            leaves[number] = leaf
            return number
        }
        leaves.append(leaf)
        return leaves.count - 1
    }

    private mutating func allocate(_ branch: Branch) -> Int {
        if let number = freeBranches.popLast() {
            precondition(branches[number].children.isEmpty, "branch \(number) is in use")
            branches[number] = branch
            return number
        }
        branches.append(branch)
        return branches.count - 1
    }
}
