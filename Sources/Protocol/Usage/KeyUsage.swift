package import Base

/// The report of `martletctl du`: the number and size of the keys under a prefix, in total and for its largest parts.
package struct KeyUsage: Sendable, Equatable {
    package static let path: String = "/martlet/v1/usage"
    /// The gRPC method that serves the reports of `martletctl du`, `top` and `tenant`.
    package static let method: String = "martlet.v1.Inspection/Get"

    /// The parameters of a usage report: which keys are counted, and how they are grouped into parts.
    package struct Query: Sendable, Equatable {
        package static let depths: ClosedRange<Int> = 1...64
        package static let limits: ClosedRange<Int> = 1...1000

        package var prefix: [UInt8] = []
        /// How many path components after the prefix are used to group keys into the report's rows.
        package var depth: Int = 1
        /// The maximum number of rows in the report.
        package var limit: Int = 20
        package var separator: UInt8 = UInt8(ascii: "/")

        package init() {}
    }

    /// One row of the report: all keys under one prefix, or a single key that has fewer levels than the query's depth.
    package struct Part: Sendable, Equatable {
        package var name: [UInt8]
        package var isPrefix: Bool
        package var keys: Int
        /// The total size of the keys and their current values, without older revisions.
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
    /// The number of groups of keys that were found, including those too small to be listed in `parts`.
    package var partCount: Int = 0
    /// The rows of the report, largest first. Rows of equal size are ordered by name.
    package var parts: [Part] = []

    package init() {}

    /// Adds the report of other keys, and keeps the `limit` largest rows. The revision becomes the later of the two.
    package mutating func add(_ other: KeyUsage, limit: Int) {
        revision = max(revision, other.revision)
        keys += other.keys
        bytes += other.bytes
        partCount += other.partCount
        let all: [Part] = (parts + other.parts).sorted {
            $0.bytes == $1.bytes ? $0.name.lexicographicallyPrecedes($1.name) : $0.bytes > $1.bytes
        }
        parts = Array(all.prefix(limit))
    }

    /// The report as JSON. As in the gateway, keys are in Base64 and the revision is a string.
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

    /// Decodes a report from its JSON. Returns nil if the document is not a usage report.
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

// This extension converts a query to and from the query string of a URL.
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
