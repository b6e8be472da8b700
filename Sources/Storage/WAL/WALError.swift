public import Base
public import MartletEtcdProto
public import Platform

/// The reason why a WAL cannot be created, read or written. Each message begins like etcd's, and then gives the
/// location and the remedy.
public enum WALError: Error, Equatable, Sendable {
    case disk(DiskError)
    /// The disk is full. The records stay in memory and are written with the next save, which may be empty.
    case noSpace(DiskError)
    /// The directory already holds a log.
    case exists(directory: String)
    /// The directory holds no segment.
    case notFound(directory: String)
    /// No segment is old enough to hold the entries that follow the snapshot at `index`.
    case noSegment(directory: String, index: LogIndex)
    /// A segment is missing before `file`.
    case missingSegment(file: String, expected: UInt64, found: UInt64)
    /// Another process has a segment open.
    case locked(file: String)
    /// The record at `offset` needs more bytes than the file has, or was only partly written.
    /// - Parameter isTail: whether this is the last segment, where a crash during a write explains the error.
    case unexpectedEnd(file: String, offset: Int64, needed: Int64, available: Int64, isTail: Bool)
    case checksumMismatch(file: String, offset: Int64, expected: UInt32, found: UInt32)
    /// The length word at `offset` does not match the intact record that follows it.
    case wrongLength(file: String, offset: Int64)
    /// A record's data is intact, but does not match the record's type.
    case wrongRecordType(file: String, offset: Int64)
    /// The record, or the message in it, cannot be decoded.
    case malformed(file: String, offset: Int64, reason: WireError)
    case unknownRecordType(file: String, offset: Int64, type: Int64)
    /// Two segments were written by different members.
    case metadataConflict(file: String, offset: Int64)
    case metadataMissing(directory: String)
    /// The last segment has no record, although its first records are durable before it gets its name.
    case emptySegment(file: String)
    /// An entry's index leaves a gap after the entries before it.
    case entryGap(file: String, offset: Int64, expected: LogIndex, found: LogIndex)
    case snapshotNotFound(directory: String, index: LogIndex)
    case snapshotMismatch(file: String, offset: Int64, index: LogIndex, expected: Term, found: Term)
    /// An earlier write or sync failed; the content of the disk is unknown until the log is opened again.
    case failed(file: String)

    /// Whether `WriteAheadLog.repair` can fix this error: the log ends inside a record, as after a crash during a
    /// write.
    public var isRepairable: Bool {
        if case .unexpectedEnd(_, _, _, _, isTail: true) = self { true } else { false }
    }
}

extension WALError: CustomStringConvertible {
    public var description: String {
        switch self {
        case .disk(let error) where error.reason == .directoryNotEmpty:
            "\(error): \(error.path) holds other files; move them away"
        case .disk(let error), .noSpace(let error): error.description
        case .exists(let directory): "wal: file already exists: \(directory) holds a log"
        case .notFound(let directory): "wal: file not found: no segment in \(directory)"
        case .noSegment(let directory, let index):
            "wal: file not found which matches the snapshot index '\(index)' in \(directory); "
                + "restore the missing segments, or the member from a snapshot"
        case .missingSegment(let file, let expected, let found):
            "wal: file sequence numbers do not increase continuously: expected \(expected) before '\(file)', "
                + "found \(found); restore the missing segment, or replace the member"
        case .locked(let file):
            "fileutil: file already locked: '\(file)' is in use; stop the other process on this directory"
        case .unexpectedEnd(let file, let offset, let needed, let available, let isTail):
            "unexpected EOF: record in file '\(file)' at position: \(offset) needs \(needed) bytes, "
                + (needed > available ? "found \(available)" : "found a sector of zeros in it")
                + (isTail ? "" : "; not the last segment, so not repairable: replace the member")
        case .checksumMismatch(let file, let offset, let expected, let found):
            "walpb: crc mismatch: expected: \(Hexadecimal.padded(expected)) computed: \(Hexadecimal.padded(found)): "
                + "in file '\(file)' at position: \(offset); the log is damaged: replace the member, or restore a snapshot"
        case .wrongLength(let file, let offset):
            "wal: wrong length of the record in file '\(file)' at position: \(offset); "
                + "the log is damaged: replace the member, or restore a snapshot"
        case .wrongRecordType(let file, let offset):
            "wal: wrong type of the record in file '\(file)' at position: \(offset); "
                + "the log is damaged: replace the member, or restore a snapshot"
        case .malformed(let file, let offset, let reason):
            "walpb: malformed record in file '\(file)' at position: \(offset): \(reason); "
                + "the log is damaged: replace the member, or restore a snapshot"
        case .unknownRecordType(let file, let offset, let type):
            "wal: unexpected block type \(type) in file '\(file)' at position: \(offset); "
                + "the log is damaged, or a newer program has written it"
        case .metadataConflict(let file, let offset):
            "wal: conflicting metadata found in file '\(file)' at position: \(offset); "
                + "the segments belong to different members"
        case .metadataMissing(let directory): "wal: no metadata record in \(directory); this is not a member's log"
        case .emptySegment(let file):
            "wal: no record in file '\(file)': its start was overwritten or truncated; replace the member"
        case .entryGap(let file, let offset, let expected, let found):
            "wal: slice bounds out of range: entry in file '\(file)' at position: \(offset) has index \(found), "
                + "expected at most \(expected)"
        case .snapshotNotFound(let directory, let index):
            "wal: snapshot not found: no record of a snapshot at index \(index) in \(directory)"
        case .snapshotMismatch(let file, let offset, let index, let expected, let found):
            "wal: snapshot mismatch: snapshot \(index) in file '\(file)' at position: \(offset) has term \(found), "
                + "expected \(expected)"
        case .failed(let file):
            "wal: '\(file)' is closed or failed earlier; restart the member to open it again"
        }
    }
}
