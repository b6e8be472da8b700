internal import Base
internal import MartletApply
internal import MartletBackend
internal import MartletEtcdProto
internal import MartletMembership
internal import Platform
internal import RaftCore

/// Coordinates the three kinds of snapshot: those that the member takes of its own state, those that it sends to peers
/// whose log is too short, and those that it receives from a leader.
///
/// Invariant: the member takes at most one snapshot of its own at a time.
struct SnapshotCoordinator {
    private enum Stage { case awaitingBackend, saving }

    /// The index of the last durable snapshot, whether taken by this member or received.
    private(set) var index: LogIndex
    private var own: (stage: Stage, snapshot: Snapshot)?
    private var sending: SnapshotSending
    private var installation = SnapshotInstallation()

    init(_ configuration: MemberConfiguration, index: LogIndex) {
        self.index = index
        sending = SnapshotSending(logRetention: configuration.snapshotLogRetention)
    }

    /// Whether the member is taking a snapshot of its own state.
    var isTaking: Bool { own != nil }
    /// Whether a leader's snapshot is being received.
    var isReceiving: Bool { installation.isExpected }
    /// Whether a leader's snapshot is about to replace the backend file: nothing is applied or committed meanwhile.
    @inline(__always) var isInstalling: Bool { installation.isInProgress }
    /// Whether a snapshot waits for the next commit to the backend file.
    var awaitsCommit: Bool { own?.stage == .awaitingBackend || sending.isWaiting }

    // MARK: Own snapshots

    /// Takes a raft snapshot when enough entries have been applied since the last one. It contains only the membership,
    /// because the rest of the state is in the backend. It is therefore saved only once the backend file holds
    /// everything up to its index.
    /// - Parameters:
    ///   - bytes: The size of the entries applied since the last snapshot. It is set to 0 when a snapshot is taken.
    ///   - isRequired: Whether a snapshot is needed however few entries have been applied.
    mutating func take(_ context: MemberContext, bytes: inout Int, isRequired: Bool) {
        let applied = context.node.applied
        let configuration = context.configuration
        guard
            isRequired || applied - index > Int(configuration.snapshotCount)
                || applied > index && bytes > configuration.snapshotLogBytes
        else { return }
        precondition(own == nil, "two own snapshots at once")
        precondition(applied > index, "there is a snapshot at \(index) already, and only \(applied) are applied")
        precondition(
            applied == context.appliedIndex,
            "a snapshot at \(applied) would have the members as of \(context.appliedIndex)")
        bytes = 0
        let term: Term
        do { term = try context.node.term(at: applied) } catch {
            return context.fail(
                MemberError(.corruption, "the term of the applied entry \(applied) is unknown: \(error)"))
        }
        context.log(
            .info, "triggering snapshot",
            ["local-member-id": "\(context.localID)", "local-member-applied-index": "\(applied)"])
        let metadata = SnapshotMetadata(confState: context.confState, index: applied, term: term)
        own = (.awaitingBackend, Snapshot(data: context.applier.cluster.v2StoreSnapshot, metadata: metadata))
    }

    /// Returns the WAL work that saves the member's own snapshot, once the backend file holds its state.
    mutating func save(_ context: MemberContext) -> WALWork? {
        guard let (stage, snapshot) = own, stage == .awaitingBackend,
            context.applier.backend.committedIndex >= snapshot.metadata.index
        else { return nil }
        assert(
            !isReceiving || context.configuration.has(.recordOlderSnapshotLast),
            "an own snapshot would be recorded behind a leader's newer one")
        own?.stage = .saving
        return .snapshot(sequence: context.node.nextSequence(), snapshot)
    }

