internal import Base

/// A Bloom filter of the keys that have an older revision or a tombstone. Any other key has exactly one row. Hashing
/// the store can skip the index look-up for such a key, and so avoids its cache misses.
struct HistoryFilter: Sendable {
    /// The most keys for which a filter is built. With more keys, or more than `byteLimit` bytes of them, building it
    /// would block the store's thread for too long.
    private static let keyLimit: Int = 50_000
    private static let byteLimit: Int = 8 << 20

    private var words: [UInt64]

    /// Builds the filter from the index. Fails if too many keys have history. O(leaves + keys with history).
    init?(_ index: KeyIndex) {
        let count: Int = index.tally(of: index.root, level: index.height).withHistory
        guard count <= Self.keyLimit else { return nil }
        // With 16 bits for each key, one in 16 of the keys without history is a false positive.
        words = Array(repeating: 0, count: 1 + count / 4)
        var bytes: Int = 0
        for number in index.leaves.indices where index.leaves[number].tally.withHistory > 0 {
            let leaf: KeyIndex.Leaf = index.leaves[number]
            for slot in 0..<leaf.count where KeyIndex.Tally(leaf.records[slot]).withHistory > 0 {
                let (word, mask) = place(of: leaf.keys.key(at: slot).span.bytes)
                words[word] |= mask
                bytes += leaf.keys.range(at: slot).count
                guard bytes <= Self.byteLimit else { return nil }
            }
        }
    }

    func mayHaveHistory(_ key: RawSpan) -> Bool {
        let (word, mask) = place(of: key)
        return words[word] & mask != 0
    }

    private func place(of key: RawSpan) -> (word: Int, mask: UInt64) {
        var crc = CRC32C()
        crc.update(key)
        return (Int(crc.value >> 6) % words.count, 1 << (crc.value & 63))
    }
}
