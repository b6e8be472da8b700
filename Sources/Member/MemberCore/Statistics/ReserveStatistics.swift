internal import Base
internal import MartletMVCC

/// The statistics of `--quota-policy=reserve` at one member.
package struct ReserveStatistics: Sendable {
    package struct Prefix: Sendable {
        /// The prefix as printable ASCII, for logs and metric labels.
        package var name: String
        /// The bytes of the keys and values under the prefix, including their history.
        package var bytes: Int
        /// The raw bytes with which the prefix's keys begin. It is empty if they have nothing in common.
        package var key: [UInt8]

        /// Describes the key prefix that is filling the store, or returns nil if the space per prefix has not been
        /// fully counted.
        init?(filling ledger: SpaceLedger?) {
            guard let ledger, ledger.isComplete else { return nil }
            let filling: (prefix: [UInt8]?, bytes: Int) = ledger.fastestGrowingPrefix
            name = filling.prefix.map(ReserveStatistics.text) ?? "(many prefixes)"
            bytes = filling.bytes
            key = filling.prefix ?? []
        }
    }

    /// The bytes of extra space that are allowed above the quota, or 0 if there are none.
    package var size: Int64 = 0
    /// The prefix that is filling the store, or nil unless the store is nearly full; see `SpaceLedger.filling`.
    package var filling: Prefix?
    package var refusals: UInt64 = 0
    package var compactions: UInt64 = 0

    /// Formats a prefix for logs, labels and pages. Bytes that do not occur in a plain path are percent-encoded.
    static func text(_ prefix: [UInt8]) -> String {
        if prefix.isEmpty { return "(no prefix)" }
        return prefix.map { byte in
            let character: Character = Character(Unicode.Scalar(byte))
            let isPlain: Bool =
                byte < 0x80 && (character.isLetter || character.isNumber || "/-_.:@".contains(character))
            return isPlain ? String(character) : "%" + Hexadecimal.text([byte])
        }.joined()
    }
}
