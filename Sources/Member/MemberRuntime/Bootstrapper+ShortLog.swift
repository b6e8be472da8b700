internal import Base
internal import MartletApply
internal import MartletBackend
internal import MartletMemberCore
internal import MartletMembership
internal import MartletWAL
internal import RaftCore

// Handles a WAL that ends before the backend's last entry, as in a copy of a running member's directory. If the backend
// came from another member, the WAL may instead end with entries that were never committed.
extension Bootstrapper {
    /// Repairs a WAL that lacks the last entry that the backend has applied. It records the backend's state as a
    /// snapshot, as if a leader had sent it, and the log continues after that snapshot.
    ///
    /// The later entries must come from other voters, so a member that is the only voter does not start.
    /// - Returns: nil if the WAL needs no such repair, or cannot be repaired.
    mutating func continueShortLog(
        _ log: WriteAheadLog, _ contents: inout WALContents, _ start: StartPoint, _ file: BackendFile
    ) throws(MemberError) -> StartPoint? {
        let last: LogIndex = contents.entries.last?.index ?? start.snapshot.index
        let identity: WALMetadata = contents.metadata
        guard !configuration.forcesNewCluster, contents.hardState.commit <= last,
            let backend = try? BufferedBackend(try file.read())
        else { return nil }
        let index = backend.consistentIndex
        let term = backend.consistentTerm
        // Trust the term that the backend has stored only if it is at least the log's last term. etcd stores that term
        // only since 3.5, and 3.4 leaves an old value in place.
        let isShort: Bool = index > last && term >= max(Term(1), contents.entries.last?.term ?? start.snapshot.term)
        let isReplaced: Bool =
            index > contents.hardState.commit && term > .zero && !file.isCommittedByEtcd
            && contents.entries.contains { $0.index == index && $0.term != term }
        guard isShort || isReplaced,
            let cluster = try? RaftCluster(id: identity.clusterID, localID: identity.memberID, recoveringFrom: backend),
            cluster.local != nil, cluster.confState.voters.contains(where: { $0 != identity.memberID })
        else { return nil }
        let point: WALSnapshot = WALSnapshot(
            index: backend.consistentIndex, term: backend.consistentTerm, confState: cluster.confState)
        // If the backend's last entry has a newer term than the hard state, adopt that term without a vote. Losing the
        // vote is harmless, because no other candidate has an entry of that term.
        if contents.hardState.term < point.term {
            contents.hardState = HardState(term: point.term, vote: .none, commit: point.index)
        }
        contents.hardState.commit = point.index
        contents.entries = []
        try saveSnapshot(at: point.index, term: point.term, of: cluster, log)
        do {
            try log.save(hardState: contents.hardState, entries: [], sync: true)
        } catch {
            throw MemberError(.disk, "cannot continue the log behind entry \(point.index): \(error)")
        }
        lines.append(
            LogLine(
                .warn, "the log is older than the backend; continuing behind the backend's last entry",
                ["dir": walDirectory, "last-index": "\(last)", "consistent-index": "\(point.index)"]))
        return StartPoint(snapshot: point)
    }
}
