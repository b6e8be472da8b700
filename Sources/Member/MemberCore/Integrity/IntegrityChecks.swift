package import Base
internal import MartletAdmission
internal import MartletApply
package import MartletBackend
internal import MartletEtcdProto
package import MartletIntegrity
internal import MartletMVCC
internal import MartletMembership
internal import Platform
internal import RaftCore

/// The result of the backend thread's attempt to install a database that was fetched from a healthy member.
package enum ReplacedDatabase: Sendable {
    case replaced(InstalledSnapshot)
    /// The database holds the state as of an entry that this member has not applied yet.
    case early(LogIndex)
    /// The database cannot be used, and nothing has been changed.
    case refused(String)
}

/// Connects the member to `DataIntegrity`, the state machine that detects bad data. It passes events in and carries out
/// the decisions: compare data with peers, raise an alarm, stop serving clients (quarantine), or fetch a healthy
/// member's database.
struct IntegrityChecks {
    /// The pending hashes of the store, for clients and for comparisons with peers.
    var hashes: StoreHashes
    private(set) var state: DataIntegrity
    /// A database fetched from a healthy member, which the backend thread is to install in place of this member's.
    var replacement: FetchedDatabase?
    /// The paths of files that the backend thread is to remove: unused databases from peers, and obsolete marker files.
    var unwantedFiles: [String] = []
    /// The paths of empty files that the backend thread is to create, to record across restarts that damage was found.
    var markers: [String] = []
    /// Whether the member has just been quarantined for bad data, and has yet to refuse its waiting clients.
    var hasEnteredQuarantine = false

    init(_ configuration: MemberConfiguration, now: Instant) {
        hashes = StoreHashes(limit: ClientLimits.awaitedHashes, now: now)
        state = DataIntegrity(
            IntegrityConfiguration(
                comparisonInterval: configuration.corruptionCheckInterval,
                compactionInterval: configuration.compactionHashCheckInterval,
                quarantinesByChecksums: configuration.quarantinesByRollingHash,
                resynchronises: configuration.resyncsCorruptMember, transferInterval: configuration.electionTimeout),
            now: now)
    }

    /// Passes an event to the `DataIntegrity` state machine, and carries out its decisions.
    private mutating func handle(
        _ context: MemberContext, _ event: (inout DataIntegrity, inout IntegrityStep) -> Void
    ) {
        var step = IntegrityStep(
            localID: context.localID, now: context.now, requestDeadline: context.requestLimit,
            quarantine: context.quarantine)
        step.reading = context.applier.store.fullScanTimeout
        step.isLeader = context.node.isLeader
        step.hasLeader = context.hasLeader
        step.memberCount = context.applier.cluster.members.count
        step.storeIndex = context.appliedIndex
        step.applied = context.node.applied
        step.compactionHashes = context.applier.store.compactionHashes
        step.isAlarmRaised = context.applier.alarms.contains(.corrupt)
        event(&state, &step)
        state.checkInvariants(step)
        context.quarantine = step.quarantine
        assert(state.comparisonsBegun >= context.metrics.corruptionChecks, "the number of comparisons falls")
        assert(state.divergencesFound >= context.metrics.divergencesFound, "the number of divergences falls")
        context.metrics.corruptionChecks = state.comparisonsBegun
        context.metrics.divergencesFound = state.divergencesFound
        for decision in step.decisions { carryOut(decision, context) }
    }

    private mutating func carryOut(_ decision: IntegrityDecision, _ context: MemberContext) {
        switch decision {
        case .hashStore:
            do throws(StoreError) { try hashes.requestOwn(context.applier.store, at: context.now) } catch {
                _ = context.clientError(error)
                hashed(nil, context)
            }
        case .confirmLeadership:
            let id = context.ids.next()
            state.confirmLeadership(with: id)
            context.node.readIndex(id)
        case .send(let work): context.outgoing.corruption.append(work)
        case .sendChecksums(let account): context.outgoing.applyChecksums = account
        case .storeQuarantine(let quarantine):
            assert(context.quarantine != nil, "after a restart the member would serve no clients, unlike now")
            quarantine.store(in: context.applier.backend)
        case .removeQuarantineMark:
            assert(context.quarantine == nil, "after a restart the member would serve clients from wrong data")
            context.applier.backend.delete(MartletKey.quarantine, in: .martlet)
        case .recordDamage(true): markers.append(context.configuration.damageMarkerPath)
        case .recordDamage(false):
            markers.removeAll()
            unwantedFiles.append(context.configuration.damageMarkerPath)
        case .refuseClients: hasEnteredQuarantine = true
        case .transferLeadership(let target):
            context.log(
                .warn, "a member in quarantine does not lead; leadership transfer starting",
                ["local-member-id": "\(context.localID)", "transferee-member-id": "\(target)"])
            context.node.transferLeadership(to: target)
        case .raiseAlarm(let member):
            guard !context.applier.alarms.contains(.corrupt, of: member) else { return }
            context.log(.error, "raising the CORRUPT alarm", ["member-id": "\(member)"])
            proposeAlarm(of: member, raised: true, context)
        case .clearAlarm:
            guard context.applier.alarms.contains(.corrupt, of: context.localID) else { return }
            context.log(
                .info, "clearing the CORRUPT alarm: the member has been resynchronised",
                ["member-id": "\(context.localID)"])
            proposeAlarm(of: context.localID, raised: false, context)
        case .replaceDatabase(let database):
            assert(replacement == nil, "a fetched database is neither used nor removed")
            replacement = database
        case .removeDatabase(let path): unwantedFiles.append(path)
        case .log(let notice): context.log(notice)
        }
    }

