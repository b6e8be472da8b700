import MartletEtcdProto
import TestSupport
import Testing

@Suite struct WireMessageTests {
    @Test func singularFields() throws {
        // 1: 300, then 5; 2: -1; 3: true; 100: a string, which is not looked up.
        let message = try WireMessage(Hex.bytes("08 ac 02 10 ff ff ff ff ff ff ff ff ff 01 18 01 08 05 a2 06 01 61"))
        #expect(try message.unsigned(1) == 5)
        #expect(try message.signed(2) == -1)
        #expect(try message.bool(3))
        #expect(try message.unsigned(4) == 0)
        #expect(try !message.bool(4))
    }

    @Test func repeatedFields() throws {
        let bytes = Hex.bytes("0a 01 ff 10 07 0a 00 12 03 01 ac 02 10 08")
        let message = try WireMessage(bytes)
        #expect(try message.contents(1) == [2..<3, 7..<7])
        #expect(try message.elements(2) == [7, 1, 300, 8])
        #expect(try message.contents(3).isEmpty)
        #expect(try message.elements(3).isEmpty)
    }

    @Test func partOfTheBytes() throws {
        let message = try WireMessage(Hex.bytes("ff 08 01 12 01 61 08 02"), in: 1..<6)
        #expect(try message.unsigned(1) == 1)
        #expect(try message.contents(2) == [5..<6])
    }

    @Test("A known field of another wire type is refused, even if another one follows")
    func unexpectedTypes() throws {
        let message = try WireMessage(Hex.bytes("0a 00 08 01 10 01 12 00 1d 00 00 00 00"))
        #expect(throws: WireError.unexpectedWireType(field: 1)) { try message.unsigned(1) }
        #expect(throws: WireError.unexpectedWireType(field: 1)) { try message.contents(1) }
        #expect(throws: WireError.unexpectedWireType(field: 2)) { try message.contents(2) }
        #expect(throws: WireError.unexpectedWireType(field: 3)) { try message.elements(3) }
    }

    @Test("In clients' requests a field of another wire type is unknown, in nested messages, too")
    func skippedTypes() throws {
        let message = try WireMessage(Hex.bytes("08 05 0a 00 12 04 08 07 0a 00"), skipsOtherTypes: true)
        #expect(try message.unsigned(1) == 5)
        #expect(try message.contents(1) == [4..<4])
        #expect(try message.message(2)?.unsigned(1) == 7)
        #expect(try message.messages(2).map { try $0.unsigned(1) } == [7])
        // Its encoding must be valid all the same.
        let packed = try WireMessage(Hex.bytes("0a 02 01 80"), skipsOtherTypes: true)
        #expect(throws: WireError.truncated(offset: 3)) { try packed.elements(1) }
    }

    @Test func nestedMessages() throws {
        let message = try WireMessage(Hex.bytes("0a 02 08 01 0a 04 10 02 08 03"))
        let merged = try #require(try message.message(1))
        #expect(try merged.unsigned(1) == 3)
        #expect(try merged.unsigned(2) == 2)
        #expect(try message.messages(1).map { try $0.unsigned(1) } == [1, 3])
        #expect(try message.message(2)?.unsigned(1) == nil)
    }

    @Test func text() throws {
        let message = try WireMessage(Hex.bytes("0a 01 61 0a 02 62 ff"))
        #expect(try message.byteString(1) == [0x62, 0xFF])
        #expect(try message.byteStrings(1) == [[0x61], [0x62, 0xFF]])
        #expect(try message.text(1) == "b\u{FFFD}")
        #expect(try message.text(2).isEmpty)
    }

    @Test func invalidEncodings() throws {
        #expect(throws: WireError.truncated(offset: 2)) { try WireMessage(Hex.bytes("08 01 12 05 00")) }
        // A packed list that ends inside an element.
        let message = try WireMessage(Hex.bytes("0a 02 01 80"))
        #expect(throws: WireError.truncated(offset: 3)) { try message.elements(1) }
    }
}
