/// A bucket's B+tree inside a write transaction. A change converts the pages from the root to the leaf into mutable
/// in-memory copies, called nodes. The commit writes the nodes as new pages.
///
/// Invariants: nothing below a `.page` has changed; a node's old page is freed when the node is created; all leaves
/// have the same depth; the separator keys of a branch ascend. Until a branch is written, its first separator may be
/// above keys of its child; no other may.
final class Tree {
    let pages: WritePages
    var root: Child
    /// The root page at the start of the transaction; nil for a bucket without one.
    let originalRoot: UInt64?
    /// The path to the leaf found last: each branch and the index of the child taken.
    var path: [(branch: Branch, index: Int)] = []

    /// A leaf that exceeds both this many items and `maxLeafPages` pages is split at once instead of at the commit, to
    /// keep insertions cheap.
    static let maxLeafItems = 512
    static let maxLeafPages = 8

    init(pages: WritePages, root: Child) {
        self.pages = pages
        self.root = root
        originalRoot = if case .page(let id) = root { id } else { nil }
    }

    /// Whether the commit has to write this tree.
    var isChanged: Bool {
        switch root {
        case .page(let id): id != originalRoot
        // A root page that was loaded into memory has been freed, so its leaf needs a new page even if it is unchanged.
        case .leaf(let leaf): leaf.isChanged || originalRoot != nil
        case .branch: true
        }
    }

    func deeper(than page: UInt64) -> BoltError {
        pages.source.corrupted(page, "deeper than \(Layout.maxDepth) levels")
    }

    // MARK: Reading

    /// Calls `body` with the item of `key` and returns its result. Returns nil if the key is missing.
    func find<R>(
        _ key: PageBytes, _ body: (_ value: PageBytes, _ isBucket: Bool) throws(BoltError) -> R
    ) throws(BoltError) -> R? {
        var current = root
        while true {
            switch current {
            case .branch(let branch): current = branch.items[branch.index(for: key)].child
            case .leaf(let leaf):
                let (index, found) = leaf.lowerBound(key)
                return found ? try body(leaf.value(index), leaf.items[index].isBucket) : nil
            case .page(let id):
                // Nothing below an unchanged page has been changed, so search this subtree like a committed tree.
                guard let (page, element) = try pages.base.find(key, from: try pages.page(id)) else { return nil }
                return try body(page.value(element), element.isBucket)
            }
        }
    }

    // MARK: Nodes

    /// Returns a mutable in-memory copy of `child` and frees its page. A child that is already in memory is returned as
    /// it is.
    /// - Throws: `.corrupted` if the page's checksum is wrong: damage must not be rewritten under a valid checksum.
    func node(_ child: Child) throws(BoltError) -> Child {
        guard case .page(let id) = child else { return child }
        let page = try pages.page(id)
        try pages.verify(page)
        let node: Child = page.isLeaf ? .leaf(try Leaf(page)) : .branch(try Branch(page))
        pages.free(id, count: page.overflow + 1)
        return node
    }

    /// Returns the leaf that covers `key`, and sets `path` to lead to it. The leaf and its ancestors become mutable
    /// in-memory copies.
    func descend(to key: PageBytes) throws(BoltError) -> Leaf {
        try descend { $0.index(for: key) }
    }

    /// Returns the tree's last leaf, and sets `path` to lead to it. The leaf and its ancestors become mutable in-memory
    /// copies.
    func descendRight() throws(BoltError) -> Leaf {
        try descend { $0.count - 1 }
    }

    @inline(__always) private func descend(_ choose: (Branch) -> Int) throws(BoltError) -> Leaf {
        path.removeAll(keepingCapacity: true)
        root = try node(root)
        var current = root
        while true {
            switch current {
            case .page: preconditionFailure("the path to a change consists of nodes")
            case .leaf(let leaf):
                assert(isPath(to: leaf), "a change would go to another leaf than the path's")
                return leaf
            case .branch(let branch):
                let index = choose(branch)
                let old = branch.items[index].child
                if case .page(let id) = old, path.count >= Layout.maxDepth { throw deeper(than: id) }
                current = try node(old)
                if case .page = old { branch.setChild(current, at: index) }
                path.append((branch, index))
            }
        }
    }

    /// Whether `path` leads from the root to `leaf`.
    private func isPath(to leaf: Leaf) -> Bool {
        var child = root
        for (branch, index) in path {
            guard case .branch(let node) = child, node === branch else { return false }
            child = branch.items[index].child
        }
        guard case .leaf(let last) = child else { return false }
        return last === leaf
    }

    /// Returns the separator that is above all keys of the leaf at `path`, or nil for the last leaf. The result is a
    /// view into a branch, and is valid until that branch changes.
    func upperBound() -> PageBytes? {
        for (branch, index) in path.reversed() where index + 1 < branch.count { return branch.key(index + 1) }
        return nil
    }

    // MARK: Changing

    func put(_ key: PageBytes, _ value: PageBytes, isBucket: Bool = false) throws(BoltError) {
        let leaf = try descend(to: key)
        try leaf.put(key, value, isBucket: isBucket)
        splitIfLarge(leaf)
    }

    /// Removes `key`. Returns false if the key is missing.
    /// - Throws: `.incompatibleValue` if the key names a bucket and `isBucket` is false, or the reverse.
    func delete(_ key: PageBytes, isBucket: Bool = false) throws(BoltError) -> Bool {
        // The search comes first, so that deleting a missing key writes nothing.
        let kind = try find(key) { (_, isBucket) throws(BoltError) in isBucket }
        guard let kind else { return false }
        guard kind == isBucket else { throw .incompatibleValue }
        let leaf = try descend(to: key)
        let (index, found) = leaf.lowerBound(key)
        guard found else {
            throw .corrupted(file: pages.source.path, page: 0, reason: "a key found a moment ago is gone")
        }
        pages.deletedBytes += leaf.items[index].size
        leaf.remove(at: index)
        return true
    }

    /// Splits the leaf at `path` in two if it is much larger than a page.
    func splitIfLarge(_ leaf: Leaf) {
        assert(isPath(to: leaf), "the right half would go below another branch")
        guard leaf.count > Tree.maxLeafItems, leaf.size > Tree.maxLeafPages * pages.pageSize else { return }
        let right = leaf.split(at: leaf.count / 2)
        if let (branch, index) = path.last {
            branch.insert(right.key(0), .leaf(right), at: index + 1)
        } else {
            let branch = Branch()
            branch.append(leaf.key(0), .leaf(leaf))
            branch.append(right.key(0), .leaf(right))
            root = .branch(branch)
        }
    }
}
