/// Decodes percent escapes (RFC 3986 section 2.1) into bytes, which need not be UTF-8.
///
/// The decoder reports a malformed escape, and leaves its treatment to the caller. Call ``strict()`` to refuse the
/// text, or ``lenient()`` to keep the escape as it is written. For any other rule, iterate over the tokens.
package struct PercentDecoder: Sequence, IteratorProtocol {
    /// One decoded byte, and the way in which the text has written it.
    package enum Token: Equatable, Sendable {
        /// The byte is not part of an escape.
        case plain(UInt8)
        /// The byte is written as `text`: a percent sign and two hexadecimal digits of either case.
        case escaped(UInt8, text: ArraySlice<UInt8>)
        /// A percent sign lacks its two digits. `text` is the sign and up to two further bytes, for an error message.
        /// Decoding continues directly after the sign.
        case malformed(text: ArraySlice<UInt8>)
    }

    private var rest: ArraySlice<UInt8>
    private let plusIsSpace: Bool

    /// Creates a decoder of `text`. Set `plusIsSpace` for the query of a URL, in which `+` stands for a space.
    package init(_ text: some Sequence<UInt8>, plusIsSpace: Bool = false) {
        rest = ArraySlice(text)
        self.plusIsSpace = plusIsSpace
    }

    /// Returns the next token, or nil at the end of the text.
    package mutating func next() -> Token? {
        guard let byte = rest.popFirst() else { return nil }
        guard byte == UInt8(ascii: "%") else {
            return .plain(plusIsSpace && byte == UInt8(ascii: "+") ? UInt8(ascii: " ") : byte)
        }
        let digits: ArraySlice<UInt8> = rest.prefix(2)
        let text: ArraySlice<UInt8> = [byte] + digits
        guard digits.count == 2, let value = Hexadecimal.bytes(digits.map(Self.lowercased))?.first else {
            return .malformed(text: text)
        }
        rest = rest.dropFirst(2)
        return .escaped(value, text: text)
    }

    /// Returns the decoded bytes, or nil if an escape is malformed. O(bytes).
    package func strict() -> [UInt8]? {
        var bytes: [UInt8] = []
        for token in self {
            switch token {
            case .plain(let byte), .escaped(let byte, _): bytes.append(byte)
            case .malformed: return nil
            }
        }
        return bytes
    }

    /// Returns the decoded bytes, in which the percent sign of a malformed escape stands for itself. O(bytes).
    package func lenient() -> [UInt8] {
        map { (token: Token) -> UInt8 in
            switch token {
            case .plain(let byte), .escaped(let byte, _): byte
            case .malformed: UInt8(ascii: "%")
            }
        }
    }

    private static func lowercased(_ digit: UInt8) -> UInt8 {
        (UInt8(ascii: "A")...UInt8(ascii: "F")).contains(digit) ? digit | 0x20 : digit
    }
}
