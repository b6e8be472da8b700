/// Searches keys for a text, ignoring ASCII case. It uses the Knuth-Morris-Pratt algorithm, because clients choose both
/// the text and the keys, so the time must not grow with the product of their lengths.
struct SubstringSearch: Sendable {
    private let text: [UInt8]
    /// For each prefix of the text, the length of its longest proper prefix that is also its suffix.
    private var borders: [Int] = [0]

    init(_ text: [UInt8]) {
        self.text = text.map(Self.lower)
        for byte in self.text.dropFirst() { borders.append(advance(borders[borders.count - 1], by: byte)) }
    }

    /// Returns whether `bytes` contains the text. O(bytes).
    func isFound(in bytes: ArraySlice<UInt8>) -> Bool {
        var matched: Int = 0
        for byte in bytes {
            if matched == text.count { return true }
            matched = advance(matched, by: Self.lower(byte))
        }
        return matched == text.count
    }

    private func advance(_ matched: Int, by byte: UInt8) -> Int {
        var matched: Int = matched
        while matched > 0, text[matched] != byte { matched = borders[matched - 1] }
        return text[matched] == byte ? matched + 1 : 0
    }

    private static func lower(_ byte: UInt8) -> UInt8 { byte &- UInt8(ascii: "A") < 26 ? byte | 0x20 : byte }
}
