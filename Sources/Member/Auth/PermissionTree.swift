internal import Base
internal import MartletMVCC

/// A user's permitted ranges, in a red-black tree with the same shape as etcd's. It is used only to check reversed
/// ranges, whose end precedes their start.
///
/// A reversed range holds no key. Yet etcd refuses a transaction with such a range, unless a search of its tree finds a
/// permission for the start. That search turns back at nodes between the two bounds, so its result depends on the
/// tree's shape. Every member must come to the same result.
struct PermissionTree: Sendable {
    private struct Node {
        var range: KeyRange
        var isRed: Bool = true
        /// The indexes in `nodes` of the left and the right child.
        var children: [Int?] = [nil, nil]
    }

    private var nodes: [Node] = []
    private var root: Int?

    /// Builds the tree by inserting the ranges one by one. O(n log n).
    /// - Parameter ranges: the ranges in the order of the user's roles and of their permissions.
    init(_ ranges: [KeyRange]) {
        for range in ranges {
            nodes.append(Node(range: range))
            let top: Int = insert(nodes.count - 1, below: root)
            nodes[top].isRed = false
            root = top
        }
    }

    /// Returns whether `range` ends before it starts and etcd's search of this tree would find no permission for it.
    func refuses(_ range: KeyRange) -> Bool {
        let start: [UInt8] = range.start
        guard let end = range.end, precedes(end, start) else { return false }
        func search(_ index: Int?) -> Bool {
            guard let index else { return false }
            let node: Node = nodes[index]
            if precedes(start, node.range.start) { return search(node.children[0]) }
            if node.range.contains(start[...]) { return true }
            return precedes(node.range.start, end) && node.children.contains(where: search)
        }
        return !search(root)
    }

    /// Inserts a node below `top`, and rebalances as the recursion returns (Cormen et al., "Introduction to
    /// Algorithms", 13.3).
    /// - Returns: the new top of the subtree.
    private mutating func insert(_ new: Int, below top: Int?) -> Int {
        guard let top else { return new }
        let side: Int = Self.isOrdered(nodes[new].range, before: nodes[top].range) ? 0 : 1
        var parent: Int = insert(new, below: nodes[top].children[side])
        nodes[top].children[side] = parent
        guard nodes[parent].isRed, nodes[parent].children.contains(where: isRed) else { return top }
        nodes[top].isRed = true
        if let uncle = nodes[top].children[1 - side], nodes[uncle].isRed {
            nodes[parent].isRed = false
            nodes[uncle].isRed = false
            return top
        }
        if let inner = nodes[parent].children[1 - side], nodes[inner].isRed {
            lift(inner, over: parent, from: 1 - side)
            parent = inner
        }
        lift(parent, over: top, from: side)
        nodes[parent].isRed = false
        return parent
    }

    private func isRed(_ index: Int?) -> Bool { index.map { nodes[$0].isRed } ?? false }

    /// Rotates `child` above `parent`. The caller links `child` to the node that was above `parent`.
    private mutating func lift(_ child: Int, over parent: Int, from side: Int) {
        nodes[parent].children[side] = nodes[child].children[1 - side]
        nodes[child].children[1 - side] = parent
    }

    private static func isOrdered(_ first: KeyRange, before second: KeyRange) -> Bool {
        guard first.start == second.start else { return precedes(first.start, second.start) }
        guard let end = first.end else { return false }
        return second.end.map { precedes(end, $0) } ?? true
    }
}
