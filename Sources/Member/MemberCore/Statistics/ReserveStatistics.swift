internal import Base
internal import MartletMVCC

/// What `--quota-policy=reserve` sees and does at one member.
package struct ReserveStatistics: Sendable {
    package struct Prefix: Sendable {
        /// Printable ASCII.
        package var name: String
        /// Of its keys and values, with their history.
        package var bytes: Int
        /// What its keys begin with; empty if they have nothing in common.
        package var key: [UInt8]

        /// Nil without a complete ledger.
        init?(filling ledger: SpaceLedger?) {
            guard let ledger, ledger.isComplete else { return nil }
            let filling: (prefix: [UInt8]?, bytes: Int) = ledger.filling
            name = filling.prefix.map(ReserveStatistics.text) ?? "(many prefixes)"
            bytes = filling.bytes
            key = filling.prefix ?? []
        }
    }

    /// 0 without a reserve.
    package var size: Int64 = 0
    /// See `SpaceLedger.filling`. Nil unless the store is nearly full.
    package var filling: Prefix?
    package var refusals: UInt64 = 0
    package var compactions: UInt64 = 0

    /// A prefix for logs, labels and pages. Other bytes than those of a plain path are written as in a URL.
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