    /// Compacts the raft log after the WAL thread has made the member's own snapshot durable.
    /// - Parameter v2Entry: The last entry of the v2 API, which an etcd 3.7 must not receive, or zero if there is none.
    mutating func saved(_ completion: WALCompletion.SnapshotCompletion, v2Entry: LogIndex, _ context: MemberContext) {
        guard let (stage, snapshot) = own else { preconditionFailure("no snapshot is under way") }
        precondition(
            stage == .saving && snapshot.metadata.index == completion.index,
            "the snapshot at \(completion.index) was saved instead of the one at \(snapshot.metadata.index)")
        context.metrics.snapshotSave.observe(completion.totalSeconds)
        context.metrics.snapshotSync.observe(completion.syncSeconds)
        own = nil
        // A newer snapshot from the leader may have been installed meanwhile.
        guard completion.index > index else { return }
        index = completion.index
        // A follower that is receiving a snapshot needs the entries after it. Keep at most as many bytes of entries as
        // the database has. Beyond that, another snapshot is cheaper.
        let keepsLog = keepsLog(context)
        let database = keepsLog ? min(context.applier.backend.sizeInUse, context.configuration.logBytesForSnapshots) : 0
        do {
            try context.node.compact(
                at: completion.index, confState: snapshot.metadata.confState,
                catchUp: keepsLog ? .max : catchUpEntries(without: v2Entry, context),
                bytes: max(database, context.configuration.snapshotLogBytes))
        } catch {
            return context.fail(
                MemberError(.corruption, "the raft log cannot be compacted at \(completion.index): \(error)"))
        }
        context.log(.info, "saved snapshot", ["snapshot-index": "\(completion.index)"])
    }

    /// Returns how many entries to keep for slow followers. If possible this excludes `entry`, an entry of the v2 API.
    /// An absent member may return with a release that cannot read it, and should get a snapshot instead. Entries that
    /// an actively replicating follower needs are still kept.
    private func catchUpEntries(without entry: LogIndex, _ context: MemberContext) -> UInt64 {
        let progress = context.node.status.progress
        let needed: [LogIndex] = progress.ids.compactMap { progress[$0] }
            .filter { context.node.isLeader && $0.state == .replicate && !$0.inflightsFull }.map(\.match)
        let dropped: LogIndex = (needed + [entry, index]).min() ?? .zero
        return min(context.configuration.snapshotCatchUpEntries, index.rawValue - dropped.rawValue)
    }

    /// Drops old entries from memory between snapshots if they are large. A leader keeps the entries that a follower
    /// lacks, until the next snapshot compacts the log.
    /// - Parameter bytes: The size of the entries applied since the log was last within its limit. It is set to 0 when
    ///   the log is within the limit again.
    mutating func trimLog(_ context: MemberContext, bytes: inout Int) {
        let limit = context.configuration.keptLogBytes
        guard bytes > limit / 4, !keepsLog(context) else { return }
        let progress = context.node.status.progress
        let replicated = progress.ids.compactMap { progress[$0]?.match }.min() ?? context.node.applied
        do {
            if try context.node.trim(to: limit, notBeyond: replicated, confState: context.confState) { bytes = 0 }
        } catch {
            context.fail(MemberError(.corruption, "the raft log cannot be trimmed: \(error)"))
        }
    }

    /// Records the progress of the followers that have received a snapshot. The member calls this once a tick.
    mutating func observeReceivers(_ context: MemberContext) {
        sending.noteProgress(at: context.now) { peer in
            Self.isBehind(peer, context) ? context.node.status.progress[peer]?.match ?? .zero : .zero
        }
    }

    private func keepsLog(_ context: MemberContext) -> Bool {
        sending.keepsLog(at: context.now) { Self.isBehind($0, context) }
    }

    private static func isBehind(_ peer: MemberID, _ context: MemberContext) -> Bool {
        guard context.node.isLeader, let match = context.node.status.progress[peer]?.match else { return false }
        return match < context.node.applied
            && context.node.applied.rawValue - match.rawValue > context.configuration.snapshotCatchUpEntries / 2
    }

    // MARK: Snapshots for peers

    /// Queues raft's request to send a snapshot to a peer; it waits until the backend file can be copied. A member with
    /// wrong or damaged data sends no snapshot. A peer whose disk hangs gets none, because snapshots would pile up
    /// there.
    mutating func send(_ message: Message, _ context: MemberContext) {
        let isStalled = context.health.reports(of: [message.to]).contains(where: \.report.isStalled)
        guard context.quarantine == nil, !context.hasDamagedPage, !isStalled, sending.request(message, at: context.now)
        else {
            return context.node.reportSnapshot(to: message.to, failed: true)
        }
    }

