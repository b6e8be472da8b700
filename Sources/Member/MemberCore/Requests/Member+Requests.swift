internal import Base
internal import MartletAdmission
internal import MartletApply
internal import MartletAuth
internal import MartletBackend
internal import MartletEtcdProto
internal import MartletMVCC
internal import MartletMembership
internal import MartletWatch
internal import Platform
internal import RaftCore

// These methods process client requests: reads are answered or wait for a read index, and writes are proposed.
extension Member {
    /// Takes a request that has passed admission control, and identifies its client if authentication is on.
    func accept(_ request: consuming ClientRequest, from sink: SinkID) {
        if case .cancel = request.body { return cancel(request.address(at: sink)) }
        if case .withdraw = request.body { return withdraw(request.address(at: sink)) }
        if context.applier.auth.isEnabled, !request.isFromPeer, !request.body.concernsExistingWatches {
            authenticate(request, from: sink)
        } else {
            process(request, from: sink)
        }
    }

    /// Checks a request's deadline and its client's permissions, and then carries it out.
    func process(_ request: ClientRequest, from sink: SinkID) {
        if case .watch(let feed) = request.body { return accept(feed, request, from: sink) }
        let address = request.address(at: sink)
        let limit =
            request.body.isTimedByItsClient ? context.now + MemberLimits.membershipWait : context.requestLimit
        let deadline = request.deadline.map { min($0, limit) } ?? context.requestLimit
        guard deadline > context.now else { return context.responses.refuse(address, .deadlineExceeded) }
        do throws(EtcdError) {
            if !request.isFromPeer {
                do throws(EtcdError) { try context.authorize(request.body, request.identity) } catch {
                    // A right may have been granted by an entry that this member has not applied yet.
                    guard error == .permissionDenied || error == .userNotFound || error == .compacted,
                        request.isDecidedByQuorum, context.quarantine == nil
                    else { throw error }
                    return awaitReadIndex(request, address, deadline, isAuthorized: false)
                }
                if try Reconfiguration.needsReadIndex(request.body, context) || needsNewestUsers(request) {
                    return awaitReadIndex(request, address, deadline)
                }
            }
            if let limit = request.maxStaleness, request.body.readsKeys {
                if limit > .zero { return acceptBounded(request, limit: limit, address, deadline) }
                return awaitReadIndex(request, address, deadline)
            }
            try dispatch(request, address, deadline)
        } catch {
            context.responses.refuse(address, error)
        }
    }

    /// Returns whether a request's permissions must be checked after a read index, against the newest users and roles.
    /// This is needed where no later check would catch a login that an unapplied entry has revoked. It is also needed
    /// to detect a permission grant or a change of a password that has no effect.
    private func needsNewestUsers(_ request: ClientRequest) -> Bool {
        guard context.applier.auth.isEnabled else {
            guard case .auth(.change(let kind, _)) = request.body else { return false }
            return (kind == .authRoleGrantPermission || kind == .authUserChangePassword) && context.quarantine == nil
        }
        // A read by a client with a certificate does not wait for a read index, so root can still save a snapshot after
        // the quorum is lost.
        return request.body.isAdministrative && (request.body.isChange || request.credentials.isToken)
            && context.quarantine == nil
    }

