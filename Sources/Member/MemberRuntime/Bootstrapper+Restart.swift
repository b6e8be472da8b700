internal import Base
internal import MartletApply
internal import MartletBackend
internal import MartletMemberCore
internal import MartletMembership
internal import MartletSnapshotStore
internal import MartletWAL
internal import Platform
internal import RaftCore

/// The point at which a restart begins.
struct StartPoint {
    /// The snapshot record in the WAL from which the log is read.
    var snapshot: WALSnapshot
    /// The membership as of `snapshot`. It is set only up to version 3.5, where the membership in the backend is not
    /// authoritative.
    var cluster: RaftCluster?
    /// The membership in the snapshot file, used only to cross-check the backend's. It is set only from version 3.6 on,
    /// where the backend's membership is authoritative.
    var snapshotMembership: RaftCluster?
    var hasV2Keys: Bool = false
}

// Restarts a member from existing data, written by Martlet or by etcd. The order of the steps is in
// docs/formats/backend.md, "Start".
extension Bootstrapper {
    mutating func restart(_ existing: ExistingBackend?) throws(MemberError) -> (RestoredMember, OpenFiles) {
        let valid = try validSnapshots(reaching: existing.map { LogIndex($0.schema.consistentIndex) })
        guard existing != nil || valid.last?.index ?? .zero == .zero else {
            throw MemberError(
                .dataDirectory,
                "database file (\(configuration.backendPath)) of the backend is missing, and the log in "
                    + "\(walDirectory) does not reach back to the first change; restore the file, or start from a "
                    + "snapshot")
        }
        let opened: ExistingBackend
        if let existing { opened = existing } else { opened = try inspect(try openBackendFile()) }
        let backend = try upToDate(opened, valid)
        var start = try startPoint(backend, valid)
        let hasLostEntries: Bool = try checkForHole(beside: backend)
        var (log, contents) = try openLog(at: start.snapshot)
        if backend.file.isCommittedByEtcd, let refusal = configuration.refusalOfV2Keys(at: backend.version.cluster),
            V2Usage(hasKeys: start.hasV2Keys, applied: contents.entries[...]).hasKeys
        {
            throw refusal
        }
        try prepare(backend.file)
        start = try continueShortLog(log, &contents, start, backend.file) ?? start
        var applier = try openStore(
            backend.file, try cluster(at: LogIndex(backend.schema.consistentIndex), start, contents, backend))
        try reconcile(applier, with: start)
        compareMembership(of: applier, start, contents)
        applier.v2 = V2Usage(
            hasKeys: start.hasV2Keys, applied: contents.entries.prefix { $0.index <= applier.backend.consistentIndex })
        applier.v2.hasNewKeys = applier.v2.hasKeys && applier.cluster.local?.isStarted != true
        contents.hardState = try check(contents, start.snapshot, applier)
        let isBlank = contents.entries.isEmpty && start.snapshot.index == .zero && contents.hardState.isEmpty
        if configuration.forcesNewCluster, !isBlank {
            try removeOtherMembers(log, &contents, applier, hasLostEntries: hasLostEntries)
        } else if applier.cluster.isRemoved(applier.cluster.localID) {
            // Entrypoint scripts look for the exact words of this message.
            throw MemberError(
                .removed,
                "the member has been permanently removed from the cluster (ID \(applier.cluster.localID)); remove "
                    + "\(configuration.dataDirectory) before it is added again, which gives it a new ID")
        } else if hasLostEntries, isAlone(after: contents.entries, applier) {
            let last: LogIndex = contents.entries.last?.index ?? start.snapshot.index
            try commitAlone([bumpEntry(after: contents, applier)], after: last, log, &contents)
        }
        applier = try finishBumps(consume applier, backend.file, log, &contents, &start, recorded: valid)
        let confState = applier.cluster.confState
        let node = try isBlank ? repeatBootstrap(contents.metadata) : resume(applier, start, contents)
        lines.append(
            LogLine(
                .info, "restarting local member",
                [
                    "cluster-id": "\(contents.metadata.clusterID)", "local-member-id": "\(contents.metadata.memberID)",
                    "commit-index": "\(contents.hardState.commit)",
                ]))
        return (
            RestoredMember(
                localID: contents.metadata.memberID, clusterID: contents.metadata.clusterID, node: node,
                applier: applier, confState: confState, snapshotIndex: start.snapshot.index,
                assumedVersion: backend.version.assumed, logFile: log.tailPath),
            OpenFiles(log: log, snapshots: snapshotter, disk: disk, backend: backend.file)
        )
    }

