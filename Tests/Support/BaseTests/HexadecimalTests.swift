import Base
import Testing

@Suite("Hexadecimal") struct HexadecimalTests {
    @Test func leadingZeros() {
        #expect(Hexadecimal.padded(UInt64(0)) == "0000000000000000")
        #expect(Hexadecimal.padded(UInt64(0xDA30_57C8_06F9_5C7E)) == "da3057c806f95c7e")
        #expect(Hexadecimal.padded(UInt32(0xBEEF)) == "0000beef")
        #expect(Hexadecimal.padded(UInt8(0x0A)) == "0a")
    }

    @Test func everyByte() {
        let bytes = (0...255).map { UInt8($0) }
        let text = Hexadecimal.text(bytes)
        #expect(text.count == 512 && text.hasPrefix("000102030405060708090a0b") && text.hasSuffix("fdfeff"))
        #expect(Hexadecimal.bytes(text.utf8) == bytes)
        #expect(Hexadecimal.bytes("".utf8) == [])
    }

    @Test(arguments: ["0", "001", "0A", "0g", " 00", "0x00", "é"])
    func refused(_ text: String) { #expect(Hexadecimal.bytes(text.utf8) == nil) }
}
