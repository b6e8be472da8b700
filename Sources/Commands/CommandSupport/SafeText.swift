internal import Base

/// Escapes untrusted bytes, such as keys and user names, so that they are safe to print to a terminal or to paste into
/// a shell.
package enum SafeText {
    /// Returns the bytes unchanged if all are printable and none is a space or a quote, and otherwise as a quoted Go
    /// string.
    package static func word(_ bytes: some Collection<UInt8>) -> String {
        if !bytes.isEmpty, bytes.allSatisfy({ (0x23..<0x7F).contains($0) && $0 != UInt8(ascii: "\\") }) {
            return String(decoding: bytes, as: UTF8.self)
        }
        let quoted: String = GoString.quote(bytes)
        let isPlain: Bool = !bytes.isEmpty && !bytes.contains(32) && quoted.utf8.count == bytes.count + 2
        return isPlain ? String(decoding: bytes, as: UTF8.self) : quoted
    }

    /// Returns the text with its unprintable characters escaped, so that it stays on one line.
    package static func line(_ text: String) -> String {
        text.unicodeScalars.map { scalar in
            scalar == "\"" || scalar == "\\"
                ? String(scalar)
                : String(decoding: GoString.quote(String(scalar).utf8).utf8.dropFirst().dropLast(), as: UTF8.self)
        }.joined()
    }
}

extension Table {
    /// The table as columns without a frame. The last column is left-aligned because it may be long, and the others are
    /// right-aligned.
    package var columns: String {
        let all: [[String]] = [header.map { $0.uppercased() }] + rows
        let widths: [Int] = header.indices.map { column in all.map { $0[column].count }.max() ?? 0 }
        return all.map { row in
            zip(row.dropLast(), widths).map { String(repeating: " ", count: $1 - $0.count) + $0 + "  " }.joined()
                + (row.last ?? "") + "\n"
        }.joined()
    }
}
