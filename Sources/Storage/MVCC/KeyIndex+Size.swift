internal import Base

/// The number of live keys in a range, and the bytes of those keys and their current values.
package struct RangeSize: Sendable, Equatable {
    package var keys: Int = 0
    package var bytes: Int = 0

    package init() {}
}

// Each node of the index knows the size of the keys below it, so the size of a tenant costs no walk over its keys.
extension KeyIndex {
    /// Returns the size of a range at the newest revision. O(log n).
    /// - Parameter end: the first key after the range, or one zero byte for no end.
    func size(from start: RawSpan, to end: RawSpan) -> RangeSize {
        let isOpen: Bool = end.byteCount == 1 && end.byte(0) == 0
        var size = RangeSize()
        guard isOpen || compareBytes(start, end) < 0 else { return size }
        addSize(below: root, level: height, start, end, holdsStart: true, holdsEnd: !isOpen, to: &size)
        return size
    }

    private func addSize(
        below node: Int, level: Int, _ start: RawSpan, _ end: RawSpan, holdsStart: Bool, holdsEnd: Bool,
        to size: inout RangeSize
    ) {
        if !holdsStart, !holdsEnd { return size.add(tally(of: node, level: level)) }
        guard level > 0 else {
            let first: Int = holdsStart ? leaves[node].keys.search(start).position : 0
            let stop: Int = holdsEnd ? leaves[node].keys.search(end).position : leaves[node].count
            for slot in first..<stop { size.add(Tally(leaves[node].records[slot])) }
            return
        }
        let first: Int = holdsStart ? child(of: node, for: start) : 0
        let last: Int = holdsEnd ? child(of: node, for: end) : branches[node].children.count - 1
        for number in first...last {
            addSize(
                below: branches[node].children[number], level: level - 1, start, end,
                holdsStart: holdsStart && number == first, holdsEnd: holdsEnd && number == last, to: &size)
        }
    }
}

extension RangeSize {
    fileprivate mutating func add(_ tally: KeyIndex.Tally) {
        keys += tally.live
        bytes += tally.bytes
    }
}

extension KeyValueStore {
    /// Returns the size of the keys from `start` to `end`, which is one zero byte for no end. A large deletion that is
    /// paused halfway has already lowered it. O(log n).
    package func size(from start: RawSpan, to end: RawSpan) -> RangeSize { index.size(from: start, to: end) }

    /// Returns the bytes of a key and its current value, or nil if the key does not exist. O(log n).
    package func size(of key: RawSpan) -> Int? { index.record(of: key).flatMap { $0.isTombstone ? nil : $0.bytes } }
}
