package import Base

/// The number and the size of the keys under a prefix, in total and for its largest parts.
package struct KeyUsage: Sendable, Equatable {
    package static let path: String = "/martlet/v1/usage"

    /// What is counted, and how it is grouped.
    package struct Query: Sendable, Equatable {
        package static let depths: ClosedRange<Int> = 1...64
        package static let limits: ClosedRange<Int> = 1...1000

        package var prefix: [UInt8] = []
        /// How many levels below the prefix tell the parts apart.
        package var depth: Int = 1
        /// The most parts that are listed.
        package var limit: Int = 20
        package var separator: UInt8 = UInt8(ascii: "/")

        package init() {}
    }

    /// The keys under one prefix, or one key above the depth.
    package struct Part: Sendable, Equatable {
        package var name: [UInt8]
        package var isPrefix: Bool
        package var keys: Int
        /// Of the keys and their values, without history.
        package var bytes: Int

        package init(name: [UInt8], isPrefix: Bool, keys: Int, bytes: Int) {
            (self.name, self.isPrefix, self.keys, self.bytes) = (name, isPrefix, keys, bytes)
        }
    }

    package var revision: Int64 = 0
    package var keys: Int = 0
    package var bytes: Int = 0
    /// How many parts there are, listed or not.
    package var partCount: Int = 0
    /// The largest first; equal ones in the order of their names.
    package var parts: [Part] = []

    package init() {}

    /// As in the gateway, keys are in Base64 and the revision is a string.
    package var json: JSON {
        let list: [JSON] = parts.map {
            .fields([
                "name": .base64($0.name), "is_prefix": .bool($0.isPrefix), "keys": .integer($0.keys),
                "bytes": .integer($0.bytes),
            ])
        }
        return .fields([
            "revision": .string("\(revision)"), "keys": .integer(keys), "bytes": .integer(bytes),
            "part_count": .integer(partCount), "parts": .array(list),
        ])
    }

    /// Nil for another document.
    package init?(_ json: JSON) {
        guard let revision = json["revision"]?.string.flatMap({ Int64($0) }), let keys = json["keys"]?.count,
            let bytes = json["bytes"]?.count, let partCount = json["part_count"]?.count, let list = json["parts"]?.array
        else { return nil }
        (self.revision, self.keys, self.bytes, self.partCount) = (revision, keys, bytes, partCount)
        for part in list {
            guard let name = part["name"]?.decodedBase64, let isPrefix = part["is_prefix"]?.bool,
                let keys = part["keys"]?.count, let bytes = part["bytes"]?.count
            else { return nil }
            parts.append(Part(name: name, isPrefix: isPrefix, keys: keys, bytes: bytes))
        }
    }
}

// The query of a URL. Its values are bytes, which need not be UTF-8.
extension KeyUsage.Query {
    package var text: String {
        func escaped(_ bytes: [UInt8]) -> String { bytes.map { "%" + Hexadecimal.text([$0]) }.joined() }
        return "prefix=\(escaped(prefix))&depth=\(depth)&limit=\(limit)&separator=\(escaped([separator]))"
    }

    package init(parsing text: Substring) throws(ValueError) {
        for parameter in text.utf8.split(separator: UInt8(ascii: "&")) {
            let name: String = String(decoding: parameter.prefix { $0 != UInt8(ascii: "=") }, as: UTF8.self)
            let value: [UInt8] = try Self.unescape(Array(parameter.drop { $0 != UInt8(ascii: "=") }.dropFirst()))
            func number(in range: ClosedRange<Int>) throws(ValueError) -> Int {
                if let number = Int(String(decoding: value, as: UTF8.self)), range.contains(number) { return number }
                throw ValueError("\(name) must be a number from \(range.lowerBound) to \(range.upperBound)")
            }
            switch name {
            case "prefix": prefix = value
            case "depth": depth = try number(in: Self.depths)
            case "limit": limit = try number(in: Self.limits)
            case "separator":
                guard value.count == 1 else { throw ValueError("separator must be one byte") }
                separator = value[0]
            default: throw ValueError("unknown parameter; there are prefix, depth, limit and separator")
            }
        }
    }

    private static func unescape(_ text: [UInt8]) throws(ValueError) -> [UInt8] {
        var (rest, bytes): (ArraySlice<UInt8>, [UInt8]) = (text[...], [])
        while let byte = rest.popFirst() {
            guard byte == UInt8(ascii: "%") else {
                bytes.append(byte == UInt8(ascii: "+") ? UInt8(ascii: " ") : byte)
                continue
            }
            guard rest.count >= 2, let escaped = Hexadecimal.bytes(rest.prefix(2)) else {
                throw ValueError("% must be followed by two hexadecimal digits")
            }
            bytes += escaped
            rest = rest.dropFirst(2)
        }
        return bytes
    }
}
