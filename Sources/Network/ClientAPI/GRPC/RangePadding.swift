/// Bytes that take the place of the rest of a `RangeResponse` whose length has been sent. Go's client reads a call's
/// status only after a complete, valid message, and reports `unexpected EOF` otherwise.
package enum RangePadding {
    private static let pieceBytes: Int = 256 << 10
    /// A client that ignored the status would at least see that its list is incomplete.
    private static let moreTag: UInt8 = 3 << 3
    /// Field 15, which the message does not have.
    private static let unknownTag: UInt8 = 15 << 3 | 2
    /// Of the shortest piece with that field: `more`, the tag, and a length of three bytes.
    private static let overhead: Int = 6

    /// The next piece, which consists of whole fields.
    /// - Parameter left: the bytes that the message lacks; at least two.
    package static func piece(of left: Int) -> [UInt8] {
        precondition(left >= 2, "no field has \(left) bytes")
        if left < overhead { return [moreTag] + varint(1, bytes: left - 1) }
        let zeros: Int = (left < pieceBytes + 2 ? left : pieceBytes) - overhead
        return [moreTag, 1, unknownTag] + varint(zeros, bytes: 3) + [UInt8](repeating: 0, count: zeros)
    }

    /// A varint of a given length: decoders accept leading zeros.
    private static func varint(_ value: Int, bytes: Int) -> [UInt8] {
        (0..<bytes).map { UInt8(value >> (7 * $0) & 0x7F) | ($0 < bytes - 1 ? 0x80 : 0) }
    }
}
