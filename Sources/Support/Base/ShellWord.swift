/// Quotes the words of a command line that is printed for the user to copy into a shell.
package enum ShellWord {
    package static func quote(_ text: String) -> String { quote(bytes: Array(text.utf8)) }

    /// Quotes a word. This works on bytes, as a shell does, because `String` does not see a quote that is followed by a
    /// combining accent as a quote.
    package static func quote(bytes: [UInt8]) -> String {
        let plain: Set<UInt8> = Set("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_./:=,@".utf8)
        if !bytes.isEmpty, bytes.allSatisfy(plain.contains) { return String(decoding: bytes, as: UTF8.self) }
        if bytes.allSatisfy({ (0x20..<0x7F).contains($0) }) {
            return "'" + String(decoding: bytes, as: UTF8.self).replacing("'", with: #"'\''"#) + "'"
        }
        let escaped: [String] = bytes.map {
            plain.contains($0) ? String(Unicode.Scalar($0)) : #"\x"# + Hexadecimal.text([$0])
        }
        return "$'" + escaped.joined() + "'"
    }
}
