package import Base
package import MartletApply
internal import MartletAuth
package import MartletBackend
internal import MartletEtcdProto
package import MartletIntegrity
internal import MartletMVCC
package import MartletMembership
internal import MartletWatch
package import Platform
internal import RaftCore

/// One member of a cluster, as a pure state machine: the caller passes events and the time to `iterate`, and carries
/// out the output. The member reads no clock, file or random number. `MemberLoop` drives it on a thread, and the
/// simulation drives it on virtual time.
///
/// The member coordinates its components. Each component is a struct that owns its state and is passed the shared
/// `MemberContext`.
///
/// Invariants, checked after each iteration:
/// 1. Raft's applied index is at most its commit index.
/// 2. The index in the backend file is at most the backend's index in memory.
/// 3. Raft's applied index is at most the store's. Every entry in the store is committed, and is in the backend.
package final class Member {
    let context: MemberContext
    var entries = CommittedEntries()
    var rounds = ReadRounds()
    var ranges: RangeReads
    var leases: Leases
    var watches = EventFeed()
    var quietSinks = QuietSinks()
    /// The event loops that wait for the cluster's revision, each with the read index round that confirms it.
    var sinksAwaitingRevision: [(sink: SinkID, round: UInt64)] = []
    /// The auth revision and setting that were last reported to the watches. If it is nil, they are reported again even
    /// if unchanged.
    var accessOfWatches: (revision: UInt64, isEnabled: Bool)?
    /// Whether a request was dispatched too late to be proposed in this iteration of the loop. The next iteration is
    /// then due at once.
    var hasLateRequests: Bool = false
    private var hasRecordedAuthentication: Bool = false
    var admission: AdmissionQueues
    var reconfiguration = Reconfiguration()
    var transfers = LeadershipTransfers()
    var versions: VersionAgreement
    var snapshots: SnapshotCoordinator
    var integrity: IntegrityChecks
    private var scrub: ScrubSchedule
    private(set) var pace: Pace = Pace()
    var compaction: Compaction
    var commits: BackendCommits
    var defragmentation = Defragmentation()
    var contact = PeerContact()
    var space = SpaceAlarm()
    var reserve: QuotaReserve?
    /// The keys of the ignored definitions of tenants that have been logged.
    var ignoredDefinitions: Set<[UInt8]> = []
    var messages: PeerMessages
    var identity: IdentityAgreement
    let loneBootstrap: LoneBootstrap
    var log: LogHealth
    var health: OwnHealth
    private var firstElection = FirstElection()
    private var ticks: TickSchedule
    var applyDurations = ApplyDurations()

    package init(_ restored: RestoredMember, configuration: MemberConfiguration, now: Instant, unixMilliseconds: Int64)
    {
        context = MemberContext(restored, configuration, now: now, unixMilliseconds: unixMilliseconds)
        ranges = RangeReads(configuration, now: now)
        admission = AdmissionQueues(configuration)
        leases = Leases(configuration)
        versions = VersionAgreement(assumed: restored.assumedVersion, now: now)
        snapshots = SnapshotCoordinator(configuration, index: restored.snapshotIndex)
        integrity = IntegrityChecks(configuration, now: now)
        scrub = ScrubSchedule(configuration, now: now)
        compaction = Compaction(configuration, now: now)
        commits = BackendCommits(configuration, now: now)
        messages = PeerMessages(configuration)
        identity = IdentityAgreement(restored)
        loneBootstrap = LoneBootstrap(restored)
        log = LogHealth(file: restored.logFile, now: now)
        health = OwnHealth(configuration)
        ticks = TickSchedule(
            interval: configuration.heartbeatInterval, electionTicks: configuration.electionTicks, now: now)
        adoptTenants(isNewStore: true)
        addInitialPeers()
        integrity.restoreQuarantine(context)
        if restored.wasDamaged {
            integrity.checkForDamage(context, known: "an earlier run has found damage in \(configuration.backendPath)")
        }
    }

    // MARK: - Iteration

    /// Runs one iteration: processes everything that has happened, and returns everything that the caller has to do.
    /// - Parameter events: The events since the last iteration. The array is empty on return.
    package func iterate(_ events: inout [MemberEvent], now: Instant) -> MemberOutput {
        context.time.advance(to: now)
        var output = MemberOutput(wakeAt: now)
        let appliedBefore = context.node.applied
        if context.failure == nil {
            let hasCaughtUp = catchUpRaftClock()
            // Handle client requests, messages from peers, and work that other threads have completed.
            ranges.beginIteration()
            hasLateRequests = false
            limitBacklog()
            releaseHeld(in: state)
            acceptAwaitingTokens()
            for event in events { handle(event, &output) }
            let hasTicked = advanceRaftClock() || hasCaughtUp
            campaignEarly()
            versions.update(context)
            // Hand the queued proposals to raft.
            releaseChanges()
            messages.proposalsAwaitingLeader.submit(context)
            context.proposeQueued()
            reconfiguration.submitWaiting(context)
            leases.proposeDue(waitingReads: rounds.count, context)
            rounds.begin(context)
            // Run raft: send messages, hand out WAL work and apply committed entries.
            runRaft(&output)
            identity.update(hasTicked: hasTicked, storing: &output.identityRecords, context)
            leases.followLeadership(context)
            if let work = rounds.takeWrite(context) { output.log.append(work) }
            context.startup.applied(
                context.appliedIndex, context.applier.cluster, mayCommit: !space.isDiskFull(at: context.now))
            // Answer the waiting reads, expire deadlines and publish watch events.
            answerConfirmedReads()
            transfers.finish(context)
            if hasTicked { runTick(&output) }
            pace.note(context.applier.store.counters)
            publishEvents()
            // Run a limited amount of background work, such as compaction and long reads.
            runBackgroundWork(&output)
            integrity.compareChecksums(context)
            refuseClientsInQuarantine()
            finishOutput(&output)
        }
        events.removeAll(keepingCapacity: true)
        if context.failure != nil { refuseEverything() }
        context.responses.drain(into: &output.responses)
        swap(&output.lines, &context.lines)
        output.failure = context.failure
        output.hasApplied = context.node.applied > appliedBefore
        output.becameReady = versions.takeBecameReady()
        output.hasLeft = transfers.mayStop
        output.isRemoved = reconfiguration.isRemoved
        output.wakeAt = nextIteration
        checkInvariants()
        return output
    }

    private func handle(_ event: MemberEvent, _ output: inout MemberOutput) {
        switch event {
        case .requests(let requests, let sink): admit(requests, from: sink)
        case .peer(let report): handle(report)
        case .logged(let completion): logged(completion)
        case .committed(let completion):
            commits.committed(completion, context)
            compaction.committed(context)
        case .commitAbandoned(let reason):
            commits.abandon(context)
            integrity.checkForDamage(context, known: reason)
        case .scrubbed(let isComplete):
            scrub.stepEnded(isComplete: isComplete, context)
            // Compare the data with the peers' after each full check of the backend file. Members also compare
            // checksums of what they apply, but with few writes those take long to show a difference.
            if isComplete { contact.requestComparison(context) }
        case .copied(let copy): snapshots.databaseCopied(copy, context)
        case .copiedForClient(let order, let copy): commits.copied(copy, for: order, context)
        case .defragmented(let progress):
            defragmentation.stepEnded(progress, context)
            if case .finished = progress { integrity.fileReplaced(context) }
        case .installed(let installed): adopt(installed)
        case .replaced(let result):
            if let installed = integrity.databaseReplaced(result, context) { adopt(fetched: installed) }
        case .rowsFetched:
            ranges.rowsFetched()
            reserve?.rowsFetched()
        case .identityStored(let record, let error): identity.stored(record, error: error, context)
        case .statistics(let reply): output.statistics.append((reply, statistics()))
        case .leave: transfers.prepareStop(context)
        case .failed(let error):
            guard error.kind == .noSpace else { return context.fail(error) }
            space.writeRefused(error, context)
            if space.takeTurnOfLog(at: context.now) { output.log.append(context.node.emptyAppend()) }
        }
    }

    /// Advances raft's clock by the ticks for which a follower had set no timer, and returns whether there were any.
    private func catchUpRaftClock() -> Bool {
        let count: Int = ticks.takeUntimed(at: context.now)
        guard count > 0 else { return false }
        if context.now < ticks.timer { checkHealth(late: .zero) }
        if log.allowsTick(context) { for _ in 0..<count { context.node.tick() } }
        return true
    }

    /// Advances raft's clock if the timer's tick is due, and returns whether it was.
    private func advanceRaftClock() -> Bool {
        guard let late = ticks.takeTimed(at: context.now) else { return false }
        checkHealth(late: late)
        let missed = Int(late.inNanoseconds / context.configuration.heartbeatInterval.inNanoseconds)
        if log.allowsTick(context) { context.node.tick(afterMissing: missed) }
        return true
    }

    /// Starts the first campaign without waiting for an election timeout. After a start there is no leader whose lease
    /// has to expire first.
    private func campaignEarly() {
        guard !firstElection.isOver, context.configuration.advancesInitialElectionTicks else { return }
        if context.hasLeader { return firstElection.isOver = true }
        guard context.node.applied == context.node.committed else { return }
        let voters = context.node.configuration.voters.ids
        // Without pre-vote, a campaign would depose a leader that this member has not heard from yet.
        let mayAskOthers = context.configuration.preVote && context.quarantine == nil && identity.mayCampaign
        guard voters == [context.localID] || mayAskOthers else { return }
        let isDue = firstElection.isDue(
            context.localID, among: voters, at: context.now, tick: context.configuration.heartbeatInterval
        ) { context.peers.activity(of: $0) != nil }
        if isDue { context.node.campaign() }
    }

    /// Does the work that is due once a tick, such as expiring deadlines and proposing automatic compactions.
    private func runTick(_ output: inout MemberOutput) {
        if output.log.isEmpty, log.isQuiet(at: context.now), let work = context.node.syncCommitIndex() {
            output.log.append(work)
        }
        context.limitProposalsOfFormerTerms()
        expireOwnProposals()
        expireRequests()
        admission.expireWrites(context.configuration, at: context.now)
        context.tenants.tick(at: context.now)
        reconfiguration.retry(context)
        // This member now leads, so it answers these lease requests itself. One read index confirms its leadership for
        // all of them.
        for waiter in leases.retry(context) { rounds.enqueue(waiter.pending(.ownLeadership), context) }
        integrity.checkForDamage(context)
        if commits.isAbandoned { compaction.abandon(context.damagedPageError, context) }
        if scrub.tick(context) { output.scrubs = true }
        commits.backfill.tick(isPublished: versions.isPublished, isDiskFull: space.isDiskFull(at: context.now), context)
        ranges.reportStall(context)
        ranges.releaseReplacedStore(
            isUrgent: space.isDiskFull(at: context.now) || snapshots.isInstalling, context)
        context.applier.auth.expireTokens(at: context.now, timeToLive: context.configuration.tokenTimeToLive)
        checkLeaderOfWatches()
        releasePublications()
        compaction.proposeDue(context)
        reserve?.tick(context)
        if context.hasReserveByDefault, context.tenants.isEmpty { updateReserve() }
        if contact.takeDueComparison(context) { integrity.compareWithPeers(context) }
        // A member with bad data may fetch a peer's database. That database is a little older than this member's state,
        // so the log must keep the entries in between.
        let awaitsDatabase =
            context.quarantine != nil && context.configuration.resyncsCorruptMember
            && !context.configuration.has(.trimBehindFetchedDatabase)
        snapshots.observeReceivers(context)
        if mayShortenLog, !awaitsDatabase { snapshots.trimLog(context, bytes: &entries.bytesSinceTrim) }
    }

    private func runBackgroundWork(_ output: inout MemberOutput) {
        // Compaction waits until all watch events are published, because they are read from the history that it
        // removes.
        if !hasUnpublishedEvents {
            compaction.removeHistory(
                behind: &ranges, at: pace, isAwaited: defragmentation.isRequested, isUrgent: space.isScarce(context),
                context)
        }
        leases.continuePromotion(context)
        let scan: ScanPrefetch? = reserve?.scan(context)
        integrity.computeHashes(context)
        refuseClientsInQuarantine()
        leases.continueLists(context)
        ranges.readSlice(context)
        output.fetch = ranges.takeFetch(with: scan, context)
        if output.fetch?.scan != nil { reserve?.rows = .requested }
        if context.quarantine != nil {
            integrity.transferLeadership(context)
            integrity.resynchronise(snapshots, isFileStuck: commits.isAbandoned, context)
        }
        integrity.update(context)
        space.clear(context)
        versions.updateStorageVersion(snapshotIndex: snapshots.index, context)
        takeSnapshot()
        commitBackend(&output)
        output.copies = commits.takeCopies(isDiskFull: space.isDiskFull(at: context.now), context)
        if let work = snapshots.save(context) { output.log.append(work) }
        output.install = snapshots.takeInstallation(context)
        output.replace = integrity.replacement.take()
        precondition(
            output.commit == nil || output.replace == nil, "the commit would go to a file that is about to be replaced")
        precondition(output.install == nil || output.replace == nil, "two databases replace the member's")
        swap(&output.unwantedFiles, &integrity.unwantedFiles)
        swap(&output.markers, &integrity.markers)
        if context.applier.auth.hasBeenEnabled, !hasRecordedAuthentication {
            hasRecordedAuthentication = true
            output.markers.append(context.configuration.authenticationMarkerPath)
        }
    }

    private func finishOutput(_ output: inout MemberOutput) {
        for work in output.log {
            log.handedOut(work, at: context.now)
            entries.timeline.appended(work.sequence, through: context.node.lastIndex, at: context.now)
        }
        assert(
            zip(output.log, output.log.dropFirst()).allSatisfy { $0.sequence < $1.sequence },
            "work would be acknowledged before it is durable")
        swap(&output.peers, &context.outgoing)
        assert(
            !output.peers.messages.contains { $0.type == .snapshot }, "a snapshot would arrive without its database")
        messages.reduce(&output.peers.messages, at: context.now)
        // A follower normally sets no timer for some ticks. A follower with slow syncs or CPU waits sets one for every
        // tick, so that it can measure its delays. The leader compares them with its own.
        let delay: Duration = context.health.own.delay
        let isPunctual: Bool = delay + delay < context.configuration.heartbeatInterval
        ticks.plan(heartbeat: isPunctual ? messages.lastHeartbeat : nil, at: context.now)
    }

    /// The time at which the next iteration is due even if no event arrives.
    private var nextIteration: Instant {
        let hasWork =
            hasWorkForWatches || !entries.isEmpty && !isBackendAtBound && !isMembershipChangeHeld
            || hasReleasableRequests || hasLateRequests || leases.hasWork
            || leases.hasUnfinishedLists || hasDecidedTokens
            || admission.awaitingBudget.hasReadyParty && isWriteBudgetOpen || reserve?.hasWork(context) == true
        if hasWork { return context.now }
        // An `Array` would cost each iteration an allocation.
        let times: InlineArray<_, Instant?> = [
            commits.nextCommit(after: context.now), messages.due, compaction.due(context), ranges.due,
            rounds.nextDeadline, integrity.hashes.due, admission.awaitingBudget.due,
        ]
        var next = ticks.timer
        for index in times.indices {
            if let due = times[index], due < next { next = due }
        }
        return next
    }

    private func checkInvariants() {
        let backend = context.applier.backend
        precondition(context.node.applied <= context.node.committed, "applied beyond committed")
        precondition(backend.committedIndex <= backend.consistentIndex, "the backend file is ahead of the backend")
        precondition(context.node.applied <= context.appliedIndex, "raft has applied more than the store")
        precondition(context.appliedIndex <= context.node.committed, "the store holds an entry that is not committed")
        // After an error the iteration has ended early, so the remaining invariants need not hold.
        guard context.failure == nil else { return }
        precondition(context.appliedIndex <= backend.consistentIndex, "the backend lacks an applied entry")
        assert(!entries.isEmpty || context.node.applied == context.appliedIndex, "raft waits for an applied entry")
        assert(context.leader.id == context.node.leader, "the parts follow another leader than raft")
        assert(context.outgoing.isEmpty, "work for the peers is left for the next iteration")
        assert(ticks.timer > context.now, "raft's clock is behind")
    }

    // MARK: - Backend

    /// Whether log entries may be dropped from memory now, with or without a snapshot. Dropping them must not delay
    /// start-up, or lose entries that are still needed.
    private var mayShortenLog: Bool {
        versions.isPublished && !snapshots.isTaking && !snapshots.isReceiving && !integrity.state.resync.holdsLog
            && entries.isEmpty
    }

    private func takeSnapshot() {
        guard mayShortenLog else { return }
        snapshots.take(
            context, bytes: &entries.bytesSinceSnapshot,
            isRequired: versions.needsSnapshot(after: snapshots.index))
    }

    private func commitBackend(_ output: inout MemberOutput) {
        // After a failure nothing is committed, because the entry that failed may be only partly applied.
        guard context.failure == nil else { return }
        commits.planFreeSpace(isDiskFull: space.isDiskFull(at: context.now), context)
        let isDue = commits.isDue(
            entryBytes: entries.bytesSinceFreeze, isUrgent: defragmentation.awaitsCommit || space.isScarce(context),
            context)
        // On every return, pass on a backend batch that was waiting for the WAL. Its entries become durable before any
        // later snapshot from a leader, so the batch goes to the file that such a snapshot will replace.
        defer { commits.release(into: &output, context) }
        // A commit to a file that is about to be replaced would be lost.
        guard !snapshots.isInstalling, !integrity.state.resync.isReplacingDatabase else { return }
        let backend = context.applier.backend
        let isAwaited = snapshots.awaitsCommit || compaction.awaitsCommit(context) || commits.awaitsCommit
        let hasBegun = (isDue || backend.needsCommit || isAwaited) && commits.begin(context)
        if hasBegun {
            entries.bytesSinceFreeze = 0
            if let work = context.node.releaseHeldState() { output.log.append(work) }
        }
        output.defragments = defragmentation.takeStep(context)
        if snapshots.copiesDatabase(isCommitting: hasBegun, context) { commits.copiesDatabase = true }
    }

    /// Returns, for a clean shutdown, the data that the WAL and the backend file do not hold yet.
    ///
    /// The caller must make the whole WAL durable before it writes the commit. After ``backendCommitted(_:)`` a further
    /// call may return another commit. `iterate` must not be called again.
    package func lastWork() -> (log: WALWork?, commit: CommitBatch?) {
        finishWrite()
        return (context.node.releaseHeldState(), commits.takeHeld() ?? context.applier.backend.freeze())
    }

    /// Records that the backend thread has committed a batch during shutdown, after the last call of `iterate`.
    package func backendCommitted(_ completion: BackendCompletion) {
        commits.committed(completion, context)
        compaction.committed(context)
    }

    /// Gives up a client's copy of the backend file, because the backend thread has stopped and cannot make it.
    /// - Returns: The client that the caller must refuse, or nil if its request has ended.
    package func abandonCopy(_ order: BackendCopyOrder) -> RequestToken? { commits.abandonCopy(order, context) }

    /// Records how long a call of `iterate` that applied entries took, and warns if it was slow.
    package func applied(in duration: Duration) {
        commits.schedule.applied(in: duration)
        let applier = context.applier
        applyDurations.observe(applier.finished, in: duration)
        applier.finished.removeAll(keepingCapacity: true)
        let limit = context.configuration.warningApplyDuration
        guard duration > limit else { return }
        context.metrics.slowApplies += 1
        context.log(
            .warn, "apply request took too long",
            [
                "took": "\(duration.inSeconds)s", "expected-duration": "\(limit.inSeconds)s",
                "applied-index": "\(context.node.applied)",
            ])
    }

    // MARK: - End

    private func expireOwnProposals() {
        for proposal in context.proposals.awaitingApply.removeExpiredOwn(at: context.now) {
            if proposal == .alarm { space.proposalEnded() } else { versions.expired(proposal) }
        }
    }

    /// If the member has just been quarantined for bad data, refuses the waiting clients whose responses depend on
    /// those data.
    func refuseClientsInQuarantine() {
        guard integrity.hasEnteredQuarantine else { return }
        integrity.hasEnteredQuarantine = false
        assert(context.quarantine != nil, "a member that serves clients refuses them")
        refuseRequests(.quarantined) { !$0.rules.outlastsQuarantine }
        ranges.releaseHistory()
        compaction.abandon(.quarantined, context)
        for sink in watches.endAll() { context.responses.report(.ended(.quarantined), to: sink) }
    }

    /// Refuses every waiting request, because the member cannot continue.
    private func refuseEverything() {
        refuseRequests(.stopped) { _ in true }
        ranges.releaseHistory()
    }
}

