internal import MartletMVCC

/// The time of puts and lookups in the key index, and its memory, for ascending and for random keys of 32 bytes.
func measureIndex() {
    for (order, factor) in [("ascending", 1), ("random", 0x9E37_79B9_7F4A_7C15)] as [(String, UInt64)] {
        func key(_ number: Int) -> [UInt8] {
            let digits = String(UInt64(number) &* factor, radix: 16)
            return bytes("registry/pods/ns" + String(repeating: "0", count: 16 - digits.utf8.count) + digits)
        }
        var index = IndexProbe()
        var (putting, looking) = (0.0, 0.0)
        for start in stride(from: 0, to: total, by: batchSize) {
            let keys = (start..<start + batchSize).map(key)
            putting += seconds { index.put(keys, from: Int64(start + 2)) }
        }
        for start in stride(from: 0, to: total, by: batchSize) {
            let keys = (start..<start + batchSize).map { key($0 * 7919 % total) }
            looking += seconds { precondition(index.find(keys) == batchSize) }
        }
        print("index puts, \(order): \(Int(Double(total) / putting)) /s")
        print("index lookups, \(order): \(Int(Double(total) / looking)) /s")
        print("index size, \(order): \(index.allocatedBytes / index.count) bytes a key")
    }
}
