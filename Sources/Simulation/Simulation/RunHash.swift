/// A hash of everything that has happened in a simulated run, for checking determinism: the same seed must give the
/// same hash in every process and on every machine. The hash has 64 bits and is not cryptographic.
public struct RunHash: Sendable, Hashable, CustomStringConvertible {
    @usableFromInline var state: UInt64 = 0xCBF2_9CE4_8422_2325

    public init() {}

    @inlinable public mutating func combine(_ value: UInt64) {
        let product = (state ^ value).multipliedFullWidth(by: 0x9E37_79B9_7F4A_7C15)
        state = (product.high ^ product.low) &+ 0x632B_E59B_D9B4_E019
    }

    @inlinable public mutating func combine(_ value: Int) { combine(UInt64(bitPattern: Int64(value))) }

    /// Adds the length and the content of `bytes` to the hash. O(length).
    @inlinable public mutating func combine(_ bytes: some Collection<UInt8>) {
        combine(bytes.count)
        var word: UInt64 = 0
        var filled = 0
        for byte in bytes {
            word = word << 8 | UInt64(byte)
            filled += 1
            if filled == 8 {
                combine(word)
                word = 0
                filled = 0
            }
        }
        if filled > 0 { combine(word) }
    }

    /// The hash as sixteen hexadecimal digits.
    public var description: String {
        let digits = String(state, radix: 16)
        return String(repeating: "0", count: 16 - digits.count) + digits
    }
}
