internal import Base

/// The index entry of a key: its newest revision and a reference to the older ones.
///
/// The record is packed into 36 bytes, because there is one for each key. A key with a single revision needs no memory
/// beyond this record and its key bytes.
struct KeyRecord: Sendable {
    /// An `Int64` that is aligned to four bytes. With plain ones the record would be padded to 40 bytes.
    private struct PackedInteger {
        private let low: UInt32
        private let high: Int32

        init(_ value: Int64) {
            low = UInt32(truncatingIfNeeded: value)
            high = Int32(truncatingIfNeeded: value >> 32)
        }

        var value: Int64 { Int64(high) << 32 | Int64(low) }
    }

    private let packedMain: PackedInteger
    private let packedCreated: PackedInteger
    private let packedVersion: PackedInteger
    private let subAndLease: UInt32
    private let packedBytes: UInt32
    /// The number under which `RevisionHistory` stores the key's older revisions; 0 if there are none.
    var history: UInt32

    private static let leaseFlag: UInt32 = 1 << 31

    init(_ modified: Revision, created: Int64, version: Int64, bytes: Int, hasLease: Bool, history: UInt32 = 0) {
        precondition(modified.sub >= 0 && modified.sub < Int64(KeyRecord.leaseFlag), "sub of \(modified)")
        assert(created <= modified.main, "a generation begins at \(created), after its change at \(modified)")
        assert(version >= 0, "version \(version) at \(modified)")
        packedMain = PackedInteger(modified.main)
        packedCreated = PackedInteger(created)
        packedVersion = PackedInteger(version)
        subAndLease = UInt32(modified.sub) | (hasLease ? KeyRecord.leaseFlag : 0)
        packedBytes = UInt32(clamping: bytes)
        self.history = history
    }

    /// The record of a deleted key.
    static func tombstone(_ revision: Revision, history: UInt32) -> KeyRecord {
        KeyRecord(revision, created: 0, version: 0, bytes: 0, hasLease: false, history: history)
    }

    var modifiedMain: Int64 { packedMain.value }
    /// The main revision that created the current generation, or 0 for a tombstone.
    var created: Int64 { packedCreated.value }
    /// The number of puts in the key's current generation, or 0 for a tombstone.
    var version: Int64 { packedVersion.value }
    /// The size of the key and its current value, or 0 for a tombstone.
    var bytes: Int { Int(packedBytes) }
    var sub: UInt32 { subAndLease & ~KeyRecord.leaseFlag }
    var modified: Revision { Revision(main: modifiedMain, sub: Int64(sub)) }
    var isTombstone: Bool { version == 0 }
    /// Whether the current value is attached to a lease.
    var hasLease: Bool { subAndLease & KeyRecord.leaseFlag != 0 }
}

/// A key's revision that is visible to a read.
struct VisibleRevision: Sendable {
    var modified: Revision
    /// The key's create revision. The index knows it and `version` only for a key's newest revision. For an older
    /// revision both are zero, and must be read from the backend's row.
    var created: Int64
    var version: Int64

    var isNewest: Bool { version != 0 }
}