    private func proposeAlarm(of member: MemberID, raised: Bool, _ context: MemberContext) {
        context.propose(own: .corruptAlarm, until: context.requestLimit) {
            ProposalKind.alarm.entry(
                InternalRequestEncoder.alarm(.corrupt, of: member, raised: raised), requestID: $0)
        }
    }
}

// MARK: - Events

extension IntegrityChecks {
    /// Starts the data comparisons with peers that are due, and ends those that got no response.
    mutating func update(_ context: MemberContext) {
        let isNeeded = state.needsUpdate(
            at: context.now, isQuarantined: context.quarantine != nil,
            isAlarmRaised: context.applier.alarms.contains(.corrupt))
        if isNeeded { handle(context) { $0.update(&$1) } }
    }

    mutating func compareWithPeers(_ context: MemberContext) { handle(context) { $0.scheduleSelfCheck($1) } }

    /// Handles a message from the network that belongs to a data comparison or repair between members.
    mutating func handle(_ report: CorruptionReport, _ context: MemberContext) {
        handle(context) { $0.received(report, &$1) }
    }

    /// Handles a peer's checksums of what its recent log entries wrote to its store.
    mutating func received(_ account: PeerChecksums, from member: MemberID, _ context: MemberContext) {
        guard member != context.localID, context.applier.cluster[member] != nil else { return }
        handle(context) { $0.received(account, from: member, &$1) }
    }

    /// Sends the peers this member's new checksums of what its log entries wrote. Compares the checksums when this
    /// member or a peer has new ones.
    mutating func compareChecksums(_ context: MemberContext) {
        let own = context.applier.backend.applyChecksum.finished
        guard state.needsComparison(of: own, isQuarantined: context.quarantine != nil) else { return }
        handle(context) { $0.compareChecksums(own, &$1) }
    }

    mutating func leadershipConfirmed(_ id: UInt64, at index: LogIndex) { state.leadershipConfirmed(id, at: index) }

    mutating func noteDivergence(_ found: Divergence, _ context: MemberContext) {
        handle(context) { $0.noteDivergence(found, &$1) }
    }

    /// Forgets that a peer's data differed from this member's, because the peer's data were replaced or it has left the
    /// cluster.
    mutating func settleDivergence(with member: MemberID, _ context: MemberContext) {
        handle(context) { $0.settleDivergence(with: member, &$1) }
        assert(!state.divergences.contains { $0.member == member }, "a settled divergence is still reported")
    }

    /// Transfers leadership away if this member leads. A member that is quarantined for bad data must not lead.
    mutating func transferLeadership(_ context: MemberContext) {
        let status: Status = context.node.status
        func match(_ id: MemberID) -> LogIndex { status.progress[id]?.match ?? .zero }
        // Prefer the voter with the longest log. A voter that is far behind would need a snapshot, and a leader with
        // bad data sends none.
        let voters: [MemberID] = context.reachableVoters
            .filter { match($0) > .zero }
            .sorted { (match($1), $0) < (match($0), $1) }
        handle(context) { $0.transferLeadership(among: voters, &$1) }
    }

    /// Puts the member back into quarantine if its database is marked as holding wrong data. This runs at start-up and
    /// after the database has been replaced.
    mutating func restoreQuarantine(_ context: MemberContext) {
        do throws(BackendError) {
            guard let mark = try context.applier.backend.get(MartletKey.quarantine, in: .martlet) else { return }
            handle(context) { $0.restoreQuarantine(Quarantine(mark: mark), &$1) }
            assert(context.quarantine != nil, "the member serves clients although its store has a mark")
        } catch {
            _ = context.clientError(.backend(error))
        }
    }

    // MARK: Damage

    /// Records damage that any thread has found in the backend file. Also decides whether the member stops or resumes
    /// serving clients because of it.
    /// - Parameter known: A description of damage that the file itself does not report.
    mutating func checkForDamage(_ context: MemberContext, known: String? = nil) {
        let found: String? = context.applier.backend.committedVersion.damage ?? known
        guard found != nil || state.damage != nil || context.quarantine?.evidence == .damage else { return }
        handle(context) { state, step in
            if let found { state.fileIsDamaged(found, &step) }
            state.considerDamage(among: context.reachableVoters, &step)
        }
    }

