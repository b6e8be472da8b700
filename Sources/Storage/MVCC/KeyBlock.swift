internal import Base

/// Keys in ascending order, packed into one array.
struct KeyBlock: Sendable {
    private(set) var bytes: [UInt8] = []
    /// Where each key ends in `bytes`.
    private var ends: KeyEnds

    var count: Int { ends.count }
    /// Allocated memory in bytes, without the allocator's overhead.
    var allocatedBytes: Int { bytes.capacity + ends.allocatedBytes }

    init(capacity: Int = 0) { ends = KeyEnds(capacity: capacity) }

    @inline(__always)
    func range(at i: Int) -> Range<Int> { ends.range(at: i) }

    func key(at i: Int) -> ArraySlice<UInt8> { bytes[range(at: i)] }

    @inline(__always)
    func compare(_ i: Int, to key: RawSpan) -> Int {
        compareBytes(bytes.span.bytes.extracting(range(at: i)), key)
    }

    /// The first position whose key is not before `key`, and whether that key is equal. O(log n).
    func search(_ key: RawSpan) -> (position: Int, found: Bool) {
        let all = bytes.span.bytes
        var low = 0
        var high = ends.count
        while low < high {
            let middle = (low &+ high) >> 1
            let order = compareBytes(all.extracting(range(at: middle)), key)
            if order == 0 { return (middle, true) }
            if order < 0 { low = middle &+ 1 } else { high = middle }
        }
        assert(low == 0 || compare(low - 1, to: key) < 0, "key \(low - 1) is not before key \(low)")
        return (low, false)
    }

    mutating func insert(_ key: RawSpan, at i: Int) {
        assert(i <= ends.count, "a key is inserted at \(i) of \(ends.count)")
        let size = key.byteCount
        if bytes.count + size > bytes.capacity {
            // Grows by a quarter instead of doubling, because these blocks are most of the index's memory.
            bytes.reserveCapacity(bytes.count + size + max(bytes.count / 4, size * 4))
        }
        if i == ends.count {
            bytes.append(copying: key)
        } else {
            let start: Int = range(at: i).lowerBound
            bytes.insert(contentsOf: key.array, at: start)
        }
        ends.insert(size: size, at: i)
    }

    mutating func append(_ key: ArraySlice<UInt8>) {
        assert(count == 0 || self.key(at: count - 1).lexicographicallyPrecedes(key), "keys do not ascend")
        bytes.append(contentsOf: key)
        ends.insert(size: key.count, at: count)
    }

    mutating func remove(at i: Int) {
        let range = range(at: i)
        assert(range.upperBound <= bytes.count, "key \(i) ends after the keys' bytes")
        bytes.removeSubrange(range)
        ends.remove(at: i)
    }

    /// Moves the keys from `i` on into a new block and releases the unused memory of this one.
    mutating func split(at i: Int, capacity: Int) -> KeyBlock {
        let right = slice(i..<count, capacity: capacity)
        let total = count
        self = slice(0..<i, capacity: capacity)
        assert(count + right.count == total, "\(total) keys became \(count) and \(right.count)")
        return right
    }

    /// A copy of some of the keys.
    func slice(_ positions: Range<Int>, capacity: Int) -> KeyBlock {
        var block = KeyBlock(capacity: max(capacity, positions.count))
        guard let first = positions.first else { return block }
        let start = range(at: first).lowerBound
        let end = range(at: positions.upperBound - 1).upperBound
        block.bytes.reserveCapacity(end - start)
        block.bytes.append(contentsOf: bytes[start..<end])
        block.ends.append(positions, of: ends)
        assert(
            block.range(at: block.count - 1).upperBound == block.bytes.count, "the last key ends before the keys' bytes"
        )
        return block
    }

    mutating func append(contentsOf other: KeyBlock) {
        assert(
            count == 0 || other.count == 0 || key(at: count - 1).lexicographicallyPrecedes(other.key(at: 0)),
            "the keys of a block are not before those appended to it")
        bytes.append(contentsOf: other.bytes)
        ends.append(0..<other.count, of: other.ends)
    }
}
