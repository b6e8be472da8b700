/// The limits and the progress of one commit's work on shrinking the file. A walk over all trees that moves pages away
/// from the file's end is spread over many such steps; see `Vacuum`. The backfill uses the same walk.
struct VacuumStep {
    /// Whether this step rewrites the pages that store no checksum, instead of shrinking the file.
    private(set) var isBackfill: Bool = false
    /// The first page id that is too close to the end of the file. Pages from this id on are moved to lower free pages.
    let cutoff: UInt64
    private let byteLimit: Int
    private let visitLimit: Int
    /// The number of pages that this commit has visited in search of pages to move.
    var visits = 0
    /// The bytes of the pages that this commit has moved, or has written by merging sparse leaves.
    var bytes = 0
    /// The number of pages that this commit has moved, or has written by merging sparse leaves.
    var pagesMoved = 0
    /// The number of pages that this commit could not move below `cutoff`, because the free gaps there are too short.
    var pagesBlocked: Int = 0
    /// The key at which the search for pages to move resumes in the current tree. The search pauses at the commit's
    /// work limit, and after a leaf with nested buckets.
    var resumeKey: [UInt8]?
    /// The names of the nested buckets in the last visited leaf that are not inline, and so need a walk of their own.
    var buckets: [[UInt8]] = []

    init(cutoff: UInt64, byteLimit: Int, visitLimit: Int) {
        precondition(cutoff > Layout.firstPage, "the root page would move for ever")
        precondition(byteLimit > 0, "a sweep that may move nothing never ends")
        self.cutoff = cutoff
        self.byteLimit = byteLimit
        self.visitLimit = visitLimit
    }

    /// Returns a step of the backfill. It moves no page for the sake of its location.
    static func backfill(byteLimit: Int, visitLimit: Int) -> VacuumStep {
        var step: VacuumStep = VacuumStep(cutoff: .max, byteLimit: byteLimit, visitLimit: visitLimit)
        step.isBackfill = true
        return step
    }

    /// Whether this commit has moved as many bytes, or visited as many pages, as it may.
    var isAtLimit: Bool { bytes >= byteLimit || visits >= visitLimit }
    /// Whether the search for pages to move must pause before the next leaf: it has reached the commit's work limit, or
    /// has nested buckets to visit first.
    fileprivate var pauses: Bool { isAtLimit || !buckets.isEmpty }
}

extension Tree {
    /// The most sparse leaves that are merged into one at a time.
    private static let joinedLeaves = 8

    /// Moves this tree's pages away from the end of the file and merges its sparse leaves, within the limits of `step`.
    /// It begins at the leaf that covers `start`, and visits at least one leaf.
    /// - Returns: the key at which to resume, or nil at the end of the tree.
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
                if step.isBackfill { return try backfilled(page, &step) }
                return id >= step.cutoff ? try moved(page, &step) : child
            }
            var branch = try vacuumBranch(BranchView(page), from: start, &step, depth: depth)
            // Loading the branch into memory is enough to move it: the commit writes in-memory nodes to the lowest free
            // pages.
            let moves: Bool =
                step.isBackfill ? !page.bytes.hasTrailer : id >= step.cutoff && pages.space.free.hasPage(below: id)
            if moves, branch.node == nil {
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

    /// Adds the leaf's nested buckets that are not inline to `step.buckets`.
    private func noteBuckets(in leaf: LeafView, _ step: inout VacuumStep) throws(BoltError) {
        for index in 0..<leaf.count {
            let item = try leaf.item(index)
            guard item.isBucket, item.value.count >= Layout.bucketHeader, item.value.u64(at: 0) != 0 else { continue }
            step.buckets.append(item.key.array)
        }
    }

    /// Moves a leaf page to the lowest free pages, if there are enough of them before its current location.
    private func moved(_ page: Page, _ step: inout VacuumStep) throws(BoltError) -> Child {
        let count = page.overflow + 1
        guard pages.space.free.hasPage(below: page.id) else { return .page(page.id) }
        // A page that bbolt has filled too far for a checksum is loaded into memory, and the commit lays it out anew.
        guard page.bytes.hasRoomForTrailer else { return try node(.page(page.id)) }
        guard let (id, writer) = pages.allocate(count, below: page.id) else {
            step.pagesBlocked += count
            return .page(page.id)
        }
        if id >= step.cutoff { step.pagesBlocked += count }
        assert(id + UInt64(count) <= page.id, "the page moves towards the end of the file")
        step.bytes += count * pages.pageSize
        step.pagesMoved += count
        return try copy(page, to: (id, writer))
    }

    /// Copies a leaf page to newly allocated pages of the same length, gives the copy a checksum, and frees the leaf.
    /// - Throws: `.corrupted` if the leaf's checksum is wrong: damage must not be rewritten under a valid checksum.
    func copy(_ leaf: Page, to target: (page: UInt64, writer: PageWriter)) throws(BoltError) -> Child {
        try pages.verify(leaf)
        target.writer.put(leaf.bytes, at: 0)
        target.writer.put(target.page, at: 0)
        target.writer.writeChecksum()
        pages.free(leaf.id, count: leaf.overflow + 1)
        return .page(target.page)
    }

    // MARK: Half-empty leaves

    /// Joins up to eight leaves from `index` on into one node if that saves a quarter of their pages.
    ///
    /// The backfill joins leaves only if the first has no room for a checksum, and then for any saving. Such a leaf
    /// would otherwise grow by a page, and a file that consists of them would double.
    private func joinLeaves(_ branch: inout BranchView, at index: Int, _ step: inout VacuumStep) throws(BoltError) {
        if step.isBackfill, try !isTooFullForTrailer(branch.child(index)) { return }
        var leaves: [LeafView] = []
        var used = 0
        var bytes = 0
        while leaves.count < Tree.joinedLeaves, index + leaves.count < branch.count,
            let (leaf, size) = try joinable(try branch.child(index + leaves.count))
        {
            leaves.append(leaf)
            used += pagesNeeded(size)
            bytes += size
        }
        let count = leaves.count
        // The total size alone rules out most merges of leaves, without a look at their items.
        guard count > 1, step.isBackfill || bytes * 4 <= used * pages.usablePageBytes * 3 else { return }
        var sizes: [Int] = []
        for leaf in leaves {
            for position in 0..<leaf.count {
                let item = try leaf.item(position)
                sizes.append(Layout.element + item.key.count + item.value.count)
            }
        }
        // Count the merged leaf's pages exactly. With an estimate, a merge might save nothing and still free pages.
        // That would trigger another attempt to shrink the file, which would repeat the merge.
        let needed = max(1, pagesNeeded(forItems: sizes))
        guard step.isBackfill ? needed < used : needed * 4 <= used * 3 else { return }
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

    /// Returns a leaf with its size in bytes. Returns nil for a branch, and for a leaf too large to share its pages.
    private func joinable(_ child: Child) throws(BoltError) -> (leaf: LeafView, size: Int)? {
        switch child {
        case .branch: return nil
        case .leaf(let leaf): return pagesNeeded(leaf.size) <= Tree.maxSharedPages ? (LeafView(leaf), leaf.size) : nil
        case .page(let id):
            let page = try pages.page(id)
            guard page.isLeaf, page.overflow < Tree.maxSharedPages else { return nil }
            guard page.count > 0 else { return (LeafView(page), Layout.pageHeader) }
            // Keys and values are stored contiguously, so the leaf's data ends with the last element's value.
            let last = try page.leafElement(page.count - 1)
            return (LeafView(page), last.keyStart + last.keyCount + last.valueCount)
        }
    }
}
