/// The part of a sweep that one commit does: its limits and its progress.
struct VacuumStep {
    /// Pages from here on are moved.
    let cutoff: UInt64
    private let byteLimit: Int
    private let visitLimit: Int
    /// Pages visited.
    var visits = 0
    /// Bytes of pages moved or joined.
    var bytes = 0
    /// Pages moved or joined.
    var pagesMoved = 0
    /// Where to resume in a tree after a pause: at a limit, or behind a leaf with buckets.
    var resumeKey: [UInt8]?
    /// The buckets with pages of their own in the leaf visited last.
    var buckets: [[UInt8]] = []

    init(cutoff: UInt64, byteLimit: Int, visitLimit: Int) {
        precondition(cutoff > Layout.firstPage, "the root page would move for ever")
        precondition(byteLimit > 0, "a sweep that may move nothing never ends")
        self.cutoff = cutoff
        self.byteLimit = byteLimit
        self.visitLimit = visitLimit
    }

    /// Whether a limit is reached.
    var isAtLimit: Bool { bytes >= byteLimit || visits >= visitLimit }
    /// Whether the walk returns before the next leaf.
    fileprivate var pauses: Bool { isAtLimit || !buckets.isEmpty }
}

extension Tree {
    /// The most leaves that are joined into one node.
    private static let joinedLeaves = 8

    /// Continues a sweep in this tree at the leaf of `start`, and returns the key at which to resume; nil at the end of
    /// the tree. At least one leaf is visited.
    func vacuum(from start: [UInt8], _ step: inout VacuumStep) throws(BoltError) -> [UInt8]? {
        step.resumeKey = nil
        step.buckets = []
        root = try withBytes(start) { (start) throws(BoltError) in try vacuumed(root, from: start, &step, depth: 0) }
        return step.resumeKey
    }

    private func vacuumed(
        _ child: Child, from start: PageBytes?, _ step: inout VacuumStep, depth: Int
    ) throws(BoltError) -> Child {
        switch child {
        case .branch(let branch):
            _ = try vacuumBranch(BranchView(branch), from: start, &step, depth: depth)
            return child
        case .leaf(let leaf):
            step.visits += 1
            try noteBuckets(in: LeafView(leaf), &step)
            return child
        case .page(let id):
            guard depth < Layout.maxDepth else { throw deeper(than: id) }
            let page = try pages.page(id)
            step.visits += 1
            if page.isLeaf {
                try noteBuckets(in: LeafView(page), &step)
                return id >= step.cutoff ? try moved(page, &step) : child
            }
            var branch = try vacuumBranch(BranchView(page), from: start, &step, depth: depth)
            // The commit writes a node to new pages, the lowest free ones.
            if id >= step.cutoff, branch.node == nil, pages.space.free.hasPage(below: id) {
                step.bytes += pages.pageSize
                step.pagesMoved += 1
                return .branch(try branch.makeNode(in: self))
            }
            return branch.node.map { .branch($0) } ?? child
        }
    }

    private func vacuumBranch(
        _ branch: BranchView, from start: PageBytes?, _ step: inout VacuumStep, depth: Int
    ) throws(BoltError) -> BranchView {
        var branch = branch
        var start = start
        var index = try start.map { (key) throws(BoltError) in try branch.index(for: key) } ?? 0
        while index < branch.count {
            if start == nil, step.pauses {
                step.resumeKey = try branch.key(index).array
                break
            }
            try joinLeaves(&branch, at: index, &step)
            let old = try branch.child(index)
            let new = try vacuumed(old, from: start, &step, depth: depth + 1)
            start = nil
            if new != old { try branch.makeNode(in: self).setChild(new, at: index) }
            if step.resumeKey != nil { break }
            index += 1
        }
        return branch
    }

    /// Collects the buckets that have pages of their own.
    private func noteBuckets(in leaf: LeafView, _ step: inout VacuumStep) throws(BoltError) {
        for index in 0..<leaf.count {
            let item = try leaf.item(index)
            guard item.isBucket, item.value.count >= Layout.bucketHeader, item.value.u64(at: 0) != 0 else { continue }
            step.buckets.append(item.key.array)
        }
    }

    /// Copies a leaf page to the lowest free pages before it, if there are any.
    private func moved(_ page: Page, _ step: inout VacuumStep) throws(BoltError) -> Child {
        let count = page.overflow + 1
        guard pages.space.free.hasPage(below: page.id) else { return .page(page.id) }
        // A page without a checksum is rewritten through a node, to get one. Damage must not get a valid checksum.
        guard try pages.base.verify(page.id, page.bytes) else { return try node(.page(page.id)) }
        guard let (id, writer) = pages.allocate(count, below: page.id) else { return .page(page.id) }
        assert(id + UInt64(count) <= page.id, "the page moves towards the end of the file")
        writer.put(page.bytes, at: 0)
        writer.put(id, at: 0)
        writer.writeChecksum()
        pages.free(page.id, count: count)
        step.bytes += count * pages.pageSize
        step.pagesMoved += count
        return .page(id)
    }

    // MARK: Half-empty leaves

    /// Joins up to eight leaves from `index` on into one node if that saves a quarter of their pages.
    private func joinLeaves(_ branch: inout BranchView, at index: Int, _ step: inout VacuumStep) throws(BoltError) {
        var count = 0
        var bytes = 0
        while count < Tree.joinedLeaves, index + count < branch.count,
            let size = try leafSize(try branch.child(index + count))
        {
            bytes += size
            count += 1
        }
        let capacity = pages.usablePageBytes - Layout.pageHeader
        let needed = max(1, (bytes + capacity * 9 / 10 - 1) / (capacity * 9 / 10))
        guard count > 1, needed * 4 <= count * 3 else { return }
        let branch = try branch.makeNode(in: self)
        let joined = try node(branch.items[index].child)
        guard case .leaf(let left) = joined else { return }
        branch.setChild(joined, at: index)
        for _ in 1..<count {
            guard case .leaf(let right) = try node(branch.items[index + 1].child) else { return }
            left.absorb(right)
            branch.remove(at: index + 1)
        }
        step.visits += count
        step.bytes += needed * pages.pageSize
        step.pagesMoved += needed
    }

    /// Bytes of a leaf's items; nil for a branch, and for a leaf with overflow pages, which is never half empty.
    private func leafSize(_ child: Child) throws(BoltError) -> Int? {
        switch child {
        case .branch: return nil
        case .leaf(let leaf): return leaf.size <= pages.usablePageBytes ? leaf.size - Layout.pageHeader : nil
        case .page(let id):
            let page = try pages.page(id)
            guard page.isLeaf, page.overflow == 0 else { return nil }
            guard page.count > 0 else { return 0 }
            // Keys and values are contiguous, so they end with those of the last element.
            let last = try page.leafElement(page.count - 1)
            return last.keyStart + last.keyCount + last.valueCount - Layout.pageHeader
        }
    }
}
