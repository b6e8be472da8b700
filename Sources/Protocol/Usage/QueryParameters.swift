internal import Base

/// Parses the query string of a URL. The values are bytes, because keys need not be UTF-8.
enum QueryParameters {
    struct Parameter {
        var name: String
        var value: [UInt8]

        func number(in range: ClosedRange<Int>) throws(ValueError) -> Int {
            if let number = Int(String(decoding: value, as: UTF8.self)), range.contains(number) { return number }
            throw ValueError("\(name) must be a number from \(range.lowerBound) to \(range.upperBound)")
        }
    }

    static func parse(_ text: Substring) throws(ValueError) -> [Parameter] {
        try text.utf8.split(separator: UInt8(ascii: "&")).map { parameter throws(ValueError) in
            Parameter(
                name: String(decoding: parameter.prefix { $0 != UInt8(ascii: "=") }, as: UTF8.self),
                value: try unescape(Array(parameter.drop { $0 != UInt8(ascii: "=") }.dropFirst())))
        }
    }

    private static func unescape(_ text: [UInt8]) throws(ValueError) -> [UInt8] {
        guard let bytes = PercentDecoder(text, plusIsSpace: true).strict() else {
            throw ValueError("% must be followed by two hexadecimal digits")
        }
        return bytes
    }
}
