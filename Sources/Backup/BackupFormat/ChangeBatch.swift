internal import Base
internal import MartletBackend
internal import MartletEtcdProto

/// The puts and deletions of one revision, in their order, encoded as rows of the database's bucket `key`.
package struct RevisionChanges: Sendable {
    enum Field {
        static let revision: Int = 1
        static let time: Int = 2
        static let put: Int = 3
        static let delete: Int = 4
    }

    package let revision: Int64
    /// The IDs of the leases that this revision's keys are attached to.
    private(set) var leases: [Int64] = []
    private(set) var rows: [UInt8] = []

    package init(_ revision: Int64) { self.revision = revision }

    package mutating func put(_ key: [UInt8], _ value: [UInt8], created: Int64, version: Int64, lease: Int64) {
        let row: StoredKeyValue = StoredKeyValue(
            createRevision: created, modRevision: revision, version: version, lease: lease)
        let size: Int = row.encodedSize(keyCount: key.count, valueCount: value.count)
        Wire.appendBytesHeader(Field.put, count: size, to: &rows)
        row.append(key: key[...], value: value[...], to: &rows)
        if lease != 0, lease != leases.last { leases.append(lease) }
    }

    package mutating func delete(_ key: [UInt8]) {
        Wire.appendBytesHeader(Field.delete, count: Wire.bytesFieldSize(1, key.count), to: &rows)
        Wire.appendBytesField(1, key, to: &rows)
    }

    package var checksum: UInt32 { CRC32C.checksum(rows) }
}

/// A backup file other than a snapshot, while it is still in memory. The backup appends revisions to a batch, and then
/// writes the batch's `header` and `content` to disk. Format: docs/formats/backup.md.
package struct ChangeBatch: Sendable {
    enum Field {
        static let lease: Int = 1
        static let revision: Int = 2
    }

    /// After a reconnection, the backup's watch starts this many revisions back. Receiving the same revisions again
    /// proves that the cluster is the same.
    package static let overlap: Int = 32

    package private(set) var kind: BackupName.Kind = .changes
    package let firstRevision: Int64
    package let chainBefore: UInt64
    private let beforeMarks: UInt64
    package private(set) var steppedFrom: Int64 = 0
    package var position: BackupPosition
    package private(set) var leases: Set<Int64> = []
    private var revisions: [UInt8] = []
    /// A snapshot's encoded users and leases, if this batch records a snapshot instead of writes.
    private var marked: [UInt8] = []

    package init(after position: BackupPosition) {
        firstRevision = position.revision + 1
        chainBefore = position.chain
        beforeMarks = position.beforeMarks
        self.position = position
    }

    /// Creates the batch for a mark file, which records where a snapshot lies among the recorded writes.
    /// - Parameter snapshot: the snapshot's last bytes, and when its first bytes arrived.
    package init(
        marking snapshot: (tail: [UInt8], time: Int64), with state: MarkedState?, after position: BackupPosition,
        at time: Int64
    ) {
        self.init(after: position)
        self.position.beforeMarks = position.changesChain
        kind = .mark
        self.position.time = time
        marked = state?.encoded ?? []
        self.position.chain = ChainLink.extend(chainBefore, bySnapshotEnding: snapshot.tail, of: snapshot.time)
    }

    package init(stepFrom from: Int64, to: Int64, after position: BackupPosition) {
        self.init(after: position)
        self.position.beforeMarks = position.changesChain
        kind = .step
        steppedFrom = from
        self.position.time = to
        self.position.steps += 1
        self.position.chain = ChainLink.extend(chainBefore, by: UInt64(from), UInt64(to))
    }

    package func header(history: Int64, contentBytes: Int) -> BackupHeader {
        var header: BackupHeader = BackupHeader(
            kind, history: history, from: min(firstRevision, position.revision), to: position,
            contentBytes: Int64(contentBytes))
        header.chainBefore = chainBefore
        header.steppedFrom = steppedFrom
        header.changesBefore = kind == .changes ? beforeMarks : position.beforeMarks
        return header
    }

    package var isEmpty: Bool { revisions.isEmpty }
    package var byteCount: Int { revisions.count }

    /// Adds the next revision to the batch.
    /// - Parameter time: when the backup received the revision.
    package mutating func append(_ changes: RevisionChanges, at time: Int64) {
        precondition(changes.revision == position.revision + 1, "a gap before revision \(changes.revision)")
        position.advance(to: changes.revision, checksum: changes.checksum, at: time)
        leases.formUnion(changes.leases)
        let revision = UInt64(position.revision)
        let time = UInt64(position.time)
        let size: Int =
            Wire.varintFieldSize(RevisionChanges.Field.revision, revision)
            + Wire.varintFieldSize(RevisionChanges.Field.time, time) + changes.rows.count
        Wire.appendBytesHeader(Field.revision, count: size, to: &revisions)
        Wire.appendVarintField(RevisionChanges.Field.revision, revision, to: &revisions)
        Wire.appendVarintField(RevisionChanges.Field.time, time, to: &revisions)
        revisions += changes.rows
    }

    /// Returns the uncompressed content of the batch's file.
    /// - Parameter timesToLive: the granted TTL in seconds by lease ID, where it is known.
    package func content(timesToLive: [Int64: Int64]) -> [UInt8] {
        var bytes: [UInt8] = marked
        for lease in leases.sorted() {
            guard let seconds = timesToLive[lease], seconds > 0 else { continue }
            Wire.appendBytesField(Field.lease, Self.leaseRow(lease, seconds: seconds), to: &bytes)
        }
        return bytes + revisions
    }

    /// Encodes a lease as the database stores it in the bucket `lease`.
    package static func leaseRow(_ id: Int64, seconds: Int64) -> [UInt8] {
        var row: [UInt8] = []
        Wire.appendVarintField(1, UInt64(bitPattern: id), to: &row)
        Wire.appendVarintField(2, UInt64(seconds), to: &row)
        return row
    }
}
