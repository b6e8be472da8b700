internal import FoundationEssentials
package import MartletBackupFormat
internal import MartletEtcdProto
internal import SwiftProtobuf

/// Why a cluster does not continue a history, or cannot be shown to.
package struct HistoryBreak: Error {
    let reason: String
}

/// Makes whole revisions of a watch's responses, and proves that they continue a history: the watch begins before the
/// history's end, and has to repeat its last revisions.
package struct ChangeStream: Sendable {
    /// The revision that the watch has to deliver next.
    package private(set) var next: Int64
    /// The checksums of the revisions that are still to be repeated.
    private var expected: ArraySlice<UInt32> = []
    /// A revision whose events may go on in the next fragment.
    private var open: RevisionChanges?

    /// For a history that has nothing to compare with.
    package init(after revision: Int64) { next = revision + 1 }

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
        // Older releases of etcd remove deletions at the compaction revision itself, so that one proves nothing.
        expected = end.checksums.suffix(Int(clamping: max(0, end.revision - compacted)))
        // All histories begin with the same empty store.
        guard !expected.isEmpty || (end.revision == 1 && compacted <= 1) else {
            throw HistoryBreak(reason: "the cluster has compacted revision \(end.revision), the backup's last")
        }
        next = end.revision + 1 - Int64(expected.count)
    }

    var isProven: Bool { expected.isEmpty }

    /// - Parameter emit: gets each new revision.
    mutating func take(_ events: [Data], isFragment: Bool, emit: (RevisionChanges) -> Void) throws {
        for bytes in events {
            let event: Mvccpb_Event = try Mvccpb_Event(serializedBytes: bytes)
            let entry: Mvccpb_KeyValue = event.kv
            if entry.modRevision != open?.revision {
                try close(emit)
                // Every revision has a change.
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

    /// - Parameter changes: all of revision `next`.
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
