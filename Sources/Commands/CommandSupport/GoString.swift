internal import Base

/// Converts between bytes and Go's quoted strings, which etcdctl prints and reads.
package enum GoString {
    private static let letters: [(byte: UInt8, letter: Unicode.Scalar)] = [
        (7, "a"), (8, "b"), (12, "f"), (10, "n"), (13, "r"), (9, "t"), (11, "v"), (92, "\\"), (34, "\""),
    ]

    /// Quotes bytes as Go's `%q` does: printable characters stay, and all others are escaped.
    package static func quote(_ bytes: some Collection<UInt8>) -> String {
        var rest = Array(bytes)[...]
        var text = String.UnicodeScalarView()
        func escape(_ letter: String, _ value: UInt32, digits: Int) {
            text += ("\\" + letter + Hexadecimal.padded(value).suffix(digits)).unicodeScalars
        }
        while let first = rest.first {
            let length: Int = max(1, (~first).leadingZeroBitCount)
            guard let scalar = String(validating: rest.prefix(length), as: UTF8.self)?.unicodeScalars.first else {
                escape("x", UInt32(rest.removeFirst()), digits: 2)
                continue
            }
            rest = rest.dropFirst(length)
            if let known = letters.first(where: { $0.byte == first }) {
                text += ["\\", known.letter]
            } else if isPrintable(scalar) {
                text.append(scalar)
            } else {
                let (letter, digits): (String, Int) = length == 1 ? ("x", 2) : length < 4 ? ("u", 4) : ("U", 8)
                escape(letter, scalar.value, digits: digits)
            }
        }
        return "\"" + String(text) + "\""
    }

    private static func isPrintable(_ scalar: Unicode.Scalar) -> Bool {
        switch scalar.properties.generalCategory {
        case .control, .format, .surrogate, .privateUse, .unassigned, .lineSeparator, .paragraphSeparator: false
        case .spaceSeparator: scalar == " "
        default: true
        }
    }

    /// Consumes a string in double quotes or back quotes from the start of `rest`, and returns its bytes. Returns nil
    /// if there is no valid quoted string.
    package static func unquote(_ rest: inout ArraySlice<UInt8>) -> [UInt8]? {
        guard let quote = rest.popFirst(), quote == 34 || quote == 96 else { return nil }
        var bytes: [UInt8] = []
        func number(digits: Int, radix: Int) -> UInt32? {
            defer { rest = rest.dropFirst(digits) }
            guard rest.count >= digits, rest.prefix(digits).allSatisfy({ Hexadecimal.value(of: $0) != nil }) else {
                return nil
            }
            return UInt32(String(decoding: rest.prefix(digits), as: UTF8.self), radix: radix)
        }
        while let byte = rest.popFirst() {
            if byte == quote { return bytes }
            guard byte == 92, quote == 34 else {
                bytes.append(byte)
                continue
            }
            guard let letter = rest.first.map({ Unicode.Scalar($0) }) else { return nil }
            let isOctal: Bool = ("0"..."7").contains(letter)
            if !isOctal { rest.removeFirst() }
            if let known = letters.first(where: { $0.letter == letter }) {
                bytes.append(known.byte)
            } else if isOctal || letter == "x" {
                guard let value = number(digits: isOctal ? 3 : 2, radix: isOctal ? 8 : 16), value < 256 else {
                    return nil
                }
                bytes.append(UInt8(value))
            } else {
                guard letter == "u" || letter == "U", let value = number(digits: letter == "u" ? 4 : 8, radix: 16),
                    let scalar = Unicode.Scalar(value)
                else { return nil }
                bytes += String(scalar).utf8
            }
        }
        return nil
    }

    package static func isSpace(_ byte: UInt8) -> Bool { byte == 32 || (9...13).contains(byte) }

    /// Splits a line of input into words. A word is bare, literal in single quotes, or in double quotes with escapes.
    /// Returns nil if a quoted word is malformed, or if text follows its closing quote. A shell would make one word of
    /// both, so taking that text for the next word would shift the operands.
    package static func words(of line: [UInt8]) -> [[UInt8]]? {
        var rest = line[...]
        var words: [[UInt8]] = []
        while true {
            rest = rest.drop(while: isSpace)
            switch rest.first {
            case nil: return words
            case 34:
                guard let word = unquote(&rest) else { return nil }
                words.append(word)
            case 39:
                guard let end = rest.dropFirst().firstIndex(of: 39) else { return nil }
                words.append(Array(rest[rest.startIndex + 1..<end]))
                rest = rest[(end + 1)...]
            default:
                let word: ArraySlice<UInt8> = rest.prefix { !isSpace($0) }
                words.append(Array(word))
                rest = rest[word.endIndex...]
            }
            if let next = rest.first, !isSpace(next) { return nil }
        }
    }
}
