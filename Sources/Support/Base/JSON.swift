/// A JSON value (RFC 8259), for modules that do not import Foundation. It is meant for small documents, such as member
/// records, raft's `ConfState` and the v2 store in raft snapshots. Numbers keep their text, so 64-bit IDs stay exact.
package enum JSON: Sendable, Equatable {
    case null
    case bool(Bool)
    /// A number, kept as its text in the document.
    case number(String)
    case string(String)
    case array([JSON])
    /// An object, with its members in the order of the document.
    case object([Member])

    package struct Member: Sendable, Equatable {
        package var name: String
        package var value: JSON

        package init(_ name: String, _ value: JSON) {
            self.name = name
            self.value = value
        }
    }

    /// The greatest nesting of arrays and objects that `parse` accepts.
    package static let depthLimit = 64
}

extension JSON {
    /// The member called `name` of an object, the last one if there are several; nil otherwise. O(members).
    package subscript(name: String) -> JSON? {
        guard case .object(let members) = self else { return nil }
        return members.last { $0.name == name }?.value
    }

    package var string: String? { if case .string(let s) = self { s } else { nil } }
    package var bool: Bool? { if case .bool(let b) = self { b } else { nil } }
    package var array: [JSON]? { if case .array(let a) = self { a } else { nil } }
    package var members: [Member]? { if case .object(let m) = self { m } else { nil } }
    /// The value as an unsigned integer up to 2^64 − 1; nil for fractions, exponents and negative numbers.
    package var unsigned: UInt64? { if case .number(let text) = self { UInt64(text) } else { nil } }
}

// MARK: - Writing

extension JSON {
    /// The value as JSON text without white space. Like Go's encoder by default, it escapes `<`, `>` and `&`.
    package var text: String {
        var out = ""
        write(to: &out)
        return out
    }

    private func write(to out: inout String) {
        switch self {
        case .null: out += "null"
        case .bool(let value): out += value ? "true" : "false"
        case .number(let text): out += text
        case .string(let value): JSON.quote(value, to: &out)
        case .array(let values):
            out += "["
            for (i, value) in values.enumerated() {
                if i > 0 { out += "," }
                value.write(to: &out)
            }
            out += "]"
        case .object(let members):
            out += "{"
            for (i, member) in members.enumerated() {
                if i > 0 { out += "," }
                JSON.quote(member.name, to: &out)
                out += ":"
                member.value.write(to: &out)
            }
            out += "}"
        }
    }

    /// Appends `value` in quotes, escaped as Go's encoder does.
    package static func quote(_ value: String, to out: inout String) {
        out += "\""
        for scalar in value.unicodeScalars {
            switch scalar {
            case "\"": out += "\\\""
            case "\\": out += "\\\\"
            case "\n": out += "\\n"
            case "\r": out += "\\r"
            case "\t": out += "\\t"
            case "<", ">", "&", "\u{2028}", "\u{2029}", "\u{0}"..<"\u{20}":
                out += "\\u" + Hexadecimal.padded(UInt16(scalar.value))
            default: out.unicodeScalars.append(scalar)
            }
        }
        out += "\""
    }
}

// MARK: - Reading

/// The error for a document that is not valid JSON, or does not have the expected structure.
public struct JSONError: Error, Equatable, Sendable, CustomStringConvertible {
    /// The position of the error, in bytes from the start of the document.
    public var offset: Int
    public var reason: String
    public var description: String { "invalid JSON at byte \(offset): \(reason)" }

    public init(offset: Int, reason: String) {
        self.offset = offset
        self.reason = reason
    }
}

extension JSON {
    /// Parses one document; only white space may follow. O(bytes).
    @available(macOS 26, iOS 26, tvOS 26, watchOS 26, visionOS 26, *)
    package static func parse(_ bytes: some Sequence<UInt8>) throws(JSONError) -> JSON {
        let bytes = Array(bytes)
        var cursor = JSONCursor()
        let value = try JSON(&cursor, in: bytes.span, depth: 0)
        guard cursor.peek(in: bytes.span) == nil else { throw cursor.error("text after the document") }
        return value
    }

    private init(_ cursor: inout JSONCursor, in json: Span<UInt8>, depth: Int) throws(JSONError) {
        guard depth < JSON.depthLimit else { throw cursor.error("nested more than \(JSON.depthLimit) deep") }
        var isFirst = true
        switch cursor.peek(in: json) {
        case UInt8(ascii: "{"):
            cursor.offset += 1
            var members: [Member] = []
            while try cursor.hasNext(before: UInt8(ascii: "}"), &isFirst, in: json) {
                let name = JSON.string(try cursor.name(in: json), in: json)
                members.append(Member(name, try JSON(&cursor, in: json, depth: depth + 1)))
            }
            self = .object(members)
        case UInt8(ascii: "["):
            cursor.offset += 1
            var values: [JSON] = []
            while try cursor.hasNext(before: UInt8(ascii: "]"), &isFirst, in: json) {
                values.append(try JSON(&cursor, in: json, depth: depth + 1))
            }
            self = .array(values)
        case UInt8(ascii: "\""): self = .string(JSON.string(try cursor.string(in: json), in: json))
        default:
            if cursor.take(word: "null", in: json) {
                self = .null
            } else if cursor.take(word: "true", in: json) {
                self = .bool(true)
            } else if cursor.take(word: "false", in: json) {
                self = .bool(false)
            } else {
                let number = try cursor.number(in: json)
                self = .number(String(decoding: number.map { json[$0] }, as: UTF8.self))
            }
        }
    }

    /// Decodes a JSON string. Lone surrogates become U+FFFD, as in Go.
    private static func string(_ text: JSONCursor.Text, in json: Span<UInt8>) -> String {
        String(decoding: JSONCursor.unescape(text, in: json).utf8, as: UTF8.self)
    }
}
