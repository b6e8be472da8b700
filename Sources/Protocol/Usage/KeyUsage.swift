package import Base

/// The number and the size of the keys under a prefix, in total and for its largest parts.
package struct KeyUsage: Sendable, Equatable {
    package static let path: String = "/martlet/v1/usage"
    /// The gRPC method that serves this path and that of ``Activity``.
    package static let method: String = "martlet.v1.Inspection/Get"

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
            self.name = name
            self.isPrefix = isPrefix
            self.keys = keys
            self.bytes = bytes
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
        self.revision = revision
        self.keys = keys
        self.bytes = bytes
        self.partCount = partCount
        for part in list {
            guard let name = part["name"]?.decodedBase64, let isPrefix = part["is_prefix"]?.bool,
                let keys = part["keys"]?.count, let bytes = part["bytes"]?.count
            else { return nil }
            parts.append(Part(name: name, isPrefix: isPrefix, keys: keys, bytes: bytes))
        }
    }
}

// As the query of a URL.
extension KeyUsage.Query {
    package var text: String {
        func escaped(_ bytes: [UInt8]) -> String { bytes.map { "%" + Hexadecimal.text([$0]) }.joined() }
        return "prefix=\(escaped(prefix))&depth=\(depth)&limit=\(limit)&separator=\(escaped([separator]))"
    }

    package init(parsing text: Substring) throws(ValueError) {
        for parameter in try QueryParameters.parse(text) {
            switch parameter.name {
            case "prefix": prefix = parameter.value
            case "depth": depth = try parameter.number(in: Self.depths)
            case "limit": limit = try parameter.number(in: Self.limits)
            case "separator":
                guard parameter.value.count == 1 else { throw ValueError("separator must be one byte") }
                separator = parameter.value[0]
            default: throw ValueError("unknown parameter; there are prefix, depth, limit and separator")
            }
        }
    }
}
