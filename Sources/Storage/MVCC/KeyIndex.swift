internal import Base
internal import MartletBackend

/// The in-memory index of all keys that have a revision after the last compaction. It is a B+tree whose leaves hold the
/// packed key bytes and a `KeyRecord` for each key.
///
/// Nodes are numbered and stored in arrays instead of separate objects. Only a compaction removes keys.
///
/// Invariants: (1) within a leaf, and from leaf to leaf along `next`, keys ascend strictly; (2) a branch has one
/// separator fewer than children, and separator i is after every key below child i and not after any below child i + 1;
/// (3) all leaves have the same depth; (4) a node's `tally` summarizes all keys below it, and `parent` names the branch
/// above it.
struct KeyIndex: Sendable {
    /// Maximum number of keys in a leaf. A larger value makes inserts slower, a smaller one needs more memory.
    static let leafCapacity = 64
    /// Maximum number of children of a branch.
    static let branchCapacity = 64

    struct Leaf: Sendable {
        var keys = KeyBlock()
        var records: [KeyRecord] = []
        /// The leaf with the next larger keys, -1 for the last one.
        var next = -1
        /// The number of the parent branch, or -1 if this leaf is the root.
        var parent: Int = -1
        var tally: Tally = Tally()

        var count: Int { records.count }

        mutating func insert(_ key: RawSpan, _ record: KeyRecord, at slot: Int) {
            assert(
                slot == 0 || keys.compare(slot - 1, to: key) < 0, "a key at slot \(slot) is not after the one before")
            assert(slot == count || keys.compare(slot, to: key) > 0, "a key at slot \(slot) is not before the next one")
            keys.insert(key, at: slot)
            if records.count == records.capacity {
                records.reserveCapacity(min(KeyIndex.leafCapacity, records.count + max(8, records.count / 4)))
            }
            records.insert(record, at: slot)
            tally.add(Tally(record))
        }

        /// Recomputes `tally`, the summary of the leaf's keys, from its records. O(count).
        mutating func recount() {
            tally = Tally()
            for record in records { tally.add(Tally(record)) }
        }
    }

    struct Branch: Sendable {
        var separators = KeyBlock()
        var children: [Int] = []
        /// The number of the parent branch, or -1 if this branch is the root.
        var parent: Int = -1
        var tally: Tally = Tally()

        /// Whether the branch has one separator fewer than children, as invariant 2 of `KeyIndex` requires.
        var isWellFormed: Bool { separators.count + 1 == children.count }
    }

    /// The position of a key. Valid until a key is inserted or removed.
    struct Position: Sendable, Equatable {
        var leaf: Int
        var slot: Int
    }

    /// One step on the path from the root to a leaf.
    struct Step: Sendable {
        var branch: Int
        var child: Int
    }

    var leaves: [Leaf] = [Leaf()]
    var branches: [Branch] = []
    var freeLeaves: [Int] = []
    var freeBranches: [Int] = []
    /// The number of the root node, which is a leaf if `height` is 0 and a branch otherwise.
    var root = 0
    /// The number of levels of branches above the leaves.
    var height = 0
    var history = RevisionHistory()
    /// The number of keys in the tree, including deleted ones.
    var count = 0
    /// The number of keys whose newest revision is not a tombstone.
    var liveCount: Int { tally(of: root, level: height).live }

    init() {}

    // MARK: Reading

    /// The leaf in which `key` is or would be. O(log n).
    func leaf(for key: RawSpan) -> Int {
        var node = root
        for _ in 0..<height { node = branches[node].children[child(of: node, for: key)] }
        assert(leaves[node].keys.count == leaves[node].count, "leaf \(node) has keys without a record")
        return node
    }

    @inline(__always)
    func child(of branch: Int, for key: RawSpan) -> Int {
        assert(branches[branch].isWellFormed, "branch \(branch) has \(branches[branch].children.count) children")
        let (position, found) = branches[branch].separators.search(key)
        return found ? position + 1 : position
    }

    /// The position of `key`, or of the first key after it, and whether `key` was found. The slot may be one past the
    /// leaf's end.
    func seek(_ key: RawSpan) -> (position: Position, found: Bool) {
        let leaf = leaf(for: key)
        let (slot, found) = leaves[leaf].keys.search(key)
        return (Position(leaf: leaf, slot: slot), found)
    }

    /// The record of `key`, tombstones included. O(log n).
    func record(of key: RawSpan) -> KeyRecord? {
        let (position, found) = seek(key)
        return found ? leaves[position.leaf].records[position.slot] : nil
    }

    /// The revision of a record that is visible to a read at `revision`; nil if the key does not exist there.
    @inline(__always)
    func visible(_ record: KeyRecord, at revision: Revision) -> VisibleRevision? {
        if record.modifiedMain < revision.main || record.modified <= revision {
            if record.isTombstone { return nil }
            return VisibleRevision(modified: record.modified, created: record.created, version: record.version)
        }
        guard let entry = history.newest(in: record.history, through: revision), !entry.isTombstone else { return nil }
        return VisibleRevision(modified: entry.revision, created: 0, version: 0)
    }

    /// The newest revision of `key` that is not after `revision`, tombstones included.
    func newest(of key: RawSpan, through revision: Int64) -> RowKey? {
        guard let record = record(of: key) else { return nil }
        if record.modifiedMain <= revision { return RowKey(record.modified, isTombstone: record.isTombstone) }
        return history.newest(in: record.history, through: revision).map {
            RowKey($0.revision, isTombstone: $0.isTombstone)
        }
    }

    /// Passes the slots of all keys of a range to `body`, leaf by leaf in order, until it returns false. `body` must
    /// not insert or remove keys.
    /// - Parameter end: as in a request: empty for just `start`, one zero byte for no end, else the first key after.
    func forEachRun<Failure: Error>(
        from start: RawSpan, to end: RawSpan, _ body: (_ leaf: Int, _ slots: Range<Int>) throws(Failure) -> Bool
    ) throws(Failure) {
        let (first, found) = seek(start)
        if end.byteCount == 0 {
            if found { _ = try body(first.leaf, first.slot..<(first.slot + 1)) }
            return
        }
        let isOpen = end.byteCount == 1 && end.byte(0) == 0
        guard isOpen || compareBytes(start, end) < 0 else { return }
        var leaf = first.leaf
        var slot = first.slot
        while leaf >= 0 {
            var stop = leaves[leaf].count
            var isLast = false
            if !isOpen, stop > 0, leaves[leaf].keys.compare(stop - 1, to: end) >= 0 {
                stop = leaves[leaf].keys.search(end).position
                isLast = true
            }
            if slot < stop, !(try body(leaf, slot..<stop)) { return }
            if isLast { return }
            assert(leaves[leaf].next != leaf, "leaf \(leaf) follows itself")
            leaf = leaves[leaf].next
            slot = 0
        }
    }

    /// The bytes allocated for the tree's arrays, without the allocator's overhead. O(keys / leaf capacity).
    var allocatedBytes: Int {
        var bytes = leaves.capacity * MemoryLayout<Leaf>.stride + branches.capacity * MemoryLayout<Branch>.stride
        for leaf in leaves {
            bytes += leaf.keys.allocatedBytes + leaf.records.capacity * MemoryLayout<KeyRecord>.stride
        }
        for branch in branches { bytes += branch.separators.allocatedBytes + branch.children.capacity * 8 }
        return bytes
    }
}