    /// Sets the index, term and membership of the snapshots that wait to be sent, to match the backend file. That is
    /// possible when a commit of all changes has just begun, or when there is nothing to commit.
    /// - Returns: Whether the backend thread is to copy the file after the commit.
    mutating func copiesDatabase(isCommitting: Bool, _ context: MemberContext) -> Bool {
        guard sending.isWaiting else { return false }
        precondition(!isInstalling, "the file that a peer is to get is about to be replaced")
        let backend = context.applier.backend
        guard isCommitting || (!backend.isCommitting && !backend.hasChanges), backend.consistentIndex > .zero else {
            return false
        }
        do {
            let term = try context.node.term(at: backend.consistentIndex)
            sending.fix(
                Snapshot(
                    data: context.applier.cluster.v2StoreSnapshot,
                    metadata: SnapshotMetadata(
                        confState: context.confState, index: backend.consistentIndex, term: term)))
            return true
        } catch {
            context.fail(
                MemberError(
                    .corruption, "the term of the applied entry \(backend.consistentIndex) is unknown: \(error)"))
            return false
        }
    }

    /// Hands the waiting snapshot messages to the network, together with `copy`, the backend file's contents.
    mutating func databaseCopied(_ copy: BackendCopy, _ context: MemberContext) {
        guard let (messages, snapshot) = sending.copied() else {
            preconditionFailure("a copy of the database that was not requested")
        }
        precondition(
            context.failure != nil || context.hasDamagedPage
                || context.applier.backend.committedIndex >= snapshot.metadata.index,
            "the copy lacks changes that the snapshot at \(snapshot.metadata.index) promises")
        for var message in messages {
            message.snapshot = snapshot
            // The term may have changed since raft requested the snapshot, and the receiver would ignore a message from
            // an old term.
            message.term = context.node.term
            guard context.node.isLeader, context.quarantine == nil, !context.hasDamagedPage else {
                sending.dropped(message.to)
                context.node.reportSnapshot(to: message.to, failed: true)
                continue
            }
            context.outgoing.snapshots.append(OutgoingSnapshot(message: message, database: copy))
        }
    }

    /// Handles the network's report of whether a snapshot has arrived at `peer`, and passes it on to raft.
    mutating func sent(to peer: MemberID, failed: Bool, _ context: MemberContext) {
        if let pause = sending.ended(peer, failed: failed, bytes: context.applier.backend.size, at: context.now) {
            context.log(
                .warn, "a database snapshot did not arrive; it is not sent again before the pause is over",
                ["remote-peer-id": "\(peer)", "pause": "\(pause.inSeconds)s"])
        }
        context.node.reportSnapshot(to: peer, failed: failed)
    }

    mutating func forget(_ peer: MemberID) { sending.forget(peer) }

    // MARK: Snapshots of a leader

    /// Records that a snapshot from the leader was handed to the WAL thread. If this member is taking its own snapshot
    /// and has not begun to save it, that one is dropped. It is older, but would be recorded later in the WAL.
    mutating func expect(_ snapshot: Snapshot, _ context: MemberContext) {
        installation.expect(snapshot.metadata.index)
        guard own?.stage == .awaitingBackend, !context.configuration.has(.recordOlderSnapshotLast) else { return }
        own = nil
    }

    /// Records that the WAL thread has made a snapshot from the leader durable, so that it can be installed.
    mutating func received(_ snapshot: Snapshot, _ context: MemberContext) {
        if installation.isInProgress, context.configuration.has(.installOneSnapshotOnly) {
            return context.fail(MemberError(.corruption, "two snapshots at once"))
        }
        installation.durable(snapshot)
    }

    /// Returns the next snapshot from a leader whose database the backend thread is to open. Each is returned only
    /// once.
    mutating func takeInstallation(_ context: MemberContext) -> Snapshot? {
        guard let snapshot = installation.take() else { return nil }
        context.log(
            .info, "applying snapshot",
            [
                "current-snapshot-index": "\(index)", "current-applied-index": "\(context.node.applied)",
                "incoming-leader-snapshot-index": "\(snapshot.metadata.index)",
                "incoming-leader-snapshot-term": "\(snapshot.metadata.term)",
            ])
        return snapshot
    }

    /// Records that the backend thread has opened the database of the leader's snapshot at `index`, and returns that
    /// snapshot. The caller then replaces the member's state with it.
    mutating func installed(_ index: LogIndex) -> Snapshot {
        let snapshot = installation.finish(index)
        precondition(index > self.index, "the snapshot at \(index) replaces the newer state at \(self.index)")
        self.index = snapshot.metadata.index
        return snapshot
    }
}
