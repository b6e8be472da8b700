internal import Base
internal import MartletApply
internal import MartletBackend
internal import MartletMemberCore
internal import MartletMembership
internal import MartletSnapshotStore
internal import MartletWAL
internal import Platform
internal import RaftCore

// Chooses the snapshot at which a restart begins, and which record of the membership is authoritative. See
// docs/internals/storage.md.
extension Bootstrapper {
    /// The snapshots from which the log can be opened, oldest first.
    /// - Parameter index: the search may stop at a snapshot at or before this index. Pass nil to find all snapshots.
    func validSnapshots(reaching index: LogIndex? = nil) throws(MemberError) -> [WALSnapshot] {
        let recorded: [WALSnapshot]
        do {
            recorded = try WriteAheadLog.validSnapshots(on: disk, directory: walDirectory, reaching: index)
        } catch {
            throw logError(error)
        }
        if configuration.has(.recordOlderSnapshotLast) { return recorded }
        // Sort by index, because Martlet before 0.1 could record a member's own snapshot after a leader's newer one.
        return recorded.sorted { $0.index < $1.index }
    }

    /// Returns the backend to start from. If the member stopped before it had installed the database of a leader's
    /// snapshot, that database is installed now and returned.
    mutating func upToDate(
        _ backend: ExistingBackend, _ valid: [WALSnapshot]
    ) throws(MemberError) -> ExistingBackend {
        guard let newest = valid.last, newest.index.rawValue > backend.schema.consistentIndex else { return backend }
        if configuration.has(.installHalfSnapshot) { return backend }
        let received = snapshotter.databasePath(newest.index)
        guard try attempt("look for a received database", { try disk.exists(received) }) else { return backend }
        do {
            try database.replace(by: received)
            try? disk.remove(configuration.damageMarkerPath)
            try backend.file.close()
        } catch {
            throw MemberError(.disk, "cannot put \(received) in the place of \(configuration.backendPath): \(error)")
        }
        lines.append(
            LogLine(
                .info, "recovered v3 backend from snapshot", ["path": received, "snapshot-index": "\(newest.index)"]))
        return try inspect(try openBackendFile())
    }

    /// The newest snapshot in the log that is not newer than the backend.
    mutating func startPoint(
        _ backend: ExistingBackend, _ valid: [WALSnapshot]
    ) throws(MemberError) -> StartPoint {
        let consistent = backend.schema.consistentIndex
        let usable = valid.filter { $0.index.rawValue <= consistent }
        guard let newest = valid.last else { return StartPoint(snapshot: WALSnapshot()) }
        guard let last = usable.last else {
            throw MemberError(
                .corruption,
                "failed to recover v3 backend from snapshot: \(configuration.backendPath) holds the state up to entry "
                    + "\(consistent), but the log in \(walDirectory) begins at \(newest.index.next()); restore the file, "
                    + "or start from a snapshot")
        }
        if let restore = valid.last(where: \.isRestore), restore.index > last.index {
            throw MemberError(
                .corruption,
                "\(configuration.backendPath) holds the state up to entry \(consistent), but this member was restored "
                    + "from a backup at entry \(restore.index), whose keys the log in \(walDirectory) never held; restore "
                    + "the backup again, or replace this member by one that starts empty")
        }
        if last != newest {
            lines.append(
                LogLine(
                    .warn, "the backend is behind the last snapshot; starting from an older one",
                    [
                        "path": configuration.backendPath, "consistent-index": "\(consistent)",
                        "snapshot-index": "\(newest.index)", "older-snapshot-index": "\(last.index)",
                    ]))
        }
        return try withMembership(backend, usable, last)
    }

    /// Returns the snapshot at which the restart begins, with the membership as of that snapshot. Up to version 3.5 the
    /// membership in the snapshot files is authoritative, and from 3.6 on the backend's is.
    private mutating func withMembership(
        _ backend: ExistingBackend, _ usable: [WALSnapshot], _ last: WALSnapshot
    ) throws(MemberError) -> StartPoint {
        guard backend.version.assumed < DirectoryVersion.modern else {
            let loaded = try loadSnapshot(usable)
            // Only the membership in the last snapshot's file can be compared with the backend's, because the log
            // before that snapshot is not read.
            let isLast = loaded?.metadata.index == last.index
            return StartPoint(snapshot: last, snapshotMembership: isLast ? loaded.flatMap { membership(in: $0) } : nil)
        }
        var usable = usable
        var loaded = try loadSnapshot(usable)
        if loaded == nil {
            // No file of the recent snapshots could be loaded, so search the whole WAL for older snapshots.
            usable = try validSnapshots().filter { $0.index.rawValue <= backend.schema.consistentIndex }
            loaded = try loadSnapshot(usable)
        }
        guard let loaded else {
            // Without a snapshot file, rebuild the membership from the log if the log reaches back to the cluster's
            // bootstrap. Do not do so for a member restored from a backup: raft would then send a new member only the
            // log, which lacks the restored keys.
            return usable.first?.index == .zero && !usable.contains(where: \.isRestore)
                ? StartPoint(snapshot: usable[0], cluster: RaftCluster(id: ClusterID(0), localID: .none))
                : StartPoint(snapshot: last)
        }
        guard let cluster = membership(in: loaded) else { return StartPoint(snapshot: last) }
        let start = usable.last { $0.index == loaded.metadata.index } ?? last
        return StartPoint(
            snapshot: start, cluster: cluster, hasV2Keys: RaftCluster.hasClientKeys(inV2StoreSnapshot: loaded.data))
    }

