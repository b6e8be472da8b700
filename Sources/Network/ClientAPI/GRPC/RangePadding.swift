/// Bytes that take the place of the rest of a response whose length has been sent. Go's client reads a call's
/// status only after a complete, valid message, and reports `unexpected EOF` otherwise.
package enum RangePadding {
    private static let pieceBytes: Int = 64 << 10
    /// A client that ignored the status would at least see that its list is incomplete.
    private static let moreTag: UInt8 = 3 << 3
    /// Field 15, which no response has, as a number and as bytes.
    private static let unknownTags: (number: UInt8, bytes: UInt8) = (15 << 3, 15 << 3 | 2)
    /// Of the shortest piece with those bytes: a number, the tag, and a length of three bytes.
    private static let overhead: Int = 6

    /// The next piece, which consists of whole fields.
    /// - Parameters:
    ///   - left: the bytes that the innermost message lacks; at least two.
    ///   - isRange: whether that is known to be a `RangeResponse`.
    package static func piece(of left: Int, isRange: Bool = true) -> [UInt8] {
        let numberTag: UInt8 = isRange ? moreTag : unknownTags.number
        precondition(left >= 2, "no field has \(left) bytes")
        if left < overhead { return [numberTag] + varint(1, bytes: left - 1) }
        let zeros: Int = (left < pieceBytes + 2 ? left : pieceBytes) - overhead
        return [numberTag, 1, unknownTags.bytes] + varint(zeros, bytes: 3) + [UInt8](repeating: 0, count: zeros)
    }

    /// A varint of a given length: decoders accept leading zeros.
    private static func varint(_ value: Int, bytes: Int) -> [UInt8] {
        (0..<bytes).map { UInt8(value >> (7 * $0) & 0x7F) | ($0 < bytes - 1 ? 0x80 : 0) }
    }
}
