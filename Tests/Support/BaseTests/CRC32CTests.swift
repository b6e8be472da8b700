import Base
import Testing

@Suite("CRC-32C") struct CRC32CTests {
    private static let bytes: [UInt8] = {
        var random = SeededGenerator(seed: 1)
        return (0..<400).map { _ in UInt8(truncatingIfNeeded: random.next()) }
    }()

    private func inSoftware(_ bytes: RawSpan, after value: UInt32 = 0) -> UInt32 {
        var crc = CRC32C(value)
        crc.updateInSoftware(bytes)
        return crc.value
    }

    /// RFC 3720, appendix B.4, and the check value of the CRC catalogue.
    @Test(
        "Known vectors, with and without the processor's instructions",
        arguments: [
            (Array("123456789".utf8), 0xE306_9283), ([UInt8](repeating: 0, count: 32), 0x8A91_36AA),
            ([UInt8](repeating: 0xFF, count: 32), 0x62A8_AB43), (Array(0..<32), 0x46DD_794E),
            ((0..<32).reversed(), 0x113F_DB5C), ([], 0),
        ] as [([UInt8], UInt32)])
    func vectors(bytes: [UInt8], expected: UInt32) {
        #expect(CRC32C.checksum(bytes) == expected)
        #expect(inSoftware(bytes.span.bytes) == expected)
    }

    @Test(
        "The processor's instructions agree with the software at every length and alignment",
        .enabled(if: CRC32C.hasInstructions, "not on this processor"))
    func agreement() {
        var random = SeededGenerator(seed: 2)
        let long = (0..<2400).map { _ in UInt8(truncatingIfNeeded: random.next()) }
        let span = long.span.bytes
        // From 768 bytes on, blocks are computed in three lanes.
        for count in [0...300, 760...780, 1530...1545, 2300...2390].joined() {
            for start in 0..<9 {
                let part = span.extracting(start..<start + count)
                var crc = CRC32C(0x1234_5678)
                crc.update(part)
                #expect(crc.value == inSoftware(part, after: 0x1234_5678), "\(count) bytes from \(start)")
            }
        }
    }

    @Test("Chained updates give the checksum of the whole, also when both ways alternate")
    func chaining() {
        let span = Self.bytes.span.bytes
        let whole = inSoftware(span)
        for cut in 0...span.byteCount {
            var crc = CRC32C()
            crc.update(span.extracting(0..<cut))
            var continued = CRC32C(crc.value)
            continued.updateInSoftware(span.extracting(cut..<span.byteCount))
            crc.update(span.extracting(cut..<span.byteCount))
            #expect(crc.value == whole && continued.value == whole, "cut at \(cut)")
        }
    }
}