    /// Bootstraps raft again for a member that stopped after it had created its WAL but before it had written its first
    /// entry.
    private mutating func repeatBootstrap(_ log: WALMetadata) throws(MemberError) -> RawNode<MemoryStorage> {
        let members = configuration.initialMembers.members
        if members.contains(where: { $0.id == log.memberID }),
            ClusterID(initialMembers: members.map(\.id)) == log.clusterID
        {
            return try bootstrap(try initialCluster())
        }
        // The flags do not reproduce the member's ID. That is expected for a member that joins a running cluster,
        // because its ID also depends on the time. The leader sends such a member all the data that it needs.
        lines.append(
            LogLine(
                .warn, "the log has no entries, and the configuration founds another member; waiting for a leader",
                [
                    "dir": walDirectory, "local-member-id": "\(log.memberID)", "cluster-id": "\(log.clusterID)",
                    "configured-cluster-id": "\(ClusterID(initialMembers: members.map(\.id)))",
                ]))
        return try blankNode(RaftCluster(id: log.clusterID, localID: log.memberID))
    }

    // MARK: Log

    private mutating func openLog(at snapshot: WALSnapshot) throws(MemberError) -> (WriteAheadLog, WALContents) {
        do throws(WALError) {
            return try WriteAheadLog.open(
                on: disk, clock: clock, directory: walDirectory, at: snapshot, options: walOptions)
        } catch {
            guard error.isRepairable else { throw logError(error) }
            lines.append(LogLine(.warn, "repairing WAL", ["dir": walDirectory, "error": "\(error)"]))
        }
        do throws(WALError) {
            let repair = try WriteAheadLog.repair(on: disk, directory: walDirectory)
            lines.append(
                LogLine(
                    .info, "repaired WAL",
                    [
                        "path": repair?.file ?? walDirectory, "cut-at": "\(repair?.offset ?? 0)",
                        "copy": repair.map { $0.copy.isEmpty ? "none: the disk is full" : $0.copy } ?? "",
                    ]))
            return try WriteAheadLog.open(
                on: disk, clock: clock, directory: walDirectory, at: snapshot, options: walOptions)
        } catch {
            throw logError(error)
        }
    }

    func logError(_ error: WALError) -> MemberError {
        if case .locked = error { return MemberError(.inUse, "\(error)") }
        if case .disk(let error) = error { return MemberError(.disk, "cannot read the log: \(error)") }
        return MemberError(
            .corruption,
            "failed to read WAL, cannot be repaired: \(error); the log is in \(walDirectory) and has not been changed: "
                + "replace this member by one that starts empty, or restore a snapshot")
    }

    // MARK: Raft

    /// Checks that log, snapshot and backend are consistent, and returns the hard state to start from. The backend's
    /// last entry must be in the log or in the snapshot.
    private func check(
        _ contents: WALContents, _ snapshot: WALSnapshot, _ applier: Applier
    ) throws(MemberError) -> HardState {
        let consistent = applier.backend.consistentIndex
        let last = contents.entries.last?.index ?? snapshot.index
        guard consistent <= last else {
            throw MemberError(
                .corruption,
                "\(configuration.backendPath) holds the state up to entry \(consistent), but the log in \(walDirectory) "
                    + "ends at \(last): its end is lost; start from a snapshot of the backend file")
        }
        var hardState = contents.hardState
        guard hardState.commit <= last else {
            throw MemberError(
                .corruption,
                "the log in \(walDirectory) ends at entry \(last), but \(hardState.commit) were committed; start from a "
                    + "snapshot of the backend file")
        }
        // The WAL's commit index may be stale, because a new commit index alone is not synced. Every applied entry was
        // committed.
        hardState.commit = max(hardState.commit, snapshot.index, consistent)
        return hardState
    }

    /// Returns a raft node that continues after the last entry that the backend has applied, with the configuration as
    /// of that entry. Earlier configuration changes must not be applied twice.
    private func resume(
        _ applier: Applier, _ start: StartPoint, _ contents: WALContents
    ) throws(MemberError) -> RawNode<MemoryStorage> {
        var storage = MemoryStorage()
        do {
            try storage.apply(
                Snapshot(
                    metadata: SnapshotMetadata(
                        confState: applier.cluster.confState, index: start.snapshot.index, term: start.snapshot.term)))
            storage.setHardState(contents.hardState)
            storage.append(contents.entries)
            var configuration = raftConfiguration(contents.metadata.memberID)
            configuration.applied = applier.backend.consistentIndex
            return try RawNode(configuration, storage: storage)
        } catch {
            throw MemberError(
                .corruption,
                "cannot restart raft with the members in \(configuration.backendPath) and the log in \(walDirectory): "
                    + "\(error)")
        }
    }
}
