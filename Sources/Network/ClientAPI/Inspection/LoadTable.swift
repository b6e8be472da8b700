internal import Base
package import MartletUsage

/// Tracks which names, such as clients or key prefixes, cause the heaviest load. It uses a fixed amount of memory,
/// however many names there are.
///
/// Each name hashes to a set of eight slots. A new name takes the slot with the lowest score and inherits that score,
/// as in Space-Saving (Metwally, Agrawal and El Abbadi, 2005). So a flood of light names displaces no heavy one. A
/// name's load is counted only since it got its slot, so the load is never overestimated.
package struct LoadTable {
    /// The maximum length of a name in bytes. Longer names are truncated.
    package static let nameBytes: Int = 96
    private static let ways: Int = 8

    private struct Slot {
        var hash: UInt64 = 0
        var length: Int = 0
        /// The score that decides which slot is reused first: the weight of this slot's load, plus the score of the
        /// slot's previous occupant. It is 0 for a free slot.
        var rank: Int = 0
        var load: Activity.Load = Activity.Load()
    }

    private var slots: [Slot]
    private var names: [UInt8]
    private let seed: UInt64

    /// - Parameters:
    ///   - capacity: the number of slots, which must be a multiple of eight.
    ///   - seed: the hash seed. Clients choose the names, and must not be able to choose the slots.
    package init(capacity: Int, seed: UInt64) {
        precondition(capacity > 0 && capacity.isMultiple(of: Self.ways))
        slots = Array(repeating: Slot(), count: capacity)
        names = Array(repeating: 0, count: capacity * Self.nameBytes)
        self.seed = seed
    }

    /// Adds `load` to the entry for `name`, without allocating. O(1).
    package mutating func add(_ load: Activity.Load, to name: Span<UInt8>) {
        let length: Int = min(name.count, Self.nameBytes)
        var hash: UInt64 = seed
        var offset: Int = 0
        while offset < length {
            let isWord: Bool = offset + 8 <= length
            hash ^= isWord ? name.bytes.bigEndian64(at: offset) : UInt64(name[offset])
            hash &*= 0x9E37_79B9_7F4A_7C15
            offset += isWord ? 8 : 1
            hash ^= hash >> 32
        }
        let first: Int = Int(hash % UInt64(slots.count / Self.ways)) * Self.ways
        var chosen: Int = first
        for index in first..<first + Self.ways {
            if slots[index].rank > 0, slots[index].hash == hash, slots[index].length == length {
                slots[index].rank += load.weight
                return slots[index].load.add(load)
            }
            if slots[index].rank < slots[chosen].rank { chosen = index }
        }
        slots[chosen] = Slot(hash: hash, length: length, rank: slots[chosen].rank + load.weight, load: load)
        var target: MutableSpan<UInt8> = names.mutableSpan
        for index in 0..<length { target[chosen * Self.nameBytes + index] = name[index] }
    }

    package mutating func removeAll() {
        for index in slots.indices { slots[index].rank = 0 }
    }

    package var rows: [(name: [UInt8], load: Activity.Load)] {
        slots.enumerated().filter { $1.rank > 0 }.map { index, slot in
            (Array(names[(index * Self.nameBytes)...].prefix(slot.length)), slot.load)
        }
    }
}
