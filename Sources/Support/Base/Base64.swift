/// Base64 (RFC 4648): encodes with the standard alphabet and padding, decodes the standard and the URL-safe alphabet,
/// with or without padding.
package enum Base64 {
    private static let alphabet = Array("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/".utf8)
    private static let padding = UInt8(ascii: "=")
    /// The entry of ``values`` for a byte that is in neither alphabet.
    private static let invalid: UInt8 = 0x80

    /// The 6-bit value of each Base64 character, indexed by the character's byte.
    private static let values: [UInt8] = {
        var values = [UInt8](repeating: invalid, count: 256)
        for (value, character) in alphabet.enumerated() { values[Int(character)] = UInt8(value) }
        values[Int(UInt8(ascii: "-"))] = 62
        values[Int(UInt8(ascii: "_"))] = 63
        return values
    }()

    /// Returns the number of bytes that `text` decodes to, or nil if its length is impossible for Base64.
    package static func decodedCount(of text: Span<UInt8>) -> Int? {
        guard let characters = characters(of: text) else { return nil }
        return characters / 4 * 3 + characters % 4 * 3 / 4
    }

    /// Returns the number of characters in `text` without its optional padding, or nil if that length is impossible.
    private static func characters(of text: Span<UInt8>) -> Int? {
        var count = text.count
        if count % 4 == 0 {
            if count > 0, text[count - 1] == padding { count -= 1 }
            if count % 4 == 3, text[count - 1] == padding { count -= 1 }
        }
        return count % 4 == 1 ? nil : count
    }

    /// Appends the decoded bytes to `out`. O(characters).
    /// - Returns: false if `text` is not Base64; `out` then has undefined bytes appended.
    package static func decode(_ text: Span<UInt8>, to out: inout [UInt8]) -> Bool {
        guard let count = characters(of: text) else { return false }
        let values = values
        var found: UInt8 = 0
        var index = 0
        out.reserveCapacity(out.count + count / 4 * 3 + 2)
        while index + 4 <= count {
            let a = values[Int(text[index])]
            let b = values[Int(text[index + 1])]
            let c = values[Int(text[index + 2])]
            let d = values[Int(text[index + 3])]
            found |= a | b | c | d
            out.append(a << 2 | b >> 4)
            out.append(b << 4 | c >> 2)
            out.append(c << 6 | d)
            index += 4
        }
        if index < count {
            let a = values[Int(text[index])]
            let b = values[Int(text[index + 1])]
            let c = index + 2 < count ? values[Int(text[index + 2])] : 0
            found |= a | b | c
            out.append(a << 2 | b >> 4)
            if index + 2 < count { out.append(b << 4 | c >> 2) }
        }
        return found & invalid == 0
    }

    /// Decodes text exactly as Go's standard decoder does. Use it where all members must decode the same bytes. Line
    /// breaks are ignored anywhere. The rest must be padded groups of four characters from the standard alphabet.
    /// O(characters).
    /// - Returns: nil for any other text.
    @available(macOS 26, iOS 26, tvOS 26, watchOS 26, visionOS 26, *)
    package static func decodeWholeGroups(_ text: [UInt8]) -> [UInt8]? {
        let text = text.filter { $0 != UInt8(ascii: "\n") && $0 != UInt8(ascii: "\r") }
        guard text.count % 4 == 0, !text.contains(UInt8(ascii: "-")), !text.contains(UInt8(ascii: "_")) else {
            return nil
        }
        var bytes: [UInt8] = []
        return decode(text.span, to: &bytes) ? bytes : nil
    }

    /// Appends the encoded text to `out`. O(bytes).
    package static func encode(_ bytes: Span<UInt8>, to out: inout [UInt8]) {
        let alphabet = alphabet
        let whole = bytes.count / 3 * 3
        var index = 0
        while index < whole {
            let bits = Int(bytes[index]) << 16 | Int(bytes[index + 1]) << 8 | Int(bytes[index + 2])
            out.append(alphabet[bits >> 18])
            out.append(alphabet[bits >> 12 & 63])
            out.append(alphabet[bits >> 6 & 63])
            out.append(alphabet[bits & 63])
            index += 3
        }
        let rest = bytes.count - whole
        guard rest > 0 else { return }
        let bits = Int(bytes[whole]) << 16 | (rest == 2 ? Int(bytes[whole + 1]) << 8 : 0)
        out.append(alphabet[bits >> 18])
        out.append(alphabet[bits >> 12 & 63])
        out.append(rest == 2 ? alphabet[bits >> 6 & 63] : padding)
        out.append(padding)
    }
}
