internal import Base
internal import MartletAdmission
internal import MartletApply
internal import MartletAuth
internal import MartletEtcdProto
internal import MartletLeasing
internal import MartletMVCC
internal import Platform
internal import RaftCore

/// Handles the expiry and renewal of leases. The leader tracks each lease's time to live, renews leases and revokes
/// expired ones. The other members forward their clients' lease requests to the leader.
struct Leases {
    private var lessor: Lessor
    private var renewalsOfExpired = RenewalsOfExpiredLeases()
    var forwarded: ForwardedLeaseRequests = ForwardedLeaseRequests()
    var lists: LeaseLists = LeaseLists()
    var keyLists: LeaseKeyLists = LeaseKeyLists()

    init(_ configuration: MemberConfiguration) {
        var settings = LessorSettings(
            grace: configuration.electionTimeout, minimumTTL: configuration.minimumLeaseTTL,
            checkpointInterval: configuration.checkpointsLeases ? configuration.leaseCheckpointInterval : nil)
        settings.revocationsAtOnce = configuration.revocationsAtOnce ?? settings.revocationsAtOnce
        lessor = Lessor(settings)
    }

    // MARK: Leadership

    mutating func leadershipChanged(_ context: MemberContext) {
        // Forward all pending requests again, because a former leader that hangs neither answers nor fails. They get
        // new numbers, so its late responses are ignored.
        for waiter in resume(forwarded.removeAll(), context) { forward(waiter, context) }
        followLeadership(context)
    }

    /// Starts or stops the expiry of leases to match leadership. As in etcd, expiry starts only when the leader has
    /// applied an entry of its own term: no renewal is answered before that, and former leaders' entries may hold
    /// renewals.
    mutating func followLeadership(_ context: MemberContext) {
        let keepsTime = context.node.isLeader && context.hasAppliedOwnTerm
        guard keepsTime != lessor.isPrimary else { return }
        if keepsTime {
            promote(context)
        } else {
            if context.configuration.has(.revokeAsFormerLeader) { return }
            lessor.demote()
            for waiter in resume(renewalsOfExpired.removeAll(), context) { forward(waiter, context) }
        }
        assert(lessor.isConsistent, "a lease would expire at a wrong time")
    }

    /// Reloads the leases from the new store, if this member tracks their expiry.
    mutating func storeReplaced(_ context: MemberContext) {
        if lessor.isPrimary { promote(context) }
        assert(lessor.isConsistent, "a lease of the new store would expire at a wrong time")
    }

    private mutating func promote(_ context: MemberContext) {
        let grace = context.configuration.has(.forgetRenewals) ? .seconds(-1.5) : context.leaderLease.grace(context)
        lessor.beginPromotion(context.applier.store.leasesByID, at: context.now, grace: grace)
        continuePromotion(context)
    }

    /// Whether the member should run again at once, because a new leader is still loading the leases or more expired
    /// ones can be revoked.
    var hasWork: Bool { lessor.isPromoting || lessor.mayRevokeMore }

    mutating func continuePromotion(_ context: MemberContext) {
        lessor.continuePromotion(limit: context.configuration.applySlice, at: context.now)
    }

    // MARK: Applied entries

    mutating func applied(_ change: LeaseChange, _ context: MemberContext) {
        switch change {
        case .none: break
        case .granted(let lease):
            assert(context.applier.store.lease(lease.id) != nil, "lease \(lease.id) is not in the store")
            context.metrics.leases.granted += 1
            context.metrics.leases.grantedTTL.observe(Double(lease.timeToLive))
            lessor.granted(lease, at: context.now)
        case .revoked(let id):
            assert(context.applier.store.lease(id) == nil, "lease \(id) is still in the store")
            context.metrics.leases.revoked += 1
            lessor.revoked(id)
            for waiter in resume(renewalsOfExpired.remove(id), context) { answer(waiter, .notFound, context) }
        case .checkpointed(let checkpoints):
            for checkpoint in checkpoints { lessor.checkpointed(checkpoint, at: context.now) }
        }
    }

    /// Proposes revocations of expired leases, and lease checkpoints for long-lived ones.
    ///
    /// These proposals are never queued. If this member became a follower, it would forward them to a new leader, which
    /// may have renewed the lease. A dropped proposal becomes due again later.
    /// - Parameter waitingReads: The number of requests that wait for a read index. Above half of
    ///   `ClientLimits.renewalsPerLoop`, further renewals may be waiting unread on their streams.
    mutating func proposeDue(waitingReads: Int, _ context: MemberContext) {
        if waitingReads > ClientLimits.renewalsPerLoop / 2 { lessor.renewalsAreDelayed(at: context.now) }
        let due = lessor.takeDue(at: context.now, revocationsPerPass: Self.revocationsPerPass(context))
        if due.isEmpty { return }
        assert(
            !context.node.isLeader || due.ended.allSatisfy { context.applier.store.lease($0) != nil },
            "the lessor has a lease that the store lacks")
        assert(due.checkpoints.allSatisfy { !$0.isEmpty }, "an entry without a checkpoint")
        context.metrics.leases.expired += UInt64(due.ended.count)
        let numbers = context.proposeAsLeader(
            due.ended.map { (.leaseRevoke, InternalRequestEncoder.leaseRevoke($0)) }
                + due.checkpoints.map { (.leaseCheckpoint, InternalRequestEncoder.leaseCheckpoint($0)) })
        if numbers != nil { for checkpoint in due.checkpoints.joined() { lessor.proposed(checkpoint) } }
    }

