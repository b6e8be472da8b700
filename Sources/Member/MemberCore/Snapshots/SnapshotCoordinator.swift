internal import Base
internal import MartletApply
internal import MartletBackend
internal import MartletEtcdProto
internal import MartletMembership
internal import Platform
internal import RaftCore

/// Snapshots: those that the member takes of its own state, those that it sends to peers whose log is too short, and
/// those that a leader sends to it.
///
/// Invariant: at most one own snapshot is under way.
struct SnapshotCoordinator {
    private enum Stage { case awaitingBackend, saving }

    /// The last own or received snapshot that is durable.
    private(set) var index: LogIndex
    private var own: (stage: Stage, snapshot: Snapshot)?
    private var sending: SnapshotSending
    private var installation = SnapshotInstallation()

    init(_ configuration: MemberConfiguration, index: LogIndex) {
        self.index = index
        sending = SnapshotSending(logRetention: configuration.snapshotLogRetention)
    }

    /// Whether an own snapshot is being taken.
    var isTaking: Bool { own != nil }
    /// Whether a leader's snapshot is being received.
    var isReceiving: Bool { installation.isExpected }
    /// Whether a leader's snapshot is about to replace the backend file: nothing is applied or committed meanwhile.
    @inline(__always) var isInstalling: Bool { installation.isInProgress }
    /// Whether a snapshot waits for the next commit to the backend file.
    var awaitsCommit: Bool { own?.stage == .awaitingBackend || sending.isWaiting }

    // MARK: Own snapshots

    /// Takes a snapshot of the membership when enough entries have been applied since the last one. Its state is the
    /// backend's, so it is saved once the backend file holds everything up to its index.
    /// - Parameters:
    ///   - bytes: of the entries applied since the last snapshot; set to 0 when one is taken.
    ///   - isRequired: whether one is needed whatever has been applied.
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

    /// The own snapshot as work for the WAL thread, once the backend file holds its state.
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

    /// The WAL thread has made the own snapshot durable: the log before it is no longer needed.
    /// - Parameter v2Entry: the last entry that an etcd 3.7 must not get; zero for none.
    mutating func saved(_ completion: WALCompletion.SnapshotCompletion, v2Entry: LogIndex, _ context: MemberContext) {
        guard let (stage, snapshot) = own else { preconditionFailure("no snapshot is under way") }
        precondition(
            stage == .saving && snapshot.metadata.index == completion.index,
            "the snapshot at \(completion.index) was saved instead of the one at \(snapshot.metadata.index)")
        context.metrics.snapshotSave.observe(completion.totalSeconds)
        context.metrics.snapshotSync.observe(completion.syncSeconds)
        own = nil
        // A snapshot of the leader, installed meanwhile, is newer.
        guard completion.index > index else { return }
        index = completion.index
        // A follower that gets a snapshot now needs the entries behind it. If they are more than the database, the
        // next snapshot is cheaper.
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

    /// A member that is away may return as another release, so it gets a snapshot in place of that entry. Those that
    /// are being replicated to keep their entries.
    private func catchUpEntries(without entry: LogIndex, _ context: MemberContext) -> UInt64 {
        let progress = context.node.status.progress
        let needed: [LogIndex] = progress.ids.compactMap { progress[$0] }
            .filter { context.node.isLeader && $0.state == .replicate && !$0.inflightsFull }.map(\.match)
        let dropped: LogIndex = (needed + [entry, index]).min() ?? .zero
        return min(context.configuration.snapshotCatchUpEntries, index.rawValue - dropped.rawValue)
    }

    /// Drops old entries from memory between snapshots, when they are large. A leader keeps those that a follower
    /// lacks, until a snapshot's own limits apply.
    /// - Parameter bytes: of the entries applied since the log was last within its limit; set to 0 when it is again.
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

    /// Once a tick.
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

    /// 1. Raft requests a snapshot for a peer. It is sent when the backend file is in a known state. A member in
    /// quarantine or with a damaged file sends none, and a peer whose disk hangs gets none: they would pile up there.
    mutating func send(_ message: Message, _ context: MemberContext) {
        let isStalled = context.health.reports(of: [message.to]).contains(where: \.report.isStalled)
        guard context.quarantine == nil, !context.hasDamagedPage, !isStalled, sending.request(message, at: context.now)
        else {
            return context.node.reportSnapshot(to: message.to, failed: true)
        }
    }

    /// 2. The file is copied when its state is known: a commit of everything has just been handed out, or there is
    /// nothing to commit.
    /// - Returns: whether the file is to be copied behind the commit.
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

    /// 3. The backend thread has begun the copy: the messages leave with it.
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
            // The term may have changed since raft's request; the receiver would ignore the former one.
            message.term = context.node.term
            guard context.node.isLeader, context.quarantine == nil, !context.hasDamagedPage else {
                sending.dropped(message.to)
                context.node.reportSnapshot(to: message.to, failed: true)
                continue
            }
            context.outgoing.snapshots.append(OutgoingSnapshot(message: message, database: copy))
        }
    }

    /// 4. The network reports whether the snapshot has arrived.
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

    /// 1. The WAL thread is given a leader's snapshot. An own one that still waits for the backend's commit would be
    /// recorded behind it, though it is older.
    mutating func expect(_ snapshot: Snapshot, _ context: MemberContext) {
        installation.expect(snapshot.metadata.index)
        guard own?.stage == .awaitingBackend, !context.configuration.has(.recordOlderSnapshotLast) else { return }
        own = nil
    }

    /// 2. The WAL thread has made it durable.
    mutating func received(_ snapshot: Snapshot, _ context: MemberContext) {
        if installation.isInProgress, context.configuration.has(.installOneSnapshotOnly) {
            return context.fail(MemberError(.corruption, "two snapshots at once"))
        }
        installation.durable(snapshot)
    }

    /// 3. The backend thread opens its database, once.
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

    /// 4. Its state replaces the member's own (`Member+Replacement.swift`).
    mutating func installed(_ index: LogIndex) -> Snapshot {
        let snapshot = installation.finish(index)
        precondition(index > self.index, "the snapshot at \(index) replaces the newer state at \(self.index)")
        self.index = snapshot.metadata.index
        return snapshot
    }
}
