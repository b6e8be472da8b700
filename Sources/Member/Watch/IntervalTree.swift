internal import Base
internal import MartletMVCC

/// Maps watched key ranges to numbers, and finds the numbers of all ranges that contain a key. It is a treap ordered by
/// the start of the ranges, in which each node stores the greatest range end in its subtree. The nodes are stored in an
/// array.
///
/// Insert and remove take O(log n), finding the ranges around a key O(log n + found), expected.
///
/// Invariants: (1) in order, the ranges ascend strictly by start, then end; (2) no node's priority is above its
/// parent's; (3) `lastEnd` is the greatest range end of the node and its descendants.
struct IntervalTree {
    private struct Node {
        var range: KeyRange
        var numbers: [Int]
        var priority: UInt64
        var left = -1
        var right = -1
        /// The greatest range end in this subtree. As in `KeyRange`, nil means unbounded.
        var lastEnd: [UInt8]?
    }

    private var nodes: [Node] = []
    private var free: [Int] = []
    private var root = -1
    private var priorities = SeededGenerator(seed: 1)

    var isEmpty: Bool { root < 0 }

    mutating func insert(_ range: KeyRange, _ number: Int) { root = insert(range, number, below: root) }

    private mutating func insert(_ range: KeyRange, _ number: Int, below node: Int) -> Int {
        guard node >= 0 else { return makeNode(range, number) }
        if range == nodes[node].range {
            nodes[node].numbers.append(number)
            return node
        }
        var top = node
        if Self.precedes(range, nodes[node].range) {
            let child = insert(range, number, below: nodes[node].left)
            nodes[node].left = child
            if nodes[child].priority > nodes[node].priority {
                nodes[node].left = nodes[child].right
                nodes[child].right = node
                top = child
            }
        } else {
            let child = insert(range, number, below: nodes[node].right)
            nodes[node].right = child
            if nodes[child].priority > nodes[node].priority {
                nodes[node].right = nodes[child].left
                nodes[child].left = node
                top = child
            }
        }
        updateEnd(of: node)
        if top != node { updateEnd(of: top) }
        return top
    }

    private mutating func makeNode(_ range: KeyRange, _ number: Int) -> Int {
        let node = Node(range: range, numbers: [number], priority: priorities.next(), lastEnd: range.end)
        if let reused = free.popLast() {
            nodes[reused] = node
            return reused
        }
        nodes.append(node)
        return nodes.count - 1
    }

    /// Removes `number` from the numbers stored for `range`. It must be among them.
    mutating func remove(_ range: KeyRange, _ number: Int) { root = remove(range, number, below: root) }

    private mutating func remove(_ range: KeyRange, _ number: Int, below node: Int) -> Int {
        precondition(node >= 0, "the range is not watched")
        if range == nodes[node].range {
            guard let position = nodes[node].numbers.firstIndex(of: number) else {
                preconditionFailure("\(number) does not watch the range")
            }
            nodes[node].numbers.remove(at: position)
            guard nodes[node].numbers.isEmpty else { return node }
            let merged = merge(nodes[node].left, nodes[node].right)
            free.append(node)
            return merged
        }
        if Self.precedes(range, nodes[node].range) {
            nodes[node].left = remove(range, number, below: nodes[node].left)
        } else {
            nodes[node].right = remove(range, number, below: nodes[node].right)
        }
        updateEnd(of: node)
        return node
    }

    /// Merges two trees. All ranges of the first must precede those of the second.
    private mutating func merge(_ first: Int, _ second: Int) -> Int {
        if first < 0 { return second }
        if second < 0 { return first }
        let top: Int
        if nodes[first].priority > nodes[second].priority {
            nodes[first].right = merge(nodes[first].right, second)
            top = first
        } else {
            nodes[second].left = merge(first, nodes[second].left)
            top = second
        }
        updateEnd(of: top)
        return top
    }

    /// Passes the numbers of all ranges that contain `key` to `body`, in the order of the ranges.
    func forEach(around key: ArraySlice<UInt8>, _ body: (Int) -> Void) { visit(root, key, body) }

    private func visit(_ node: Int, _ key: ArraySlice<UInt8>, _ body: (Int) -> Void) {
        guard node >= 0, Self.reaches(nodes[node].lastEnd, beyond: key) else { return }
        visit(nodes[node].left, key, body)
        guard !key.lexicographicallyPrecedes(nodes[node].range.start) else { return }
        if Self.reaches(nodes[node].range.end, beyond: key) { for number in nodes[node].numbers { body(number) } }
        visit(nodes[node].right, key, body)
    }

    private mutating func updateEnd(of node: Int) {
        var last = nodes[node].range.end
        for child in [nodes[node].left, nodes[node].right] where child >= 0 {
            if Self.isEnd(nodes[child].lastEnd, behind: last) { last = nodes[child].lastEnd }
        }
        nodes[node].lastEnd = last
    }

    private static func reaches(_ end: [UInt8]?, beyond key: ArraySlice<UInt8>) -> Bool {
        end.map { key.lexicographicallyPrecedes($0) } ?? true
    }

    private static func isEnd(_ a: [UInt8]?, behind b: [UInt8]?) -> Bool {
        guard let b else { return false }
        return a.map { Base.precedes(b, $0) } ?? true
    }

    private static func precedes(_ a: KeyRange, _ b: KeyRange) -> Bool {
        if a.start != b.start { return Base.precedes(a.start, b.start) }
        return isEnd(b.end, behind: a.end)
    }

    /// Whether the tree's invariants hold. Takes O(n).
    var isConsistent: Bool {
        var last: KeyRange?
        func check(_ node: Int) -> Bool {
            if node < 0 { return true }
            let item = nodes[node]
            let children = [item.left, item.right].filter { $0 >= 0 }
            guard check(item.left) else { return false }
            if let last, !Self.precedes(last, item.range) { return false }
            last = item.range
            guard check(item.right) else { return false }
            var end = item.range.end
            for child in children where Self.isEnd(nodes[child].lastEnd, behind: end) { end = nodes[child].lastEnd }
            return end == item.lastEnd && children.allSatisfy { nodes[$0].priority <= item.priority }
        }
        return check(root)
    }
}