// `MemberLoop`, the tests and the simulation inspect the member through these accessors.
extension Member {
    package var localID: MemberID { context.localID }
    package var clusterID: ClusterID { context.clusterID }
    package var clusterIdentity: ClusterIdentity? { identity.identity }
    package var applier: Applier { context.applier }
    package var isLeader: Bool { context.node.isLeader }
    package var hasLeader: Bool { context.hasLeader }
    package var term: Term { context.node.term }
    package var committedIndex: LogIndex { context.node.committed }
    /// The index of the oldest log entry in memory.
    package var firstIndex: LogIndex { context.node.firstIndex }
    package var revision: Int64 { context.applier.store.currentRevision }
    package var localMember: ClusterMember? { context.applier.cluster.local }
    package var memberCount: Int { context.applier.cluster.members.count }
    package var quarantine: Quarantine? { context.quarantine }
    /// The number of proposals that wait for a leader.
    package var queuedProposals: Int { context.proposals.queuedCount }
    /// Whether a compaction is removing history.
    package var isCompacting: Bool { context.applier.store.isCompacting }
    /// The peers whose state differs from this member's, ordered by ID.
    package var divergences: [Divergence] { integrity.state.divergences }
    /// The members whose data a majority contradicts, ordered by ID.
    package var divergenceSuspects: [MemberID] { integrity.state.suspects }
    package func noteDivergence(_ found: Divergence) { integrity.noteDivergence(found, context) }
    package func settleDivergence(with member: MemberID) { integrity.settleDivergence(with: member, context) }
}