    mutating func entrySkipped(_ index: LogIndex, _ context: MemberContext) {
        checkForDamage(context)
        handle(context) { $0.entrySkipped(index, &$1) }
    }

    /// Records that a defragmentation has replaced the backend file with a verified copy.
    mutating func fileReplaced(_ context: MemberContext) { handle(context) { $0.fileReplaced(&$1) } }

    // MARK: Replacement of the store

    /// Takes the next step in replacing a quarantined member's data with a healthy member's.
    /// - Parameter isFileStuck: Whether the running backend commit will never end, and so neither will a snapshot that
    ///   waits for it.
    mutating func resynchronise(_ snapshots: SnapshotCoordinator, isFileStuck: Bool, _ context: MemberContext) {
        let trimmed = context.configuration.has(.trimBehindFetchedDatabase) ? 0 : context.node.firstIndex.rawValue - 1
        let files = FileUse(
            isReceivingSnapshot: snapshots.isReceiving, isTakingSnapshot: snapshots.isTaking && !isFileStuck,
            isCommitting: context.applier.backend.isCommitting && !isFileStuck
                || context.node.applied > context.node.stableIndex,
            snapshotIndex: max(snapshots.index, LogIndex(trimmed)))
        handle(context) { $0.resynchronise(files, &$1) }
    }

    /// Stops fetching a healthy member's database to replace this member's, because none is needed any more.
    mutating func abandonResync(_ context: MemberContext) { handle(context) { $0.abandonResync(&$1) } }

    /// Handles the result of the backend thread's attempt to install the fetched database.
    /// - Returns: The database's state, if the database is now in use.
    mutating func databaseReplaced(_ result: ReplacedDatabase, _ context: MemberContext) -> InstalledSnapshot? {
        switch result {
        case .early(let index): handle(context) { $0.databaseIsEarly(index, &$1) }
        case .refused(let reason): handle(context) { $0.databaseRefused(reason, &$1) }
        case .replaced(let installed):
            handle(context) { $0.databaseReplaced($1) }
            return installed
        }
        return nil
    }

    /// Records that the member has installed another member's data and brought them up to date.
    mutating func resynchronised(_ context: MemberContext) { handle(context) { $0.resynchronised(&$1) } }

    /// Records that the store was replaced with another member's, as of the entry at `origin`.
    mutating func storeReplaced(origin: LogIndex, _ context: MemberContext) {
        assert(origin <= context.applier.backend.consistentIndex, "the store is older than the entry at \(origin)")
        handle(context) { $0.storeReplaced(origin: origin, &$1) }
    }

    /// Restarts the unfinished hash computations, because the store that they were reading has been replaced.
    mutating func restartHashes(_ context: MemberContext) {
        if hashes.storeReplaced() { hashed(nil, context) }
    }

    // MARK: Hashes

    private mutating func hashed(_ hash: KeyValueHash?, _ context: MemberContext) {
        handle(context) { $0.hashed(hash, &$1) }
    }

    mutating func acceptHash(
        _ request: [UInt8], for address: RequestToken, of caller: Caller?, until deadline: Instant,
        _ context: MemberContext
    ) throws(EtcdError) {
        assert(deadline > context.now, "a request that has expired waits for a hash")
        guard !hashes.isFull else { throw context.refusal(.maintenance) }
        let id = context.pending.insert(
            PendingRequest(address, .hash, until: deadline, body: .hashKV(request), caller: caller))
        hashes.accept(request, for: id, isFromPeer: caller == nil, at: context.now)
    }

    /// Does a limited amount of work on the requested store hashes, and delivers those that are finished.
    mutating func computeHashes(_ context: MemberContext) {
        for completion in hashes.compute(context.applier.store, at: context.now) {
            switch completion.hash {
            case .success(let hash):
                context.metrics.hashKV.observe(completion.duration.inSeconds)
                guard case .client(let id) = completion.requester else {
                    hashed(hash, context)
                    continue
                }
                guard let request = context.resume(id) else { continue }
                context.responses.answer(request.address) { out throws(EtcdError) in
                    context.applier.store.append(hash, header: context.header, to: &out)
                }
            case .failure(let error):
                let refusal = context.clientError(error)
                guard case .client(let id) = completion.requester else {
                    hashed(nil, context)
                    continue
                }
                context.refuse(id, refusal)
            }
        }
    }
}

// MARK: - Quarantine

extension Quarantine {
    package func store(in backend: BufferedBackend) {
        assert(Quarantine(mark: mark).evidence == evidence, "after a restart the quarantine would end at another time")
        assert(Quarantine(mark: mark).reason == reason, "after a restart the quarantine would have another reason")
        backend.put(MartletKey.quarantine, mark, in: .martlet)
    }
}