    /// Returns the membership in a snapshot's payload. Logs a warning and returns nil if the payload cannot be parsed.
    private mutating func membership(in snapshot: Snapshot) -> RaftCluster? {
        // The snapshots of etcd 3.8 have no payload.
        if snapshot.data.isEmpty { return nil }
        do { return try RaftCluster(id: ClusterID(0), localID: .none, v2StoreSnapshot: snapshot.data) } catch {
            lines.append(
                LogLine(
                    .warn, "the membership in a snapshot file cannot be read; taking the backend's",
                    ["snapshot-index": "\(snapshot.metadata.index)", "error": "\(error)"]))
            return nil
        }
    }

    /// Loads the newest readable snapshot file that the WAL has a record of. Damaged snapshot files are renamed.
    private mutating func loadSnapshot(_ usable: [WALSnapshot]) throws(MemberError) -> Snapshot? {
        do {
            let (snapshot, broken) = try snapshotter.loadNewest { metadata in
                usable.contains { $0.index == metadata.index && $0.term == metadata.term }
            }
            for file in broken {
                lines.append(
                    LogLine(
                        .warn, "renamed to a broken snap file",
                        [
                            "path": file.file, "error": "\(file.reason)",
                            "broken-path": file.renamedTo ?? "not renamed: \(file.renameFailure?.description ?? "")",
                        ]))
            }
            return snapshot
        } catch {
            throw MemberError(.disk, "cannot read the snapshot files: \(error)")
        }
    }

    // MARK: Membership

    /// The membership as of the entry that the backend has reached.
    mutating func cluster(
        at consistent: LogIndex, _ start: StartPoint, _ contents: WALContents, _ backend: ExistingBackend
    ) throws(MemberError) -> RaftCluster {
        let metadata = contents.metadata
        guard let base = start.cluster else {
            do {
                return try RaftCluster(
                    id: metadata.clusterID, localID: metadata.memberID,
                    recoveringFrom: try BufferedBackend(try backend.file.read()))
            } catch {
                throw MemberError(.corruption, "cannot read the members in \(configuration.backendPath): \(error)")
            }
        }
        return replay(contents, through: consistent, on: base, version: backend.version.cluster)
    }

    /// Applies the log's changes to the membership of a snapshot.
    private mutating func replay(
        _ contents: WALContents, through last: LogIndex, on base: RaftCluster, version: SemanticVersion?
    ) -> RaftCluster {
        var replay = MembershipReplay(
            from: RaftCluster(
                id: contents.metadata.clusterID, localID: contents.metadata.memberID, members: base.members,
                removed: base.removed, version: version ?? base.version), learnerLimit: configuration.learnerLimit)
        for entry in contents.entries where entry.index <= last { replay.apply(entry) }
        if replay.legacyRequests > 0 {
            lines.append(
                LogLine(
                    .info, "the log holds requests of the v2 API, from members up to 3.5",
                    ["count": "\(replay.legacyRequests)"]))
        }
        return replay.cluster
    }

    /// Warns if the membership in the backend differs from the result of replaying the log on the last snapshot. Since
    /// 3.6 the backend's membership is the authoritative one.
    mutating func compareMembership(of applier: Applier, _ start: StartPoint, _ contents: WALContents) {
        guard let snapshotMembership = start.snapshotMembership else { return }
        let expected = replay(contents, through: applier.backend.consistentIndex, on: snapshotMembership, version: nil)
        for difference in applier.cluster.differences(from: expected) {
            lines.append(
                LogLine(
                    .warn,
                    "the backend's list of members is not that of the snapshot and the log; taking the backend's",
                    [
                        "path": configuration.backendPath, "snapshot-index": "\(start.snapshot.index)",
                        "difference": difference,
                    ]))
        }
    }

    /// Corrects the backend's list of members and its raft configuration, if an older version or a restore left
    /// different ones.
    mutating func reconcile(_ applier: Applier, with start: StartPoint) throws(MemberError) {
        if start.cluster != nil {
            let differences: [String]
            do { differences = try applier.cluster.correctRows(in: applier.backend) } catch {
                throw MemberError(.corruption, "cannot read the members in \(configuration.backendPath): \(error)")
            }
            for difference in differences {
                lines.append(
                    LogLine(
                        .warn, "corrected the backend's list of members, which an older version did not keep",
                        ["path": configuration.backendPath, "difference": difference]))
            }
        }
        let state = applier.cluster.confState
        if let stored = applier.backend.storedConfState, stored != state, applier.backend.consistentIndex > .zero {
            lines.append(
                LogLine(
                    .warn, "the backend names another raft configuration, as a restore leaves it; taking the members",
                    ["stored": "\(stored.voters) \(stored.learners)", "members": "\(state.voters) \(state.learners)"]))
            applier.backend.setConfState(state)
        }
    }
}

extension WALSnapshot {
    /// Whether a restore from a backup wrote this snapshot. A restore writes the bootstrap entries and a snapshot after
    /// them, in term 1. A running member takes no snapshot before a leader has been elected, whose term is above 1.
    fileprivate var isRestore: Bool { index > .zero && term == Term(1) }
}
