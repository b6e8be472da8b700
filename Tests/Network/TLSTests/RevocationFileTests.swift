import Base
import Foundation
import MartletTLS
import Testing

@Suite struct RevocationFileTests {
    private static func der(_ tag: UInt8, _ parts: [UInt8]...) -> [UInt8] {
        let content = Array(parts.joined())
        let length = Array(UInt32(content.count).bigEndianBytes.drop { $0 == 0 })
        return [tag] + (content.count < 128 ? [UInt8(content.count)] : [0x80 + UInt8(length.count)] + length) + content
    }

    /// Without a valid signature, which is not checked.
    private static func list(_ serials: Range<UInt32>) -> [UInt8] {
        let (algorithm, time) = (der(0x30, der(6, [43, 101, 112])), der(0x17, Array("260101000000Z".utf8)))
        let entries = serials.flatMap { der(0x30, der(2, $0.bigEndianBytes), time) }
        let body = der(0x30, algorithm, der(0x30), time, entries.isEmpty ? [] : der(0x30, entries))
        return der(0x30, body, algorithm, der(3, [0, 1]))
    }

    private static func pem(_ der: [UInt8]) -> [UInt8] {
        let body = Data(der).base64EncodedString(options: .lineLength64Characters)
        return Array("-----BEGIN X509 CRL-----\n\(body)\n-----END X509 CRL-----".utf8)
    }

    @Test(arguments: UInt64(1)...40) func allListsCountAndNoneMayBeCutShort(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        var (file, serials): ([UInt8], Range<UInt32>) = ([], 0x1000_0000..<0x1000_0000)
        for _ in 0...random.next(below: 4) {
            file += ["", "\n", "0 00 of Zürich\r\n", "# ---------\n"].randomElement(using: &random)?.utf8 ?? "".utf8
            let next = serials.upperBound..<(serials.upperBound + UInt32(random.next(below: 9)))
            let part = random.chance(1, in: 2) ? Self.list(next) : Self.pem(Self.list(next))
            // The first five bytes of a short list may be text.
            for length in stride(from: 6, to: part.count, by: 3) {
                #expect(throws: (any Error).self, "\(length)") { try RevocationList(file + part.prefix(length)) }
            }
            file += part
            serials = serials.lowerBound..<next.upperBound
        }
        let read = try RevocationList(file)
        #expect(read.count == serials.count && serials.allSatisfy { read.contains(serial: $0.bigEndianBytes) })
        file[random.next(below: file.count)] = UInt8(random.next(below: 256))
        #expect((try? RevocationList(file)).map { $0.count >= serials.count - 1 } ?? true, "damage has hidden a list")
    }

    @Test func textMayLookLikeDER() throws {
        let text = "    Serial Number: 0402A0" + String(repeating: "F", count: 60) + "\n"
        #expect(try RevocationList(text.utf8 + Self.pem(Self.list(0x1000_0000..<0x1000_0002))).count == 2)
    }

    @Test func noSecondListIsOverlooked() throws {
        let (first, second) = (Self.list(0x1000_0000..<0x1000_0001), Self.list(0x1000_0001..<0x1000_0002))
        let mislabelled = String(decoding: Self.pem(second), as: UTF8.self).replacing("X509 CRL", with: "CERTIFICATE")
        #expect(try RevocationList(first + mislabelled.utf8).count == 2)
        let heading = Array("Certificate Revocation List (CRL):\n".utf8)
        for rest in [Array(Data(second).base64EncodedData()), [0x30], heading + heading + Self.pem(second)] {
            #expect(throws: (any Error).self) { try RevocationList(first + rest) }
        }
    }

    @Test func aNegativeSerialNumberCountsByItsMagnitude() throws {
        #expect(try RevocationList(Self.list(0xEDCC_0000..<0xEDCC_0001)).contains(serial: [0x12, 0x34, 0, 0]))
    }

    @Test func aLongList() throws {
        #expect(try RevocationList(Self.list(0x1000_0000..<0x1000_8000)).count == 0x8000)
    }
}