    /// Carries out an authorized request: answers it, queues it for a read index, or proposes it.
    private func dispatch(
        _ request: ClientRequest, _ address: RequestToken, _ deadline: Instant
    ) throws(EtcdError) {
        switch request.body {
        case .range(let bytes):
            let command = try context.decode { () throws(WireError) in try RangeCommand(bytes) }
            if command.isSerializable {
                ranges.answerRange(
                    command, in: bytes, to: address, of: request.caller, until: readLimit(request), context)
            } else {
                awaitReadIndex(request, address, deadline)
            }
        case .rangeStream(let bytes):
            if try context.decode({ () throws(WireError) in try RangeCommand(bytes) }).isSerializable {
                answer(request.body, to: address, of: request.caller, until: readLimit(request))
            } else {
                awaitReadIndex(request, address, deadline)
            }
        case .probe(false):
            if request.requiresLeader { watches.reportLeaderLoss(to: address.sink) }
            answer(request.body, to: address, of: request.caller, until: deadline)
        case .txn(_, .serializableRead), .rangePart, .memberList(false), .status, .leases:
            answer(request.body, to: address, of: request.caller, until: readLimit(request))
        case .txn(_, .linearizableRead), .memberList(true), .probe(true):
            awaitReadIndex(request, address, deadline)
        case .put(let bytes): try propose(.put, bytes, request, address, deadline)
        case .deleteRange(let bytes): try propose(.deleteRange, bytes, request, address, deadline)
        case .txn(let bytes, .write): try propose(.txn, bytes, request, address, deadline)
        case .compaction(let bytes): try propose(.compaction, bytes, request, address, deadline)
        case .alarm(let bytes):
            if try context.decode({ () throws(WireError) in try AlarmCommand(bytes) }).action == .get {
                // Listing alarms waits for a WAL write. In etcd this request goes through the log, and
                // `etcdctl endpoint health` relies on that.
                return rounds.enqueue(behindWrite: pendingRead(request, address, .walWrite, deadline), context)
            }
            try context.checkAlarm(bytes)
            try propose(.alarm, bytes, request, address, deadline)
        case .snapshot: try commits.requestCopy(for: address, of: request.caller, toHash: false, context)
        case .hash: try commits.requestCopy(for: address, of: request.caller, toHash: true, context)
        case .defragment: try defragmentation.accept(address, context)
        case .hashKV(let bytes):
            if request.isFromPeer { context.applier.store.noteCheck(bytes) }
            let limit: Instant = deadline + context.applier.store.fullScanTimeout
            let end: Instant = request.isFromPeer ? min(request.deadline ?? limit, limit) : readLimit(request)
            try integrity.acceptHash(bytes, for: address, of: request.caller, until: end, context)
        case .downgrade(let message):
            try VersionAgreement.checkDowngrade(message, context)
            awaitReadIndex(request, address, deadline)
        case .memberAdd, .memberRemove, .memberUpdate, .memberPromote:
            try reconfiguration.accept(request.body, address, deadline, context)
        case .moveLeader(let target):
            try transfers.accept(to: target, address, deadline, context)
        case .leaseGrant(let bytes):
            try propose(.leaseGrant, try Leases.namingLease(bytes, context), request, address, deadline)
        case .leaseRevoke(let id):
            try propose(.leaseRevoke, InternalRequestEncoder.leaseRevoke(id), request, address, deadline)
        case .lease(let lease):
            let waiter = LeaseWaiter(request: lease, address: address, deadline: deadline, identity: request.identity)
            guard context.node.isLeader else { return try leases.accept(waiter, context) }
            if !leases.arrived(waiter, context) { awaitReadIndex(request, address, deadline) }
        case .auth(.change(let kind, let message)):
            try context.checkAuthChange(kind, message)
            try propose(kind, try context.withoutClearPassword(kind, message), request, address, deadline)
        case .auth(.authenticate(let command)):
            try propose(.authenticate, command.encoded, request, address, deadline)
        case .auth(.localAdministrator), .auth(.writer):
            answer(request.body, to: address, of: request.caller, until: deadline)
        case .auth(.userName): context.responses.answer(address, with: request.identity.user[...])
        case .auth(.identity): context.responses.answer(address, with: request.identity.encoded[...])
        case .auth(.visibleTenants):
            context.responses.answer(address, with: VisibleTenants(to: request.identity, context).encoded[...])
        case .auth: awaitReadIndex(request, address, deadline)
        case .watch, .cancel, .withdraw: preconditionFailure("handled before")
        }
    }

    /// Returns the deadline for reading a request's keys. It may be later than the request timeout, which covers only
    /// the wait for the quorum.
    private func readLimit(_ request: ClientRequest) -> Instant {
        let limit: Instant = context.latestEndOfRead
        return request.deadline.map { min($0, limit) } ?? limit
    }

    // MARK: - Reads

    private func awaitReadIndex(
        _ request: ClientRequest, _ address: RequestToken, _ deadline: Instant, isAuthorized: Bool = true
    ) {
        assert(deadline > context.now, "a request that has expired waits for a read index")
        var read = pendingRead(request, address, .readIndex(readLimit: readLimit(request)), deadline)
        if isAuthorized { read.authorizedAt = context.authorizedNow }
        rounds.enqueue(read, context)
    }

    private func pendingRead(
        _ request: ClientRequest, _ address: RequestToken, _ stage: PendingRequest.Stage, _ deadline: Instant
    ) -> PendingRequest {
        let caller = Caller(credentials: request.credentials, identity: request.identity)
        return PendingRequest(address, stage, until: deadline, body: request.body, caller: caller)
    }

