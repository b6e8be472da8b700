import Base
import Testing

@Suite("Base64") struct Base64Tests {
    private func decode(_ text: String) -> [UInt8]? {
        let text = Array(text.utf8)
        var bytes: [UInt8] = []
        guard let count = Base64.decodedCount(of: text.span), Base64.decode(text.span, to: &bytes) else { return nil }
        #expect(bytes.count == count)
        return bytes
    }

    private func encode(_ bytes: [UInt8]) -> String {
        var text: [UInt8] = []
        Base64.encode(bytes.span, to: &text)
        return String(decoding: text, as: UTF8.self)
    }

    /// The examples of RFC 4648, section 10.
    @Test(arguments: [
        ("", ""), ("f", "Zg=="), ("fo", "Zm8="), ("foo", "Zm9v"), ("foob", "Zm9vYg=="), ("fooba", "Zm9vYmE="),
        ("foobar", "Zm9vYmFy"),
    ])
    func examples(_ plain: String, _ text: String) {
        #expect(encode(Array(plain.utf8)) == text)
        #expect(decode(text) == Array(plain.utf8))
        #expect(decode(text.filter { $0 != "=" }) == Array(plain.utf8))
    }

    @Test func bothAlphabets() {
        #expect(encode([0xFB, 0xFF, 0xBF]) == "+/+/")
        #expect(decode("+/+/") == [0xFB, 0xFF, 0xBF])
        #expect(decode("-_-_") == [0xFB, 0xFF, 0xBF])
    }

    @Test(arguments: ["A", "AAAAA", "=", "==", "A===", "====", "Zg=", "Zg==Zg==", "Zm 9v", "Zm9v\n", "Zm9é", "Z%3D="])
    func refused(_ text: String) { #expect(decode(text) == nil) }

    @Test func everyByte() {
        for count in 0...300 {
            let bytes = (0..<count).map { UInt8(truncatingIfNeeded: $0 &* 31 &+ count) }
            #expect(decode(encode(bytes)) == bytes)
        }
    }

    /// What Go's `base64.StdEncoding` decodes.
    @Test(
        "Whole groups only: line breaks are ignored, other alphabets and missing padding refused",
        arguments: [
            ("", ""), ("Zg==", "f"), ("Zm8=", "fo"), ("Zm9v", "foo"), ("Zm\n9v\r\n", "foo"), ("Z\ng=\n=", "f"),
            ("Zh==", "f"), ("Zg", nil), ("Zg=", nil), ("Zm9vYg", nil), ("Zg==Zg==", nil), ("A===", nil),
            ("====", nil), ("Zm 9v", nil), ("-_-_", nil), ("+_+/", nil), ("Zm9\u{e9}", nil),
        ] as [(String, String?)])
    func wholeGroups(_ text: String, _ plain: String?) {
        #expect(Base64.decodeWholeGroups(Array(text.utf8)) == plain.map { Array($0.utf8) })
    }
}
