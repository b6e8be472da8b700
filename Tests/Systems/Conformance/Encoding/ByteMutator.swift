import Base

/// Changes bytes at random, a little or a lot. The same seed makes the same changes.
struct ByteMutator {
    var random: SeededGenerator

    init(seed: UInt64) { random = SeededGenerator(seed: seed) }

    /// What length prefixes, field numbers, depths and numbers in text break at.
    private static let tokens: [[UInt8]] = [
        [0], [0x7f], [0x80], [0xff], [0xff, 0xff, 0xff, 0xff, 0x0f], [0x80, 0x80, 0x80, 0x80, 0x08],
        [0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01], [0x0b], [0x0c], [0x0a, 0],
        Array("{".utf8), Array("[".utf8), Array("\"".utf8), Array(",".utf8), Array("null".utf8), Array("-1".utf8),
        Array("1e999".utf8), Array("9223372036854775808".utf8), Array("\\ud800".utf8), Array("\\u0000".utf8),
        [0xc0, 0x80], [0xed, 0xa0, 0x80], Array("\r\n".utf8),
    ]

    /// - Parameter other: what parts may come from.
    /// - Returns: at most four times as many bytes as both together.
    mutating func mutate(_ bytes: [UInt8], with other: [UInt8]) -> [UInt8] {
        var result = bytes
        for _ in 0...(random.chance(1, in: 4) ? 6 : 0) { change(&result, other) }
        return Array(result.prefix(4 * (bytes.count + other.count)))
    }

    private mutating func change(_ bytes: inout [UInt8], _ other: [UInt8]) {
        let place = random.next(below: bytes.count + 1)
        let part = part(of: bytes)
        switch random.next(below: 8) {
        case 0 where place < bytes.count: bytes[place] ^= 1 << random.next(below: 8)
        case 1 where place < bytes.count: bytes[place] = UInt8(random.next(below: 256))
        case 2: bytes.removeSubrange(part)
        case 3: bytes.insert(contentsOf: Array(bytes[part]), at: place)
        case 4: bytes.insert(contentsOf: other[self.part(of: other)], at: place)
        case 5: bytes.replaceSubrange(part, with: other[self.part(of: other)])
        case 6: bytes.removeLast(random.next(below: bytes.count + 1))
        default: bytes.insert(contentsOf: Self.tokens[random.next(below: Self.tokens.count)], at: place)
        }
    }

    private mutating func part(of bytes: [UInt8]) -> Range<Int> {
        let start = random.next(below: bytes.count + 1)
        return start..<start + random.next(below: min(bytes.count - start, 40) + 1)
    }
}
