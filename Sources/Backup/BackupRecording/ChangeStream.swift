internal import FoundationEssentials
package import MartletBackupFormat
internal import MartletEtcdProto
internal import SwiftProtobuf

/// The reason why the backup must begin a new recording: the cluster does not continue the recorded revisions, or that
/// cannot be proven.
package struct HistoryBreak: Error {
    let reason: String
}

/// Groups a watch's events into whole revisions, and proves that they continue what the backup has recorded. For the
/// proof, the watch starts a little earlier, and must deliver the last recorded revisions again with the same
/// checksums.
package struct ChangeStream: Sendable {
    /// The revision that the watch has to deliver next.
    package private(set) var next: Int64
    /// The checksums of the recorded revisions that the watch has yet to deliver again.
    private var expected: ArraySlice<UInt32> = []
    /// The revision whose events may continue in the next fragment of a watch response.
    private var open: RevisionChanges?

    /// Creates the stream for a new recording, which has no earlier revisions to compare.
    package init(after revision: Int64) { next = revision + 1 }

    /// Creates the stream that continues a recording from `end`. Throws if the cluster's state cannot follow from
    /// `end`.
    /// - Parameter compacted: the cluster's compaction revision, as far as it is known.
    package init(continuing end: BackupPosition, in head: ClusterHead, compacted: Int64) throws(HistoryBreak) {
        guard head.clusterID == end.clusterID else {
            throw HistoryBreak(
                reason: "the cluster is \(String(head.clusterID, radix: 16)), not \(String(end.clusterID, radix: 16))")
        }
        guard head.revision >= end.revision, head.raftIndex >= end.raftIndex, head.users ?? end.users >= end.users
        else {
            throw HistoryBreak(reason: "the cluster has gone back, as after a restore")
        }
        // Older etcd drops deletions at the compaction revision itself, so that revision is not compared.
        expected = end.checksums.suffix(Int(clamping: max(0, end.revision - compacted)))
        // At least one recorded revision must be left to compare. A backup that ends at revision 1 needs none, since
        // every cluster begins with the same empty store.
        guard !expected.isEmpty || (end.revision == 1 && compacted <= 1) else {
            throw HistoryBreak(reason: "the cluster has compacted revision \(end.revision), the backup's last")
        }
        next = end.revision + 1 - Int64(expected.count)
    }

    var isProven: Bool { expected.isEmpty }

    /// Processes the encoded events of one watch response.
    /// - Parameter emit: gets each new revision.
    mutating func take(_ events: [Data], isFragment: Bool, emit: (RevisionChanges) -> Void) throws {
        for bytes in events {
            let event: Mvccpb_Event = try Mvccpb_Event(serializedBytes: bytes)
            let entry: Mvccpb_KeyValue = event.kv
            if entry.modRevision != open?.revision {
                try close(emit)
                // Every revision has at least one event, so a skipped revision is a gap.
                guard entry.modRevision == next else {
                    throw HistoryBreak(reason: "the member has sent revision \(entry.modRevision) instead of \(next)")
                }
                open = RevisionChanges(next)
            }
            if event.type == .delete {
                open?.delete(Array(entry.key))
            } else {
                open?.put(
                    Array(entry.key), Array(entry.value), created: entry.createRevision, version: entry.version,
                    lease: entry.lease)
            }
        }
        if !isFragment, !events.isEmpty { try close(emit) }
    }

    private mutating func close(_ emit: (RevisionChanges) -> Void) throws(HistoryBreak) {
        if let changes = open.take() { try take(changes, emit: emit) }
    }

    /// If the revision is already recorded, compares it with its recorded checksum. Otherwise passes it to `emit`.
    /// - Parameter changes: all puts and deletions of revision `next`.
    package mutating func take(_ changes: RevisionChanges, emit: (RevisionChanges) -> Void) throws(HistoryBreak) {
        if let checksum = expected.popFirst() {
            guard checksum == changes.checksum else {
                throw HistoryBreak(reason: "the cluster has other changes at revision \(next), as after a restore")
            }
        } else {
            emit(changes)
        }
        next += 1
    }
}
