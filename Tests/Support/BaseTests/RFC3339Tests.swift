import Base
import Testing

@Suite("RFC 3339") struct RFC3339Tests {
    @Test(arguments: [
        (0, "1970-01-01T00:00:00.000000Z"), (951_782_400_000_000, "2000-02-29T00:00:00.000000Z"),
        (4_107_542_399_999_999, "2100-02-28T23:59:59.999999Z"), (-1, "1969-12-31T23:59:59.999999Z"),
        (1_709_208_000_000_001, "2024-02-29T12:00:00.000001Z"),
    ])
    func moments(_ microseconds: Int64, _ text: String) {
        var bytes: [UInt8] = []
        RFC3339.append(microseconds: microseconds, to: &bytes)
        #expect(String(decoding: bytes, as: UTF8.self) == text)
    }

    @Test("Fewer digits of the fraction are cut off, not rounded") func shortFractions() {
        #expect(RFC3339.text(milliseconds: 951_782_399_999) == "2000-02-28T23:59:59.999Z")
        var bytes: [UInt8] = []
        RFC3339.append(microseconds: 1_999_999, fractionDigits: 1, to: &bytes)
        #expect(String(decoding: bytes, as: UTF8.self) == "1970-01-01T00:00:01.9Z")
    }

    @Test(
        arguments: [
            ("2026-11-23T20:20:51.430793107Z", 1_795_465_251_430), ("1970-01-01T00:00:00Z", 0),
            ("2026-11-23T22:20:51.43+02:00", 1_795_465_251_430), ("2026-11-23T15:20:51-05:00", 1_795_465_251_000),
            ("2024-02-29T12:00:00.5Z", 1_709_208_000_500), ("2026-13-01T00:00:00Z", nil), ("yesterday", nil),
            ("2026-11-23T20:20:51", nil), ("2026-11-23T20:20:51+02", nil),
        ] as [(String, Int64?)]) func parsing(text: String, milliseconds: Int64?)
    {
        #expect(RFC3339.milliseconds(of: text) == milliseconds)
    }

    @Test(arguments: [0, 1_795_465_251_430, 951_782_400_001, 4_102_444_799_999] as [Int64])
    func roundTrip(milliseconds: Int64) {
        #expect(RFC3339.milliseconds(of: RFC3339.text(milliseconds: milliseconds)) == milliseconds)
    }
}