    /// The highest rate of revocations while a member runs etcd, which applied about 300 a second on a fast disk.
    private static let mostRevocationsPerSecondWithEtcd: Double = 200
    /// The time that etcd is given for one revocation, in syncs: its own two, and as much again for other entries.
    private static let syncsPerRevocationInEtcd: Double = 4

    /// Returns how many expired leases may be revoked per expiry check without overloading the cluster's etcd members,
    /// or nil if it has none.
    ///
    /// etcd commits its backend, with two syncs, for each entry that deletes anything, and refuses clients while many
    /// entries wait. It does not report its progress, so the estimate uses this member's own sync times.
    private static func revocationsPerPass(_ context: MemberContext) -> Int? {
        guard context.node.isLeader, context.peers.hasEtcd else { return nil }
        let syncs = context.metrics.walFsync
        let meanSyncSeconds = syncs.sum / Double(max(1, syncs.count))
        let secondsEach = max(1 / mostRevocationsPerSecondWithEtcd, syncsPerRevocationInEtcd * meanSyncSeconds)
        return max(1, Int(LessorLimits.passInterval.inSeconds / secondsEach))
    }

    // MARK: Requests

    /// Returns the `LeaseGrantRequest` with a lease ID. A request without one gets a positive, cluster-wide unique ID.
    static func namingLease(_ request: [UInt8], _ context: MemberContext) throws(EtcdError) -> [UInt8] {
        let (wanted, timeToLive) = try context.decode { () throws(WireError) -> (LeaseID, Int64) in
            let message = try WireMessage(request)
            return (LeaseID(try message.signed(2)), try message.signed(1))
        }
        var id = wanted
        while id == .none { id = LeaseID(Int64(context.ids.next() & UInt64(Int64.max))) }
        return InternalRequestEncoder.leaseGrant(id, timeToLive: timeToLive)
    }

    @inline(__always) var hasUnfinishedLists: Bool { !lists.isEmpty || !keyLists.isEmpty }

    /// Runs the next step of building a list of leases, and of building a list of a lease's keys.
    mutating func continueLists(_ context: MemberContext) {
        lists.step(lessor, context)
        if !keyLists.isEmpty { keyLists.step(context) }
    }

    mutating func keep(where isWaiting: (PendingID) -> Bool) {
        renewalsOfExpired.keep(where: isWaiting)
        lists.keep(where: isWaiting)
    }

    /// Ends the wait of these lease requests, and returns those that continue.
    private func resume(_ ids: [PendingID], _ context: MemberContext) -> [LeaseWaiter] {
        ids.compactMap { context.resume($0).map(LeaseWaiter.init) }
    }

    /// Forwards a client's request to the leader, or to the next one if there is none.
    mutating func accept(_ waiter: LeaseWaiter, _ context: MemberContext) throws(EtcdError) {
        guard !waiter.request.isForwarded else { throw .notPrimaryLessor }
        forward(waiter, context)
    }

    /// Handles a lease renewal or TTL request on the leader. It is answered at once if the lease is known and a quorum
    /// has recently confirmed this leader. Otherwise the answer waits, but a renewal still extends the lease now. That
    /// is safe because a deposed leader revokes nothing.
    /// - Returns: False if the request has to wait for a read index.
    mutating func arrived(_ waiter: LeaseWaiter, _ context: MemberContext) -> Bool {
        if context.configuration.has(.extendAfterReadIndex) { return false }
        let id = waiter.request.lease
        let isRenewal = waiter.request.kind == .keepAlive
        // An entry that is committed and not yet applied may grant the lease, or attach keys to it.
        guard context.leaderLease.isValid(context), lessor.timeToLive(of: id, at: context.now) != nil,
            isRenewal || context.appliedIndex == context.node.committed
        else {
            if isRenewal { lessor.extend(id, at: context.now) }
            return false
        }
        answer(waiter, context)
        return true
    }

    /// Answers a lease request once this member's leadership is confirmed, or forwards it if the member no longer
    /// leads.
    mutating func answer(_ waiter: LeaseWaiter, _ context: MemberContext) {
        guard context.node.isLeader, lessor.isPrimary else { return forward(waiter, context) }
        switch waiter.request.kind {
        case .keepAlive: renew(waiter, context)
        case .timeToLive: answerTimeToLive(waiter, context)
        }
    }

