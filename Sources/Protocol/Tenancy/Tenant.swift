package import Base

/// A team's part of a shared cluster: a name, a key prefix and optional limits. Its definition is stored as an ordinary
/// key, `key`, with `encoded` as the value. Format: docs/formats/tenants.md.
package struct Tenant: Sendable, Equatable {
    /// The prefix under which each tenant has its definition, at its name.
    package static let definitionsPrefix: [UInt8] = Array("__martlet/tenants/".utf8)
    /// The first key after all definitions.
    package static let definitionsEnd: [UInt8] = end(of: definitionsPrefix)
    package static let longestName: Int = 63
    package static let longestPrefix: Int = 256
    /// The values that a limit may have. The upper bound keeps sums of limits from overflowing.
    package static let limits: ClosedRange<Int> = 1...(1 << 48)

    package let name: String
    /// The bytes with which all keys of the tenant begin. They are UTF-8.
    package let prefix: [UInt8]
    /// The most bytes of live keys and values, or nil for no limit.
    package let maxBytes: Int?
    /// The bytes of keys and values that the whole cluster puts in a second, or nil for no limit.
    package let writeRate: Int?
    /// The first revision that users can read through the tenant's role, or 0 if they can read all history.
    package var historyFloor: Int64 = 0

    /// Creates a tenant.
    /// - Throws: The reason why no tenant can have this name, prefix or limit.
    package init(name: String, prefix: String, maxBytes: Int? = nil, writeRate: Int? = nil) throws(ValueError) {
        guard Self.isName(name) else {
            throw ValueError(
                "a tenant's name has 1 to \(Self.longestName) of the characters A-Z, a-z, 0-9, \".\", \"_\" and \"-\", "
                    + "and begins with a letter or a digit")
        }
        guard name != "root" else { throw ValueError("a tenant cannot be named root, since its user has its name") }
        guard (1...Self.longestPrefix).contains(prefix.utf8.count) else {
            throw ValueError("a tenant's prefix has 1 to \(Self.longestPrefix) bytes")
        }
        guard !Self.overlap(Array(prefix.utf8), Self.definitionsPrefix) else {
            throw ValueError("the prefix overlaps the one under which tenants are defined")
        }
        guard [maxBytes, writeRate].allSatisfy({ $0.map(Self.limits.contains) ?? true }) else {
            throw ValueError("a limit is a number of bytes from 1 to \(Self.limits.upperBound)")
        }
        self.name = name
        self.prefix = Array(prefix.utf8)
        self.maxBytes = maxBytes
        self.writeRate = writeRate
    }

    /// Decodes a stored definition. Unknown fields are ignored, so that a later release can add some.
    /// - Parameter key: A key under ``definitionsPrefix``.
    /// - Throws: The reason why the definition is malformed.
    package init(key: [UInt8], value: [UInt8]) throws(ValueError) {
        let json: JSON
        do { json = try JSON.parse(value) } catch { throw ValueError("\(error)") }
        guard let prefix = json["prefix"]?.string else { throw ValueError("the field prefix is missing, or no text") }
        try self.init(
            name: String(decoding: key.dropFirst(Self.definitionsPrefix.count), as: UTF8.self), prefix: prefix,
            maxBytes: try Self.limit("max_bytes", in: json), writeRate: try Self.limit("write_rate", in: json))
        guard let floor = json["history_floor"], floor != .null else { return }
        guard let revision = floor.unsigned else { throw ValueError("the field history_floor is no revision") }
        historyFloor = Int64(clamping: revision)
    }

    private static func limit(_ field: String, in json: JSON) throws(ValueError) -> Int? {
        guard let value = json[field], value != .null else { return nil }
        guard let number = value.unsigned else { throw ValueError("the field \(field) is no whole number of bytes") }
        return Int(clamping: number)
    }

    /// The key that holds the tenant's definition.
    package var key: [UInt8] { Self.key(of: name) }
    package var prefixText: String { String(decoding: prefix, as: UTF8.self) }
    /// The first key after all keys of the tenant.
    package var prefixEnd: [UInt8] { Self.end(of: prefix) }

    /// The value of the tenant's definition.
    package var encoded: [UInt8] {
        var fields: [JSON.Member] = [JSON.Member("prefix", .string(prefixText))]
        if let maxBytes { fields.append(JSON.Member("max_bytes", .number("\(maxBytes)"))) }
        if let writeRate { fields.append(JSON.Member("write_rate", .number("\(writeRate)"))) }
        if historyFloor > 0 { fields.append(JSON.Member("history_floor", .number("\(historyFloor)"))) }
        return Array(JSON.object(fields).text.utf8)
    }

    package static func key(of name: String) -> [UInt8] { definitionsPrefix + name.utf8 }

    /// Returns whether a key lies under ``definitionsPrefix``.
    package static func isDefinition(_ key: some Sequence<UInt8>) -> Bool { key.starts(with: definitionsPrefix) }

    /// Returns whether some key has both prefixes.
    package static func overlap(_ a: [UInt8], _ b: [UInt8]) -> Bool { a.starts(with: b) || b.starts(with: a) }

    private static func isName(_ name: String) -> Bool {
        func isAlphanumeric(_ character: Character) -> Bool {
            character.isASCII && (character.isLetter || character.isNumber)
        }
        return name.utf8.count <= longestName && name.first.map(isAlphanumeric) == true
            && name.allSatisfy { isAlphanumeric($0) || "._-".contains($0) }
    }

    /// Returns the first key after those with a prefix. The increment cannot overflow, since UTF-8 has no byte 0xFF.
    private static func end(of prefix: [UInt8]) -> [UInt8] { prefix.dropLast() + [prefix[prefix.count - 1] + 1] }
}
