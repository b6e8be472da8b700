/// Differences between releases of etcd in applying a transaction.
package enum TxnDifference: String, CaseIterable {
    case rights = "permissions are not checked for operations of nested transactions"
    case putRights = "a put of a transaction needs no permission for prev_kv or for the other keys of its lease"
    case space = "puts of nested transactions ignore the NOSPACE alarm"
    case ranges = "ranges at a compacted or future revision are refused only by the member that was asked"

    /// The first release whose members all check a transaction's ranges.
    package static let consistentRanges = SemanticVersion(major: 3, minor: 7)

    package func concerns(_ version: SemanticVersion) -> Bool {
        // The table maps a minor version to its first patch release that no longer has the difference.
        let corrected: [Int: Int] =
            switch self {
            case .rights: [4: 42, 5: 28, 6: 9]
            case .putRights: [4: 44, 5: 30, 6: 11]
            case .space: [5: 33, 6: 14, 7: 1]
            case .ranges: [:]
            }
        if let patch = corrected[version.minor] { return version.patch < patch }
        return version < Self.consistentRanges
    }
}
