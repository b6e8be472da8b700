internal import Base

/// A result to be sorted by something other than its key.
struct SortedItem: Sendable {
    /// Bytes of a value that are kept for comparison; if two prefixes are equal, the rows are read.
    static let valueBytes = 256

    /// The result's position in key order. It breaks ties, and decides the whole order if the sort target is the key.
    var ordinal: Int
    var modified: Revision
    var created: Int64
    var version: Int64
    /// The value's prefix; only set when sorting by value.
    var value: [UInt8] = []
    /// Whether `value` holds the whole value and not only a prefix.
    var hasWholeValue = true
}

/// Sorts a range's results with a heap, and keeps only the first `limit` of them. Each call takes O(log n), so the sort
/// can pause between any two calls.
struct ResultSorter: Sendable {
    let limit: Int
    /// The results being sorted. The first `heapCount` form a heap whose root sorts last; the others are already in
    /// their final positions.
    private(set) var items: [SortedItem] = []
    private var heapCount = 0
    /// The rows of the results in their order, once all are placed. `items` is empty then.
    private(set) var order: [Revision] = []
    /// The number of results already appended to the response.
    var sent = 0

    init(limit: Int) {
        precondition(limit > 0, "a sorter for \(limit) results")
        self.limit = limit
    }

    /// Adds a result unless `limit` others precede it.
    mutating func insert(
        _ item: consuming SortedItem, precedes: (SortedItem, SortedItem) throws(StoreError) -> Bool
    ) throws(StoreError) {
        precondition(heapCount == items.count, "a result after the first one has its final position")
        if items.count < limit {
            items.append(item)
            heapCount += 1
            var child = heapCount - 1
            while child > 0 {
                let parent = (child - 1) / 2
                guard try precedes(items[parent], items[child]) else { return }
                items.swapAt(parent, child)
                child = parent
            }
        } else if try precedes(item, items[0]) {
            items[0] = item
            try siftDown(precedes)
        }
    }

    /// Moves one more result to its final position. No result may be inserted after the first call.
    /// - Returns: whether all are in their final positions.
    mutating func placeNext(
        precedes: (SortedItem, SortedItem) throws(StoreError) -> Bool
    ) throws(StoreError) -> Bool {
        guard heapCount > 1 else { return true }
        precondition(sent == 0, "\(sent) results were sent before all had their final positions")
        heapCount -= 1
        items.swapAt(0, heapCount)
        try siftDown(precedes)
        return heapCount == 1
    }

    /// Reduces the sorted items to their revisions, so that a slow client holds less memory. All results must be in
    /// their final positions.
    mutating func finish() {
        if !items.isEmpty {
            order = items.map(\.modified)
            items = []
        }
    }

    private mutating func siftDown(
        _ precedes: (SortedItem, SortedItem) throws(StoreError) -> Bool
    ) throws(StoreError) {
        var parent = 0
        while true {
            var last = 2 * parent + 1
            guard last < heapCount else { return }
            if last + 1 < heapCount, try precedes(items[last], items[last + 1]) { last += 1 }
            guard try precedes(items[parent], items[last]) else { return }
            items.swapAt(parent, last)
            parent = last
        }
    }
}
