internal import Base
internal import MartletApply
internal import MartletBackend
internal import MartletMVCC
internal import MartletMemberCore
internal import MartletMembership
internal import MartletSnapshotStore
internal import MartletWAL
internal import Platform
internal import RaftCore

// Bumps the revision of a member that continues alone, and may lack writes that clients have seen. The steps are:
//
// 1. A `BumpEntry` is committed at the end of the log.
// 2. The entries before it are applied, and committed to the backend file.
// 3. A raft snapshot is saved just before the entry. A member that joins therefore gets the database, and never replays
//    the old log without the bump.
// 4. One commit of the backend file raises the revision, and counts the entry as applied.
//
// After a crash the next start repeats the steps that are left. The directory is valid for etcd after each step: until
// the last one, it is that of a forced start without a bump.
extension Bootstrapper {
    /// Returns the entry, without index and term, that bumps the revision after the entries in `contents`.
    func bumpEntry(after contents: WALContents, _ applier: Applier) -> Entry {
        // An entry raises the revision by at most one.
        let unapplied: Int = contents.entries.count { $0.index > applier.backend.consistentIndex }
        let revision: Int64 = BumpRule.start(
            above: applier.store.currentRevision + Int64(unapplied),
            byClock: BumpRule.revision(atUnixMilliseconds: clock.unixMilliseconds()))
        return BumpEntry(revision: revision).entry
    }

    /// Carries out the committed bump entries that the backend lacks. Afterwards `start` and `contents` no longer reach
    /// back before a bump.
    /// - Parameter recorded: the snapshots in the WAL, including all that are newer than the backend.
    /// - Returns: the applier to continue with.
    mutating func finishBumps(
        _ opened: consuming Applier, _ file: BackendFile, _ log: WriteAheadLog, _ contents: inout WALContents,
        _ start: inout StartPoint, recorded: [WALSnapshot]
    ) throws(MemberError) -> Applier {
        var applier: Applier = opened
        for entry in contents.entries where entry.index <= contents.hardState.commit {
            guard let bump = BumpEntry(entry) else { continue }
            let earlier: [Entry] = Array(contents.entries.prefix { $0.index < entry.index })
            let index: LogIndex = earlier.last?.index ?? start.snapshot.index
            let term: Term = earlier.last?.term ?? start.snapshot.term
            let applied: LogIndex = applier.backend.consistentIndex
            if applied < entry.index {
                let hasSnapshot: Bool = recorded.contains { $0.index == index }
                // Later entries mean that a member has run since. Either the backend file is an old copy from before
                // the bump, or etcd has continued an interrupted start without the bump, and its revisions must stay.
                let isDue: Bool = entry.index == contents.entries.last?.index || hasSnapshot && applied < index
                guard isDue, isAlone(after: earlier, applier) else { continue }
                try apply(earlier, to: applier, file)
                guard bump.revision > applier.store.currentRevision else { continue }
                if !hasSnapshot { try saveSnapshot(at: index, term: term, of: applier.cluster, log) }
                try raise(applier, to: bump.revision, by: entry, file)
                // The former key index is released before the next one is built, because it may be large.
                let cluster: RaftCluster = applier.cluster
                _ = consume applier
                applier = try openStore(file, cluster)
            }
            contents.entries.removeFirst(earlier.count)
            start = StartPoint(snapshot: WALSnapshot(index: index, term: term, confState: applier.cluster.confState))
        }
        return applier
    }

    /// Whether this member is the only one, and a voter, once `entries` are applied.
    func isAlone(after entries: [Entry], _ applier: Applier) -> Bool {
        var replay: MembershipReplay = MembershipReplay(from: applier.cluster, learnerLimit: configuration.learnerLimit)
        for entry in entries where entry.index > applier.backend.consistentIndex { replay.apply(entry) }
        return replay.cluster.members.count == 1 && replay.cluster.local?.isLearner == false
    }

    private func apply(_ entries: [Entry], to applier: Applier, _ file: BackendFile) throws(MemberError) {
        // The snapshot after these entries would drop keys of the v2 API.
        if let refusal = configuration.refusalOfV2Keys(at: applier.cluster.version),
            V2Usage(hasKeys: applier.v2.hasKeys, applied: entries[...]).hasKeys
        {
            throw refusal
        }
        do { try applier.replay(entries, learnerLimit: configuration.learnerLimit, into: file) } catch {
            throw bumpError(error)
        }
    }

    /// Saves a raft snapshot with the membership `cluster`, and records it in the WAL.
    func saveSnapshot(at index: LogIndex, term: Term, of cluster: RaftCluster, _ log: WriteAheadLog) throws(MemberError)
    {
        let metadata: SnapshotMetadata = SnapshotMetadata(confState: cluster.confState, index: index, term: term)
        do {
            try snapshotter.save(Snapshot(data: cluster.v2StoreSnapshot, metadata: metadata))
            try log.saveSnapshot(WALSnapshot(index: index, term: term, confState: cluster.confState))
        } catch {
            throw MemberError(.disk, "cannot save a snapshot at entry \(index): \(error)")
        }
    }

    /// Raises the revision in the backend file as a restore does. The store must be opened again afterwards.
    private mutating func raise(
        _ applier: Applier, to revision: Int64, by entry: Entry, _ file: BackendFile
    ) throws(MemberError) {
        applier.backend.bumpRevision(to: revision)
        applier.backend.setConsistentIndex(entry.index, term: entry.term)
        do { try applier.backend.commit(to: file) } catch { throw bumpError(error) }
        lines.append(
            LogLine(
                .warn,
                "bumped the revision and compacted the history, because clients may have seen writes that are lost",
                ["former-revision": "\(applier.store.currentRevision)", "revision": "\(revision)"]))
    }

    private func bumpError(_ error: any Error) -> MemberError {
        let text: String = "cannot bump the revision in \(configuration.backendPath): \(error)"
        switch error as? BackendError {
        case .disk?, .noSpace?: return MemberError(.disk, text + "; the next start continues the bump")
        default: return MemberError(.corruption, text)
        }
    }
}
