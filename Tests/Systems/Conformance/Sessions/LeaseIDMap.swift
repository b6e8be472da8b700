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
    private func replace(in text: String, _ pair: (_ index: Int) -> (old: Int64, new: Int64)) -> String {
        var text = text
        for index in ids.indices {
            let (old, new) = pair(index)
            for radix in [10, 16] {
                text = text.replacing(String(old, radix: radix), with: String(new, radix: radix))
            }
        }
        return text
    }
}
