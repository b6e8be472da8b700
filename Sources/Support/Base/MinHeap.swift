/// A binary min-heap. It lets a caller sort incrementally when there are too many elements to sort in one step of work.
/// An insertion or a removal is O(log n).
@usableFromInline package struct MinHeap<Element: Comparable & Sendable>: Sendable {
    @usableFromInline var items: [Element] = []

    @inlinable package init() {}

    @inlinable package var count: Int { items.count }
    @inlinable package var isEmpty: Bool { items.isEmpty }
    @inlinable package var min: Element? { items.first }

    @inlinable package mutating func insert(_ element: Element) {
        var position: Int = items.count
        items.append(element)
        while position > 0, items[position] < items[(position - 1) / 2] {
            items.swapAt(position, (position - 1) / 2)
            position = (position - 1) / 2
        }
    }

    @inlinable package mutating func popMin() -> Element? {
        guard !items.isEmpty else { return nil }
        items.swapAt(0, items.count - 1)
        let least: Element = items.removeLast()
        var position: Int = 0
        while case var child = 2 * position + 1, child < items.count {
            if child + 1 < items.count, items[child + 1] < items[child] { child += 1 }
            guard items[child] < items[position] else { break }
            items.swapAt(position, child)
            position = child
        }
        return least
    }
}
