/// Converts bytes and numbers to and from lower-case hexadecimal text of fixed length. For numbers without leading
/// zeros, use `String(_:radix:)`.
package enum Hexadecimal {
    /// Returns the ASCII hexadecimal digit for a value below 16.
    package static func digit(_ value: UInt8) -> UInt8 {
        precondition(value < 16, "\(value) has no hexadecimal digit")
        return value < 10 ? UInt8(ascii: "0") + value : UInt8(ascii: "a") + value - 10
    }

    /// Returns the value of a lower-case hexadecimal digit, or nil for any other character, including upper case.
    package static func value(of digit: UInt8) -> UInt8? {
        switch digit {
        case UInt8(ascii: "0")...UInt8(ascii: "9"): digit - UInt8(ascii: "0")
        case UInt8(ascii: "a")...UInt8(ascii: "f"): digit - UInt8(ascii: "a") + 10
        default: nil
        }
    }

    /// Returns two hexadecimal digits for each byte, without separators. O(bytes).
    package static func text(_ bytes: some Sequence<UInt8>) -> String {
        var text: [UInt8] = []
        for byte in bytes {
            text.append(digit(byte >> 4))
            text.append(digit(byte & 15))
        }
        return String(decoding: text, as: UTF8.self)
    }

    /// Returns a number in hexadecimal with leading zeros: 16 digits for a 64-bit number.
    package static func padded(_ value: some FixedWidthInteger & UnsignedInteger) -> String {
        text(value.bigEndianBytes)
    }

    /// Decodes hexadecimal text into bytes. O(digits).
    /// - Returns: nil if there is an odd number of digits, or another character, including digits in upper case.
    package static func bytes(_ text: some Sequence<UInt8>) -> [UInt8]? {
        var bytes: [UInt8] = []
        var high: UInt8?
        for character in text {
            guard let digit = value(of: character) else { return nil }
            if let first = high {
                bytes.append(first << 4 | digit)
                high = nil
            } else {
                high = digit
            }
        }
        return high == nil ? bytes : nil
    }
}
