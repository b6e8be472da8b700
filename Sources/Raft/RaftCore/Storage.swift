public import Base

/// Why a storage operation failed.
public enum StorageError: Error, Hashable {
    /// The entry is compacted.
    case compacted
    /// The entry does not exist yet.
    case unavailable
    /// The snapshot is not newer than the one that is stored.
    case snapshotOutOfDate
    /// A snapshot is being created. Retry later.
    case snapshotTemporarilyUnavailable
}

extension StorageError: CustomStringConvertible {
    public var description: String {
        switch self {
        case .compacted: "requested index is unavailable due to compaction"
        case .unavailable: "requested entry at index is unavailable"
        case .snapshotOutOfDate: "requested index is older than the existing snapshot"
        case .snapshotTemporarilyUnavailable: "snapshot is temporarily unavailable"
        }
    }
}

/// The stable part of the log. The node reads it; the application writes it, in the order of the `Ready`s.
///
/// The node calls these methods synchronously, so they must be fast and must not read from a disk.
public protocol Storage: Sendable {
    /// The stored hard state and membership; both empty for a new node.
    var initialState: (hardState: HardState, confState: ConfState) { get }
    /// The index after the last compacted entry. It is the index of the first entry, if there is one.
    var firstIndex: LogIndex { get }
    /// The index of the last entry; `firstIndex - 1` if there are no entries.
    var lastIndex: LogIndex { get }
    /// A prefix of the entries in `from..<to` with at most `maxSize` encoded bytes, but at least one entry.
    func entries(from: LogIndex, to: LogIndex, maxSize: UInt64) throws(StorageError) -> [Entry]
    /// The term of an entry in `firstIndex - 1 ... lastIndex`. The term of the last compacted entry must stay
    /// available.
    func term(at index: LogIndex) throws(StorageError) -> Term
    /// The newest snapshot.
    func snapshot() throws(StorageError) -> Snapshot
}
