import Base
import Testing

@Suite("Percent decoder") struct PercentDecoderTests {
    @Test(arguments: ["%", "%4", "%zz", "%4g", "%+1", "%-0", "% 1", "%é", "a%%"])
    func malformedEscapeIsRefusedOrKept(_ text: String) {
        #expect(PercentDecoder(text.utf8).strict() == nil)
        #expect(PercentDecoder(text.utf8).lenient() == Array(text.utf8))
    }

    @Test func continuesAfterTheSignOfAMalformedEscape() {
        let expected: [PercentDecoder.Token] = [
            .malformed(text: ArraySlice("%%4".utf8)), .escaped(0x41, text: ArraySlice("%41".utf8)), .plain(0x62),
        ]
        #expect(Array(PercentDecoder("%%41b".utf8)) == expected)
    }

    @Test func plusIsASpaceOnlyOnRequest() {
        #expect(PercentDecoder("+%2B".utf8).strict() == Array("++".utf8))
        #expect(PercentDecoder("+%2B".utf8, plusIsSpace: true).strict() == Array(" +".utf8))
    }

    @Test(arguments: [UInt64(1), 2, 3]) func decodesAnyEncodingOfRandomBytes(seed: UInt64) {
        var random = SeededGenerator(seed: seed)
        for _ in 0..<200 {
            var bytes: [UInt8] = []
            var text: [UInt8] = []
            for _ in 0..<random.next(below: 12) {
                let byte = UInt8(random.next(below: 256))
                bytes.append(byte)
                if byte == UInt8(ascii: "%") || random.chance(1, in: 2) {
                    let escape: String = "%" + Hexadecimal.padded(byte)
                    text += (random.chance(1, in: 2) ? escape : escape.uppercased()).utf8
                } else {
                    text.append(byte)
                }
            }
            #expect(PercentDecoder(text).strict() == bytes, "seed \(seed)")
            #expect(PercentDecoder(text).lenient() == bytes, "seed \(seed)")
        }
    }

    @Test(arguments: [UInt64(1), 2, 3]) func refusesExactlyTheSignsWithoutTwoDigits(seed: UInt64) {
        var random = SeededGenerator(seed: seed)
        let digits: [UInt8] = Array("09afAF".utf8)
        let alphabet: [UInt8] = digits + Array("%%%+-/:@G`g".utf8) + [0x10, 0xFF]
        for _ in 0..<500 {
            let text: [UInt8] = (0..<random.next(below: 10)).map { _ in alphabet[random.next(below: alphabet.count)] }
            let signs: [Int] = text.indices.filter { text[$0] == UInt8(ascii: "%") }
            let escapes: Int = signs.count { (sign: Int) -> Bool in
                text.dropFirst(sign + 1).prefix(2).filter(digits.contains).count == 2
            }
            let lenient: [UInt8] = PercentDecoder(text).lenient()
            let expected: [UInt8]? = escapes == signs.count ? lenient : nil
            #expect(lenient.count == text.count - 2 * escapes, "seed \(seed)")
            #expect(PercentDecoder(text).strict() == expected, "seed \(seed)")
        }
    }
}