    private mutating func renew(_ waiter: LeaseWaiter, _ context: MemberContext) {
        let id = waiter.request.lease
        switch lessor.renew(id, at: context.now) {
        case .notPrimary: forward(waiter, context)
        case .notFound: answer(waiter, .notFound, context)
        case .ended: renewalsOfExpired.append(context.pending.insert(waiter.pending(.leaseRevocation)), of: id)
        case .checkpointed:
            lessor.extend(id, at: context.now)
            let message = InternalRequestEncoder.leaseCheckpoint([LeaseCheckpoint(id: id, remaining: 0)])
            // Raft takes no proposal during a leadership transfer. The renewal then goes to whichever member leads
            // next.
            guard let number = context.proposeAsLeader([(.leaseCheckpoint, message)])?.first else {
                return forward(waiter, context)
            }
            context.awaitApply(waiter.pending(.leaseCheckpoint(proposal: number, since: context.now)))
        case .renewed(let seconds):
            context.metrics.leases.renewed += 1
            answer(waiter, .alive(seconds), context)
        }
    }

    private mutating func answerTimeToLive(_ waiter: LeaseWaiter, _ context: MemberContext) {
        let id = waiter.request.lease
        guard let (granted, left) = lessor.timeToLive(of: id, at: context.now) else {
            return answer(waiter, .notFound, context)
        }
        // An expired lease that is not revoked yet has 0 seconds left; −1 means that there is no such lease.
        let seconds: Int64 = max(0, left.components.seconds)
        guard waiter.request.wantsKeys else {
            return answer(waiter, .timeToLive(seconds: seconds, granted: granted, keys: []), context)
        }
        let keys: AttachedKeys.Keys = context.applier.store.attachedKeys(ofLease: id)
        keyLists.answer(waiter, seconds: seconds, granted: granted, keys: keys, count: keys.estimatedCount, context)
    }

    private func answer(_ waiter: LeaseWaiter, _ answer: LeaseResponse, _ context: MemberContext) {
        var header = waiter.request.isForwarded ? nil : context.currentHeader
        // Report the revision at which the renewal was forwarded. The lease's revocation may have overtaken the
        // leader's response, and must not seem to precede the renewal.
        if case .alive = answer, let revision = waiter.forwardedAt { header?.revision = revision }
        context.responses.answer(waiter.address) { out throws(EtcdError) in
            try answer.append(to: &out, for: waiter.request, header: header)
        }
    }

    // MARK: Forwarding

    /// Forwards a request that this member cannot answer to the leader.
    mutating func forward(_ waiter: LeaseWaiter, _ context: MemberContext) {
        if waiter.request.isForwarded { return context.responses.refuse(waiter.address, .notPrimaryLessor) }
        let number = context.ids.next()
        let request = waiter.pending(
            .forwardedLeaseRequest(number: number, revision: context.applier.store.currentRevision))
        forwarded.insert(number, context.pending.insert(request))
        send(waiter, number, context)
    }

    private mutating func send(_ waiter: LeaseWaiter, _ number: UInt64, _ context: MemberContext) {
        guard context.hasLeader, !context.node.isLeader else { return }
        forwarded.markSent(number)
        var request = ForwardedLeaseRequest(number: number, request: waiter.request, leader: context.node.leader)
        request.client = waiter.address.client
        request.deadline = waiter.deadline
        context.outgoing.leaseRequests.append(request)
    }

    /// Handles the leader's response to a forwarded request. `answer` is nil if the leader could not be reached; the
    /// request is then resent at the next tick.
    mutating func forwardedAnswer(
        _ number: UInt64, _ answer: LeaseResponse?, _ rounds: inout ReadRounds, _ context: MemberContext
    ) {
        guard let answer else { return forwarded.markFailed(number) }
        guard let id = forwarded.remove(number), let request = context.resume(id) else { return }
        let waiter = LeaseWaiter(request)
        if context.applier.auth.isEnabled, case .timeToLive(_, _, let keys) = answer, !keys.isEmpty {
            return rounds.enqueue(waiter.pending(.rightsToLeaseKeys(answer)), context)
        }
        pass(answer, to: waiter, context)
    }

    /// Passes the leader's response on to the client, provided that the client may read the keys in it.
    mutating func pass(_ response: LeaseResponse, to waiter: LeaseWaiter, _ context: MemberContext) {
        guard case .timeToLive(let seconds, let granted, let keys) = response, !keys.isEmpty else {
            return answer(waiter, response, context)
        }
        keyLists.answer(
            waiter, seconds: seconds, granted: granted, keys: keys.makeIterator(), count: keys.count,
            checksRights: context.applier.auth.isEnabled, context)
    }

    /// Resends the lease requests that have not reached a leader.
    /// - Returns: The requests that this member answers itself, because it is now the leader.
    mutating func retry(_ context: MemberContext) -> [LeaseWaiter] {
        assert(
            lessor.isPrimary == (context.node.isLeader && context.hasAppliedOwnTerm) || context.failure != nil
                || context.configuration.has(.revokeAsFormerLeader),
            "the leases' time does not follow leadership")
        if context.node.isLeader { return resume(forwarded.unsent.compactMap { forwarded.remove($0.number) }, context) }
        for (number, id) in forwarded.unsent {
            if let request = context.pending[id] { send(LeaseWaiter(request), number, context) }
        }
        return []
    }
}
