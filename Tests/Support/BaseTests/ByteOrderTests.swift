import Base
import Testing

@Suite("Byte order") struct ByteOrderTests {
    @Test("Numbers become their bytes, the most significant one first, and back") func bigEndian() {
        #expect(UInt64(0x0102_0304_0506_0708).bigEndianBytes == [1, 2, 3, 4, 5, 6, 7, 8])
        #expect(UInt32(0xFF00_0001).bigEndianBytes == [0xFF, 0, 0, 1])
        #expect(UInt8(7).bigEndianBytes == [7])
        var bytes: [UInt8] = [9]
        bytes.append(bigEndian: UInt16(0x0A0B))
        #expect(bytes == [9, 0x0A, 0x0B])
        for number in [0, 1, .max, 0x8000_0000_0000_0000, 0x0123_4567_89AB_CDEF] as [UInt64] {
            #expect(UInt64(bigEndianBytes: number.bigEndianBytes) == number)
            let shifted = [0] + number.bigEndianBytes
            let read = shifted.span.bytes.bigEndian64(at: 1)
            #expect(read == number)
        }
    }

    @Test("A number is read from fewer or more bytes than it has") func otherLengths() {
        #expect(UInt64(bigEndianBytes: [UInt8]()) == 0)
        #expect(UInt64(bigEndianBytes: [1, 2]) == 0x0102)
        #expect(UInt16(bigEndianBytes: [1, 2, 3]) == 0x0203)
        #expect(UInt8(bigEndianBytes: [1, 2]) == 2)
    }

    @Test("Comparison agrees with the order of the single bytes at every length and difference") func comparison() {
        var random = SeededGenerator(seed: 7)
        for count in 0..<40 {
            let a = (0..<count).map { _ in UInt8(truncatingIfNeeded: random.next()) }
            let same = compareBytes(a.span.bytes, a.span.bytes)
            #expect(same == 0)
            #expect(precedes(a, a + [0]) && !precedes(a + [0], a) && !precedes(a, a))
            for position in 0..<count {
                var b = a
                b[position] ^= 1 << (random.next() % 8)
                #expect(precedes(a, b) == a.lexicographicallyPrecedes(b), "byte \(position) of \(count)")
                #expect(precedes(b, a) == b.lexicographicallyPrecedes(a), "byte \(position) of \(count)")
            }
        }
    }

    @Test func copies() {
        let bytes: [UInt8] = [1, 2, 3, 4]
        let (whole, part) = (bytes.span.array, bytes.span.bytes.extracting(1..<3).array)
        #expect(whole == bytes && part == [2, 3])
        var out: [UInt8] = [0]
        out.append(copying: bytes.span.bytes)
        #expect(out == [0, 1, 2, 3, 4])
    }
}
