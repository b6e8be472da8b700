internal import Base
internal import MartletEtcdProto
internal import SwiftProtobuf

/// Messages as Go's `encoding/json` writes its generated types, which is not protobuf's own JSON: fields have their
/// names in the definition, numbers and enums are numbers, and defaults are left out.
enum GoJSON {
    private typealias Field = Google_Protobuf_FieldDescriptorProto

    private static let definitions: [String: [Field]] = ServiceDefinitions.files.reduce(into: [:]) { all, file in
        for message in file.messageType { all[".\(file.package).\(message.name)"] = message.field }
    }

    /// - Parameter hasHexIDs: whether the IDs of members and clusters are strings in hexadecimal.
    static func value(of message: some Message, hasHexIDs: Bool = false) throws -> JSON {
        let bytes: [UInt8] = try message.serializedBytes()
        return try object("." + type(of: message).protoMessageName, WireMessage(bytes), hasHexIDs)
    }

    /// The members of a header, which Go's types for leases have as their own.
    static func object(_ header: Etcdserverpb_ResponseHeader, _ others: KeyValuePairs<String, JSON>) throws -> JSON {
        .object((try value(of: header).members ?? []) + others.map { JSON.Member($0.key, $0.value) })
    }

    static func object(_ members: KeyValuePairs<String, JSON>) -> JSON {
        .object(members.map { JSON.Member($0.key, $0.value) })
    }

    /// Go writes an empty list that was never filled as `null`.
    static func list(_ items: [JSON]) -> JSON { items.isEmpty ? .null : .array(items) }

    static func number(_ number: some BinaryInteger) -> JSON { .number("\(number)") }

    static func base64(_ bytes: [UInt8]) -> JSON {
        var text: [UInt8] = []
        Base64.encode(bytes.span, to: &text)
        return .string(String(decoding: text, as: UTF8.self))
    }

    /// With Go's escapes for HTML.
    static func text(_ json: JSON) -> String {
        var text: String.UnicodeScalarView = .init()
        for scalar in json.text.unicodeScalars {
            switch scalar {
            case "<", ">", "&", "\u{2028}", "\u{2029}":
                text += "\\u\(Hexadecimal.padded(scalar.value).suffix(4))".unicodeScalars
            default: text.append(scalar)
            }
        }
        return String(text)
    }

    private static func object(_ type: String, _ message: WireMessage, _ hasHexIDs: Bool) throws -> JSON {
        var members: [JSON.Member] = []
        for field in definitions[type] ?? [] {
            let values: [JSON] = try values(of: field, in: message, hasHexIDs)
            guard let last = values.last else { continue }
            let member: JSON.Member = JSON.Member(field.name, field.label == .repeated ? .array(values) : last)
            // The one choice in a response is that of a transaction's step.
            members.append(field.hasOneofIndex ? JSON.Member("Response", .object([member])) : member)
        }
        return .object(members)
    }

    private static func values(of field: Field, in message: WireMessage, _ hasHexIDs: Bool) throws -> [JSON] {
        let tag: Int = Int(field.number)
        switch field.type {
        case .message: return try message.messages(tag).map { try object(field.typeName, $0, hasHexIDs) }
        case .string: return try message.byteStrings(tag).map { .string(String(decoding: $0, as: UTF8.self)) }
        case .bytes: return try message.byteStrings(tag).map(base64)
        case .bool: return try message.bool(tag) ? [.bool(true)] : []
        case .uint64 where hasHexIDs && ["cluster_id", "member_id", "ID"].contains(field.name):
            return [.string(String(try message.unsigned(tag), radix: 16))]
        case .uint64, .uint32: return try message.elements(tag).map(number)
        default: return try message.elements(tag).map { number(Int64(bitPattern: $0)) }
        }
    }
}
