internal import Base
internal import MartletEtcdProto
internal import SwiftProtobuf

/// Formats messages as Go's `encoding/json` writes its generated types, which is what etcdctl prints. Unlike in
/// protobuf's own JSON, fields keep their names from the `.proto` file, and integers and enums are numbers. Default
/// values are left out.
enum GoJSON {
    private typealias Field = Google_Protobuf_FieldDescriptorProto

    private static let definitions: [String: [Field]] = ServiceDefinitions.files.reduce(into: [:]) { all, file in
        for message in file.messageType { all[".\(file.package).\(message.name)"] = message.field }
    }

    /// Converts a message to JSON.
    /// - Parameter hasHexIDs: whether the IDs of members and clusters are written as hexadecimal strings.
    static func value(of message: some Message, hasHexIDs: Bool = false) throws -> JSON {
        let bytes: [UInt8] = try message.serializedBytes()
        return try object("." + type(of: message).protoMessageName, WireMessage(bytes), hasHexIDs)
    }

    /// Returns an object with the header's fields followed by `others`, because Go's lease response types embed the
    /// header.
    static func object(_ header: Etcdserverpb_ResponseHeader, _ others: KeyValuePairs<String, JSON>) throws -> JSON {
        .object((try value(of: header).members ?? []) + others.map { JSON.Member($0.key, $0.value) })
    }

    static func object(_ members: KeyValuePairs<String, JSON>) -> JSON {
        .object(members.map { JSON.Member($0.key, $0.value) })
    }

    /// Returns a JSON array, or `null` if there are no items, as Go writes a slice that was never filled.
    static func list(_ items: [JSON]) -> JSON { items.isEmpty ? .null : .array(items) }

    static func number(_ number: some BinaryInteger) -> JSON { .number("\(number)") }

    static func base64(_ bytes: [UInt8]) -> JSON {
        var text: [UInt8] = []
        Base64.encode(bytes.span, to: &text)
        return .string(String(decoding: text, as: UTF8.self))
    }

    /// Serializes JSON, and escapes the characters that Go escapes for HTML.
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
            // The only `oneof` in any response is the result of a transaction's operation, which Go nests under
            // `Response`.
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
