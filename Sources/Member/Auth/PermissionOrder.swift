internal import Base

/// Sorts a role's permissions by key. Permissions with equal keys end up in the same order as in etcd.
///
/// That order decides whether a later grant replaces a permission or adds one, so members with different orders would
/// grant different rights. etcd uses Go's `sort.Sort`, which is not stable above 12 elements. Since Go 1.19 it is
/// pattern-defeating quicksort (Peters 2021), and this type makes the same exchanges.
package struct PermissionOrder {
    private static let longestInsertion: Int = 12
    /// The length from which a subarray counts as long. A long subarray takes a median of nine items as its pivot, and
    /// is repaired in place if it is nearly sorted.
    private static let longRun: Int = 50

    private var items: [Permission]

    package static func sort(_ permissions: inout [Permission]) {
        var order = PermissionOrder(items: [])
        swap(&order.items, &permissions)
        order.sort(order.items.indices, unevenSplits: bitLength(order.items.count))
        permissions = order.items
    }

    private static func bitLength(_ number: Int) -> Int { Int.bitWidth - number.leadingZeroBitCount }

    private func isBefore(_ a: Int, _ b: Int) -> Bool { precedes(items[a].key, items[b].key) }

    private mutating func sort(_ whole: Range<Int>, unevenSplits: Int) {
        var run = whole
        var unevenSplits = unevenSplits
        var wasEven = true
        var wasInOrder = true
        while run.count > Self.longestInsertion {
            if unevenSplits == 0 { return sortAsHeap(run) }
            if !wasEven {
                scatter(run)
                unevenSplits -= 1
            }
            var (pivot, inversions): (Int, Int) = pivot(of: run)
            // All twelve comparisons that chose the pivot found descending order, so the run is probably reversed.
            if inversions == 12 {
                items[run].reverse()
                pivot = run.upperBound - 1 - (pivot - run.lowerBound)
                inversions = 0
            }
            if wasEven, wasInOrder, inversions == 0, sortIfNearlySorted(run) { return }
            let repeatsPivot: Bool = run.lowerBound > 0 && !isBefore(run.lowerBound - 1, pivot)
            items.swapAt(run.lowerBound, pivot)
            let (end, isUnchanged): (Int, Bool) = partition(run, withEqualFirst: repeatsPivot)
            if repeatsPivot {
                run = end..<run.upperBound
                continue
            }
            items.swapAt(run.lowerBound, end - 1)
            let low = run.lowerBound..<end - 1
            let high = end..<run.upperBound
            wasEven = min(low.count, high.count + 1) >= run.count / 8
            wasInOrder = isUnchanged
            sort(low.count <= high.count ? low : high, unevenSplits: unevenSplits)
            run = low.count <= high.count ? high : low
        }
        for index in run { sink(index, downTo: run.lowerBound) }
    }

    /// Moves an item towards the front until it is in order.
    private mutating func sink(_ index: Int, downTo first: Int) {
        var index: Int = index
        while index > first, isBefore(index, index - 1) {
            items.swapAt(index, index - 1)
            index -= 1
        }
    }

    private func pivot(of run: Range<Int>) -> (index: Int, inversions: Int) {
        var inversions: Int = 0
        func median(_ three: [Int]) -> Int {
            var three: [Int] = three
            for first in [0, 1, 0] where isBefore(three[first + 1], three[first]) {
                three.swapAt(first, first + 1)
                inversions += 1
            }
            return three[1]
        }
        let quartiles: [Int] = (1...3).map { run.lowerBound + run.count / 4 * $0 }
        let index: Int = median(run.count < Self.longRun ? quartiles : quartiles.map { median([$0 - 1, $0, $0 + 1]) })
        return (index, inversions)
    }

    /// Sorts a run that has at most a few items out of place.
    /// - Returns: false if it has more.
    private mutating func sortIfNearlySorted(_ run: Range<Int>) -> Bool {
        var next: Int = run.lowerBound + 1
        for _ in 0..<5 {
            while next < run.upperBound, !isBefore(next, next - 1) { next += 1 }
            if next == run.upperBound { return true }
            if run.count < Self.longRun { return false }
            items.swapAt(next, next - 1)
            if next - run.lowerBound >= 2 { sink(next - 1, downTo: 0) }
            for index in next + 1..<run.upperBound {
                guard isBefore(index, index - 1) else { break }
                items.swapAt(index, index - 1)
            }
        }
        return false
    }

    /// Partitions a run around its first item, which is the pivot.
    /// - Returns: where the upper part begins, and whether no item had to move.
    private mutating func partition(_ run: Range<Int>, withEqualFirst: Bool) -> (end: Int, isUnchanged: Bool) {
        func isLow(_ index: Int) -> Bool {
            withEqualFirst ? !isBefore(run.lowerBound, index) : isBefore(index, run.lowerBound)
        }
        var low = run.lowerBound + 1
        var high = run.upperBound - 1
        var isUnchanged = true
        while true {
            while low <= high, isLow(low) { low += 1 }
            while low <= high, !isLow(high) { high -= 1 }
            if low > high { return (low, isUnchanged) }
            items.swapAt(low, high)
            low += 1
            high -= 1
            isUnchanged = false
        }
    }

    /// Exchanges the three items in the middle with others that a xorshift generator chooses.
    private mutating func scatter(_ run: Range<Int>) {
        var state: Int = run.count
        for offset in -1...1 {
            state ^= state << 13
            state ^= Int(bitPattern: UInt(bitPattern: state) >> 7)
            state ^= state << 17
            let other: Int = (state & (1 << Self.bitLength(run.count) - 1)) % run.count
            items.swapAt(run.lowerBound + run.count / 4 * 2 + offset, run.lowerBound + other)
        }
    }

    private mutating func sortAsHeap(_ run: Range<Int>) {
        let base: Int = run.lowerBound
        func settle(_ node: Int, among count: Int) {
            var child: Int = 2 * node + 1
            if child + 1 < count, isBefore(base + child, base + child + 1) { child += 1 }
            guard child < count, isBefore(base + node, base + child) else { return }
            items.swapAt(base + node, base + child)
            settle(child, among: count)
        }
        for node in (0...(run.count - 1) / 2).reversed() { settle(node, among: run.count) }
        for last in (0..<run.count).reversed() {
            items.swapAt(base, base + last)
            settle(0, among: last)
        }
    }
}
