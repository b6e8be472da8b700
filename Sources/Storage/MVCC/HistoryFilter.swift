internal import Base

/// A Bloom filter of the keys that have history. Any other key has one row, so a hash need not look it up in the index,
/// where each lookup waits for the memory.
struct HistoryFilter: Sendable {
    /// More keys, or more bytes of them, would take too long for one iteration.
    private static let keyLimit: Int = 50_000
    private static let byteLimit: Int = 8 << 20

    private var words: [UInt64]

    /// Nil if too many keys have history. O(leaves + keys with history).
    init?(_ index: KeyIndex) {
        let count: Int = index.tally(of: index.root, level: index.height).withHistory
        guard count <= Self.keyLimit else { return nil }
        // At 16 bits a key, one in 16 of the others is looked up in vain.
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
