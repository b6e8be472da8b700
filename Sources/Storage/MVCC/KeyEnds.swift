/// The offsets of keys that are packed one after the other into a byte array.
///
/// Each end offset is stored modulo 2³² to save memory, because the index has one for every key. A single key is
/// shorter than 2³² bytes, so the wrapping difference of two neighbours is always a key's length.
package struct KeyEnds: Sendable {
    private var ends: [UInt32] = []
    /// The total length of all keys in bytes.
    private var total: Int = 0

    package init(capacity: Int = 0) { ends.reserveCapacity(capacity) }

    package var count: Int { ends.count }
    var allocatedBytes: Int { ends.capacity * 4 }

    /// The offsets of key `i`. O(1) up to 4 GiB of keys, O(i) beyond.
    @inline(__always)
    package func range(at i: Int) -> Range<Int> {
        guard total <= 0xFFFF_FFFF else { return wrappedRange(at: i) }
        return (i == 0 ? 0 : Int(ends[i - 1]))..<Int(ends[i])
    }

    @inline(never)
    private func wrappedRange(at i: Int) -> Range<Int> {
        let start: Int = (0..<i).reduce(0) { $0 + Int(size(at: $1)) }
        return start..<start + Int(size(at: i))
    }

    private func size(at i: Int) -> UInt32 { ends[i] &- (i == 0 ? 0 : ends[i - 1]) }

    /// Adds a key of `size` bytes before key `i`, or at the end.
    package mutating func insert(size: Int, at i: Int) {
        let narrow: UInt32 = UInt32(size)
        for j in i..<ends.count { ends[j] &+= narrow }
        ends.insert((i == 0 ? 0 : ends[i - 1]) &+ narrow, at: i)
        total += size
    }

    /// Appends the keys of `other` at `positions`.
    package mutating func append(_ positions: Range<Int>, of other: KeyEnds) {
        for i in positions {
            total += Int(other.size(at: i))
            ends.append(UInt32(truncatingIfNeeded: total))
        }
    }

    package mutating func remove(at i: Int) {
        let size: UInt32 = size(at: i)
        ends.remove(at: i)
        for j in i..<ends.count { ends[j] &-= size }
        total -= Int(size)
    }
}
