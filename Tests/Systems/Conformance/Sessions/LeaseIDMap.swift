import Foundation
import MartletEtcdProto
import SwiftProtobuf

/// Maps the lease IDs that a server has chosen to placeholders, which are the same for two servers: steps name leases
/// by them, and responses are compared with them.
///
/// The IDs are replaced in protobuf's text form, and so in every field and key that contains them.
struct LeaseIDMap: Sendable {
    /// In the order in which the leases were granted.
    private var ids: [Int64] = []

    /// The placeholder of the lease that was granted as the `index`th, from 0.
    static func placeholder(_ index: Int) -> Int64 { 7_000_000_000_000_000_000 + Int64(index) }

    mutating func append(_ id: Int64) { ids.append(id) }

    /// Encodes a request with this server's IDs.
    func encode(_ message: any Message) throws -> [UInt8] {
        if ids.isEmpty { return try message.serializedBytes() }
        let text = message.textFormatString()
        let translated = replace(in: text) { (Self.placeholder($0), ids[$0]) }
        guard translated != text else { return try message.serializedBytes() }
        return try type(of: message).init(textFormatString: translated).serializedBytes()
    }

    /// Replaces this server's IDs by their placeholders.
    func normalize(_ text: String) -> String { replace(in: text) { (ids[$0], Self.placeholder($0)) } }

    /// Replaces IDs in decimal, as fields have them, and in hexadecimal, as the keys of locks do.
    /// Events make texts of many megabytes, so the text is read once for all IDs.
    private func replace(in text: String, _ pair: (_ index: Int) -> (old: Int64, new: Int64)) -> String {
        if ids.isEmpty { return text }
        var replacements: [String: String] = [:]
        for (old, new) in ids.indices.map(pair) {
            for radix in [10, 16] { replacements[String(old, radix: radix)] = String(new, radix: radix) }
        }
        var result = ""
        var rest = text.utf8[...]
        while let start = rest.firstIndex(where: Self.isDigit) {
            let digits = rest[start...].prefix(while: Self.isDigit)
            let number = String(Substring(digits))
            result += Substring(rest[..<start])
            result += replacements[number] ?? number
            rest = rest[digits.endIndex...]
        }
        return result + Substring(rest)
    }

    private static func isDigit(_ byte: UInt8) -> Bool { isxdigit(Int32(byte)) != 0 }
}
