/// Gives uniform read access to a branch in a write transaction, whether it is an unchanged page or an in-memory node.
/// `makeNode` converts the page into a node when something below it changes.
struct BranchView {
    private let page: Page?
    private(set) var node: Branch?

    init(_ page: Page) {
        assert(!page.isLeaf, "the elements of a leaf would be read as children")
        self.page = page
        node = nil
    }

    init(_ node: Branch) {
        page = nil
        self.node = node
    }

    var count: Int { node?.count ?? page?.count ?? 0 }

    func key(_ index: Int) throws(BoltError) -> PageBytes {
        if let node { return node.key(index) }
        guard let page else { preconditionFailure("a branch is a page or a node") }
        return page.key(try page.branchElement(index))
    }

    func child(_ index: Int) throws(BoltError) -> Child {
        if let node { return node.items[index].child }
        guard let page else { preconditionFailure("a branch is a page or a node") }
        return .page(try page.branchElement(index).child)
    }

    func index(for key: PageBytes) throws(BoltError) -> Int {
        if let node { return node.index(for: key) }
        return try page?.childIndex(for: key) ?? 0
    }

    /// Returns a mutable in-memory copy of the branch. The first call creates it from the branch's page.
    mutating func makeNode(in tree: Tree) throws(BoltError) -> Branch {
        if let node { return node }
        guard let page, case .branch(let made) = try tree.node(.page(page.id)) else {
            preconditionFailure("a branch page becomes a branch node")
        }
        assert(made.count == page.count, "a node has all children of its page")
        node = made
        return made
    }
}

/// Gives uniform read access to a leaf in a write transaction, whether it is an unchanged page or an in-memory node.
struct LeafView {
    struct Item {
        let key: PageBytes
        let value: PageBytes
        let isBucket: Bool
    }

    private let page: Page?
    private let node: Leaf?

    init(_ page: Page) {
        assert(page.isLeaf, "the elements of a branch would be read as items")
        self.page = page
        node = nil
    }

    init(_ node: Leaf) {
        page = nil
        self.node = node
    }

    var count: Int { node?.count ?? page?.count ?? 0 }

    /// Returns the index of the first item whose key is at least `key`, or `count` if there is none.
    func lowerBound(_ key: PageBytes) throws(BoltError) -> Int {
        if let node { return node.lowerBound(key).index }
        return try page?.lowerBound(key).index ?? 0
    }

    func item(_ index: Int) throws(BoltError) -> Item {
        if let node {
            return Item(key: node.key(index), value: node.value(index), isBucket: node.items[index].isBucket)
        }
        guard let page else { preconditionFailure("a leaf is a page or a node") }
        let element = try page.leafElement(index)
        return Item(key: page.key(element), value: page.value(element), isBucket: element.isBucket)
    }
}
