/// A minimal XML parser for S3's responses, which need only text and elements without attributes. Foundation's parser
/// would add libxml2 and the locale data to the binary.
package struct XMLText {
    private static let entities: [String: String] = ["amp": "&", "lt": "<", "gt": ">", "quot": "\"", "apos": "'"]

    private let bytes: ArraySlice<UInt8>

    package init(_ bytes: [UInt8]) { self.bytes = bytes[...] }

    private init(slice: ArraySlice<UInt8>) { bytes = slice }

    /// Whether the closing tag of the element `name` is present, which shows that the response is complete.
    package func closes(_ name: String) -> Bool { bytes.firstRange(of: Array("</\(name)>".utf8)) != nil }

    /// Returns the content of each element with this name, at any depth.
    package func elements(_ name: String) -> [XMLText] {
        let opening = Array("<\(name)>".utf8)
        let closing = Array("</\(name)>".utf8)
        var found: [XMLText] = []
        var rest = bytes
        while let start = rest.firstRange(of: opening)?.upperBound, let end = rest[start...].firstRange(of: closing) {
            found.append(XMLText(slice: rest[start..<end.lowerBound]))
            rest = rest[end.upperBound...]
        }
        return found
    }

    package subscript(name: String) -> String? { elements(name).first?.text }

    private var text: String {
        let pieces: [ArraySlice<UInt8>] = bytes.split(separator: UInt8(ascii: "&"), omittingEmptySubsequences: false)
        var plain: [UInt8] = Array(pieces[0])
        for piece in pieces.dropFirst() {
            let name: ArraySlice<UInt8> = piece.prefix { $0 != UInt8(ascii: ";") }
            let letter: String? = name.count < piece.count ? Self.entity(String(decoding: name, as: UTF8.self)) : nil
            plain += letter.map { $0.utf8 + piece.dropFirst(name.count + 1) } ?? [UInt8(ascii: "&")] + piece
        }
        return String(decoding: plain, as: UTF8.self)
    }

    private static func entity(_ name: String) -> String? {
        guard name.hasPrefix("#") else { return entities[name] }
        let number: UInt32? = name.hasPrefix("#x") ? UInt32(name.dropFirst(2), radix: 16) : UInt32(name.dropFirst())
        return number.flatMap(Unicode.Scalar.init).map(String.init)
    }

    package static func escape(_ text: String) -> String {
        text.unicodeScalars.map { "&<>\"'\r".unicodeScalars.contains($0) ? "&#\($0.value);" : String($0) }.joined()
    }
}