    /// Answers a read at once if the state is recent enough, and otherwise queues it for a read index.
    /// - Parameter limit: The maximum age of the state, which must be above zero.
    private func acceptBounded(
        _ request: ClientRequest, limit: Duration, _ address: RequestToken, _ deadline: Instant
    ) {
        if let age = rounds.age(within: limit, at: context.now) {
            context.metrics.boundedReadsAtOnce += 1
            return answer(request.body, to: address, of: request.caller, until: deadline, age)
        }
        let read = pendingRead(request, address, .recentState(limit: limit), min(deadline, context.now + limit))
        rounds.enqueue(read, within: limit, context)
    }

    /// Answers the reads whose read index has been applied, and those for which the state is new enough now.
    func answerConfirmedReads() {
        let isEarly = context.configuration.has(.readBeforeApplied)
        let readable = rounds.takeReadable(applied: isEarly ? context.node.lastIndex : context.node.applied)
        if rounds.hasAppliedReadIndex { context.startup = .caughtUp }
        reportConfirmedRevision()
        for id in readable + rounds.takeEarlyRenewals(context) {
            guard let read = context.resume(id) else { continue }
            do throws(EtcdError) { try continueAfterReadIndex(read) } catch { context.refuse(read, error) }
        }
        for (id, age) in rounds.takeBounded(at: context.now) {
            guard let read = context.resume(id), let body = read.body else { continue }
            context.metrics.boundedReadsAfterRound += 1
            answer(body, to: read.address, of: read.caller, until: read.deadline, age)
        }
        for id in rounds.takeExpiredBounded(at: context.now) { expire(id) }
    }

    /// Carries out a request whose read index has been applied, and whose rights have been checked again.
    private func continueAfterReadIndex(_ read: PendingRequest) throws(EtcdError) {
        guard let body = read.body, let caller = read.caller else { preconditionFailure("a read has no content") }
        if case .rightsToLeaseKeys(let response) = read.stage {
            return leases.pass(response, to: LeaseWaiter(read), context)
        }
        let readLimit = if case .readIndex(let limit) = read.stage { limit } else { read.deadline }
        switch body {
        // A large deletion is half applied. The list of a lease's keys cannot be read at an earlier revision, so the
        // request waits for the next read index, which comes after the deletion.
        case .lease(let lease) where lease.wantsKeys && context.applier.store.isWriting: rounds.enqueue(read, context)
        case .lease: leases.answer(LeaseWaiter(read), context)
        case .downgrade(let message): try versions.downgrade(message, to: read.address, read.deadline, context)
        // This request has waited only to be checked against the newest users or members, so it is dispatched now.
        case _ where body.isChange || body.isAdministrative:
            guard read.deadline > context.now else { throw .timeout }
            var request = ClientRequest(
                callID: read.address.callID, body: body, deadline: readLimit, credentials: caller.credentials)
            request.identity = caller.identity
            hasLateRequests = true
            try dispatch(request, read.address, read.deadline)
        default: answer(body, to: read.address, of: caller, until: readLimit)
        }
    }

    /// Answers a read from the applied state as it is now.
    /// - Parameter age: The staleness limit that the response has to meet.
    private func answer(
        _ body: ClientRequest.Body, to address: RequestToken, of caller: Caller?, until deadline: Instant,
        _ age: StateAge? = nil
    ) {
        assert(age.map { $0.isKept(at: context.now) } ?? true, "the state is older than the client allows")
        switch body {
        case .range, .rangeStream, .rangePart, .txn:
            ranges.answer(body, to: address, of: caller, until: deadline, age, context)
        case .status: answerStatus(to: address)
        case .memberList: answerMemberList(to: address)
        case .leases: leases.lists.accept(address, of: caller, until: deadline, context)
        case .alarm(let bytes): answerAlarms(bytes, to: address)
        case .probe: context.responses.answer(address, with: [])
        case .auth(let operation): context.answer(operation, to: address)
        case .put, .deleteRange, .compaction, .leaseGrant, .leaseRevoke, .memberAdd, .memberRemove, .memberUpdate,
            .memberPromote, .moveLeader, .lease, .downgrade, .defragment, .snapshot, .hash, .hashKV, .watch, .cancel,
            .withdraw:
            preconditionFailure("\(body) is no read of the applied state")
        }
    }

    // MARK: - Changes

