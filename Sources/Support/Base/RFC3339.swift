/// Formats and parses RFC 3339 timestamps, such as `2026-11-23T22:26:06.123456Z`.
package enum RFC3339 {
    /// Appends a time in UTC.
    /// - Parameters:
    ///   - microseconds: since 1970-01-01; the year must have at most four digits.
    ///   - fractionDigits: how many digits of the second's fraction are written, 1…6; the others are cut off.
    package static func append(microseconds: Int64, fractionDigits: Int = 6, to text: inout [UInt8]) {
        precondition((1...6).contains(fractionDigits), "a fraction of \(fractionDigits) digits")
        let day = microseconds.flooring(by: 86_400_000_000)
        let date = CivilDate(daysSince1970: day)
        let time = microseconds - day * 86_400_000_000
        append(date.year, digits: 4, to: &text)
        text.append(UInt8(ascii: "-"))
        append(date.month, digits: 2, to: &text)
        text.append(UInt8(ascii: "-"))
        append(date.day, digits: 2, to: &text)
        text.append(UInt8(ascii: "T"))
        append(time / 3_600_000_000, digits: 2, to: &text)
        text.append(UInt8(ascii: ":"))
        append(time / 60_000_000 % 60, digits: 2, to: &text)
        text.append(UInt8(ascii: ":"))
        append(time / 1_000_000 % 60, digits: 2, to: &text)
        text.append(UInt8(ascii: "."))
        append(time % 1_000_000, digits: 6, to: &text)
        text.removeLast(6 - fractionDigits)
        text.append(UInt8(ascii: "Z"))
    }

    private static func append(_ value: Int64, digits: Int, to text: inout [UInt8]) {
        var scale: Int64 = 1
        for _ in 1..<digits { scale *= 10 }
        while scale > 0 {
            text.append(UInt8(ascii: "0") + UInt8(truncatingIfNeeded: value / scale % 10))
            scale /= 10
        }
    }

    /// Formats a time in UTC, with millisecond precision.
    /// - Parameter milliseconds: since 1970-01-01.
    package static func text(milliseconds: Int64) -> String {
        var text: [UInt8] = []
        append(microseconds: milliseconds * 1000, fractionDigits: 3, to: &text)
        return String(decoding: text, as: UTF8.self)
    }

    /// Parses a timestamp into milliseconds since 1970-01-01; returns nil if it is invalid. The fraction may have any
    /// number of digits. The zone may be an offset, because Go writes local time.
    package static func milliseconds(of text: String) -> Int64? {
        var rest = text[...]
        func number(_ digits: Int, then separator: Character? = nil) -> Int64? {
            let part = rest.prefix(digits)
            guard part.count == digits, part.allSatisfy({ $0.isASCII && $0.isNumber }), let value = Int64(part) else {
                return nil
            }
            rest = rest.dropFirst(digits)
            if let separator {
                guard rest.first == separator else { return nil }
                rest = rest.dropFirst()
            }
            return value
        }
        guard let year = number(4, then: "-"), let month = number(2, then: "-"), let day = number(2, then: "T"),
            let hour = number(2, then: ":"), let minute = number(2, then: ":"), let second = number(2),
            (1...12).contains(month)
        else { return nil }
        var milliseconds: Int64 = 0
        if rest.first == "." {
            let digits = rest.dropFirst().prefix { $0.isASCII && $0.isNumber }
            rest = rest.dropFirst(1 + digits.count)
            milliseconds = Int64((digits + "000").prefix(3)) ?? 0
        }
        var offset: Int64 = 0
        if rest != "Z" {
            let sign: Int64 = rest.first == "-" ? -1 : 1
            guard rest.first == "+" || rest.first == "-" else { return nil }
            rest = rest.dropFirst()
            guard let hours = number(2, then: ":"), let minutes = number(2), rest.isEmpty else { return nil }
            offset = sign * (hours * 60 + minutes)
        }
        let days = CivilDate(year: year, month: month, day: day).daysSince1970
        return ((days * 24 + hour) * 60 + minute - offset) * 60_000 + second * 1000 + milliseconds
    }
}
