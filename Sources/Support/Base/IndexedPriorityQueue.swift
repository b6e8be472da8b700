/// A priority queue of small integers, least priority first. It is a binary heap that tracks each integer's position,
/// so that an integer can be removed or given a new priority. O(log n) for a change, O(1) for `first`.
///
/// Invariants: (1) no item's priority is less than its parent's; (2) `positions[n]` is the position of number n in
/// `heap`, or −1.
public struct IndexedPriorityQueue<Priority: Comparable & Sendable>: Sendable {
    @usableFromInline
    struct Item: Sendable {
        @usableFromInline var priority: Priority
        @usableFromInline var number: Int

        @inlinable
        init(priority: Priority, number: Int) {
            self.priority = priority
            self.number = number
        }
    }

    @usableFromInline var heap: [Item] = []
    @usableFromInline var positions: [Int] = []

    @inlinable
    public init() {}

    @inlinable public var count: Int { heap.count }
    @inlinable public var isEmpty: Bool { heap.isEmpty }

    /// The number with the least priority.
    @inlinable public var first: (number: Int, priority: Priority)? { heap.first.map { ($0.number, $0.priority) } }

    @inlinable public func contains(_ number: Int) -> Bool { number < positions.count && positions[number] >= 0 }

    /// Adds a number, or changes its priority.
    @inlinable
    public mutating func set(_ number: Int, _ priority: Priority) {
        while positions.count <= number { positions.append(-1) }
        var position = positions[number]
        if position < 0 {
            position = heap.count
            heap.append(Item(priority: priority, number: number))
            positions[number] = position
        } else {
            assert(heap[position].number == number, "position \(position) belongs to \(heap[position].number)")
            heap[position].priority = priority
        }
        settle(position)
    }

    /// Removes a number, if it is in the queue.
    @inlinable
    public mutating func remove(_ number: Int) {
        guard contains(number) else { return }
        let position = positions[number]
        assert(heap[position].number == number, "position \(position) belongs to \(heap[position].number)")
        positions[number] = -1
        let last = heap.removeLast()
        guard position < heap.count else { return }
        place(last, at: position)
        settle(position)
    }

    /// Moves the item at `position` up or down until no item's priority is less than its parent's (invariant 1).
    @inlinable
    mutating func settle(_ position: Int) {
        var position = position
        let item = heap[position]
        while position > 0, item.priority < heap[(position - 1) / 2].priority {
            place(heap[(position - 1) / 2], at: position)
            position = (position - 1) / 2
        }
        while true {
            var child = 2 * position + 1
            guard child < heap.count else { break }
            if child + 1 < heap.count, heap[child + 1].priority < heap[child].priority { child += 1 }
            guard heap[child].priority < item.priority else { break }
            place(heap[child], at: position)
            position = child
        }
        place(item, at: position)
    }

    @inlinable
    mutating func place(_ item: Item, at position: Int) {
        heap[position] = item
        positions[item.number] = position
    }

    /// Whether the invariants hold. O(n).
    public var isConsistent: Bool {
        heap.indices.allSatisfy { i in
            positions[heap[i].number] == i && (i == 0 || heap[(i - 1) / 2].priority <= heap[i].priority)
        } && positions.count { $0 >= 0 } == heap.count
    }
}