    /// Queues a client's write to be proposed in this iteration.
    /// - Throws: The error for the client if the write may not be proposed.
    private func propose(
        _ kind: ProposalKind, _ message: [UInt8], _ request: ClientRequest, _ address: RequestToken,
        _ deadline: Instant
    ) throws(EtcdError) {
        assert(deadline > context.now, "a request that has expired is proposed")
        guard !isApplyQueueFull else { throw context.refusal(.diskBacklog) }
        let write: TenantWrite? = try checkTenants(kind, message, request.identity)
        try space.check(kind, message, context)
        try reserve?.check(kind, message, from: address.client, context)
        try refuseIfOutcomeIsDamaged(kind, message)
        let isNested = kind == .txn ? try context.mustNest(message) : false
        let message = isNested ? NestedTxn.request(message) : message
        let id = context.ids.next()
        // Without authentication entries carry no identity.
        let identity = context.applier.auth.isEnabled ? request.identity : .anonymous
        let entry = kind.entry(message, requestID: id, identity: identity)
        guard entry.count <= context.configuration.maxRequestBytes else { throw .requestTooLarge }
        context.proposals.queue(entry, id)
        admission.writeBudget.begin(id, bytes: entry.count, at: context.now)
        if let write {
            let cost: Int = WriteBudget.cost(of: entry.count) + write.keptBytes
            let flight = TenantFlights.Flight(
                party: write.party, cost: cost, growth: write.growth, since: context.now, waited: admission.waitOfWrite)
            admission.flights.begin(id, flight)
            context.noteRequest(of: write.party, from: address)
            if write.party != .outside { context.tenants.noteWrite(of: address.client, for: write.party) }
        }
        context.awaitApply(
            PendingRequest(address, .write(proposal: id, since: context.now, isNested: isNested), until: deadline))
    }

    /// Refuses a write whose outcome depends on a damaged page. The other members would apply it, but this member could
    /// not and would have to stop serving. It is serving despite the damage only because no healthy member is
    /// available.
    private func refuseIfOutcomeIsDamaged(_ kind: ProposalKind, _ message: [UInt8]) throws(EtcdError) {
        guard context.hasDamagedPage, kind == .txn || kind == .put else { return }
        let store: KeyValueStore = context.applier.store
        do throws(StoreError) { try kind == .txn ? store.dryRunTxn(message) : store.dryRunPut(message) } catch {
            if error.isDamage { throw context.damagedPageError }
        }
    }
}

extension ClientRequest {
    /// Whether the request is a write or a linearizable read, whose result must not depend on how far this member lags.
    /// A client's staleness limit takes precedence over the read's serializable flag.
    fileprivate var isDecidedByQuorum: Bool {
        guard let maxStaleness, body.readsKeys else { return body.isDecidedByQuorum }
        return maxStaleness == .zero
    }
}

extension ClientRequest.Body {
    /// Whether the request goes through raft, or changes the membership or the leader.
    var isChange: Bool {
        switch self {
        case .put, .deleteRange, .txn(_, .write), .compaction, .leaseGrant, .leaseRevoke, .memberAdd, .memberRemove,
            .memberUpdate, .memberPromote, .moveLeader, .auth(.change):
            true
        case .alarm(let bytes): (try? AlarmCommand(bytes))?.action != .get
        default: false
        }
    }

    fileprivate var isDecidedByQuorum: Bool {
        switch self {
        case .range(let bytes), .rangeStream(let bytes): (try? RangeCommand(bytes))?.isSerializable == false
        case .txn(_, .linearizableRead), .lease, .downgrade, .memberList(true): true
        case .auth(.localAdministrator), .auth(.visibleTenants): false
        case .auth(let operation): if case .authenticate = operation { false } else { true }
        default: isChange
        }
    }

    /// Whether the request is a range or a read-only transaction, for which a client may set a staleness limit.
    public var readsKeys: Bool {
        switch self {
        case .range, .rangeStream, .txn(_, .linearizableRead), .txn(_, .serializableRead): true
        default: false
        }
    }

    /// Whether the request is a put, a deletion, or a transaction with either. Such a request may be queued while too
    /// many writes are in flight (``WriteBudget``).
    public var changesKeys: Bool {
        switch self {
        case .put, .deleteRange, .txn(_, .write): true
        default: false
        }
    }

    /// Whether the request concerns only existing watches. It then needs no token, because a watch outlives its token.
    fileprivate var concernsExistingWatches: Bool {
        switch self {
        case .watch(.revision(_, range: nil, _)), .watch(.changes), .watch(.confirmRevision), .watch(.leave): true
        default: false
        }
    }

    /// Whether the client's deadline applies even if it is later than the member's own request timeout.
    var isTimedByItsClient: Bool {
        switch self {
        case .memberAdd, .memberRemove, .memberUpdate, .moveLeader: true
        default: false
        }
    }
}
