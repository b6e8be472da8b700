internal import Base
internal import MartletAdmission
internal import MartletApply
internal import MartletEtcdProto
internal import MartletMembership
internal import MartletWatch
internal import Platform
internal import RaftCore

// Admission control: every request is checked against the `MemberState` before anything else handles it.
extension Member {
    package var state: MemberState {
        var state: MemberState = .serving
        if let condition = context.startup.condition, !context.configuration.has(.serveBeforeState) {
            state.insert(condition)
        }
        if transfers.isStopping { state.insert(.stopping) }
        if reconfiguration.isRemoved || isAwaitingOwnRemoval { state.insert(.removed) }
        if !context.hasLeader { state.insert(context.leader.isExpected(at: context.now) ? .electing : .cutOff) }
        if context.quarantine != nil { state.insert(.quarantined) }
        if health.policy.refusesClients { state.insert(.diskStalled) }
        if health.isLogStalled { state.insert(.logStalled) }
        if snapshots.isInstalling { state.insert(.installingSnapshot) }
        if space.isDiskFull(at: context.now) { state.insert(.diskFull) }
        return state
    }

    /// Serves, queues or refuses each request in a batch that one event loop has submitted.
    func admit(_ requests: [ClientRequest], from sink: SinkID) {
        let state: MemberState = state
        releaseHeld(in: state)
        // `headroom` is how many more requests may wait. Many requests are answered at once and never wait, so it is
        // recomputed before a request is refused.
        var headroom: Int = 0
        for request in requests {
            if headroom <= 0 { headroom = context.configuration.maxWaitingRequests - waitingRequests }
            // An overload must not make a lease expire, so lease renewals may use twice the limit on waiting requests.
            let reserve: Int = headroom <= 0 && request.body.isRenewal ? context.configuration.maxWaitingRequests : 0
            guard headroom + reserve > 0 || request.mayExceedLimit(in: state) else {
                turnAway(request, context.refusal(.requests), from: sink)
                continue
            }
            headroom -= 1
            admit(request, from: sink, in: state)
        }
    }

    /// Serves, queues, holds or refuses one request, according to `state`.
    /// - Parameters:
    ///   - limit: The time at which the request stops waiting, if an earlier member state has already made it wait.
    ///   - hasTurn: Whether the request is a write that has already waited for room under the limit on writes in
    ///     flight.
    private func admit(
        _ request: consuming ClientRequest, from sink: SinkID, in state: MemberState, heldUntil limit: Instant? = nil,
        hasTurn: Bool = false
    ) {
        switch state == .serving ? .serve : state.admission(of: request) {
        case .serve:
            if !hasTurn, !admission.awaitingBudget.isEmpty || !isWriteBudgetOpen || !context.tenants.isEmpty,
                let (party, cost) = queue(for: copy request, from: sink)
            {
                return awaitTurn(request, in: party, cost, from: sink)
            }
            accept(request, from: sink)
        case .refuse(let error): turnAway(request, error, from: sink)
        case .hold:
            let streamLimit: Instant? = request.body.isPartOfStream ? context.now + MemberLimits.streamHold : nil
            let deadline: Instant = limit ?? request.deadline ?? streamLimit ?? PendingRequest.noDeadline
            let id = context.pending.insert(
                PendingRequest(
                    request.address(at: sink), .memberState(hasClientDeadline: request.deadline != nil),
                    until: deadline, body: request.body, caller: nil))
            admission.awaitingState.append(id, request, in: state)
        }
    }

    var hasReleasableRequests: Bool { !admission.awaitingState.isEmpty && admission.awaitingState.state != state }

    /// Decides again on the requests that the member could not serve yet, if its state has changed since.
    func releaseHeld(in state: @autoclosure () -> MemberState) {
        if admission.awaitingState.isEmpty { return }
        let state: MemberState = state()
        if admission.awaitingState.state == state { return }
        for (id, request) in admission.awaitingState.takeAll() {
            if let deadline = context.pending[id]?.deadline, deadline <= context.now { expire(id) }
            guard let held = context.resume(id) else { continue }
            let limit: Instant? = held.deadline == PendingRequest.noDeadline ? nil : held.deadline
            admit(request, from: held.address.sink, in: state, heldUntil: limit)
        }
    }

    /// Returns the party and the cost in bytes of a key or lease write that must wait for its turn. Returns nil for any
    /// other request.
    private func queue(for request: ClientRequest, from sink: SinkID) -> (party: Party, cost: Int)? {
        guard let (kind, message) = request.body.budgetedWrite else { return nil }
        let cost: Int = WriteBudget.cost(of: message.count)
        let client = ClientKey(sink: sink, client: request.client)
        let party: Party = context.tenants.isEmpty ? .outside : party(of: request, kind, message, from: client)
        guard mustWait(cost, of: client, in: party), !passesRate(kind, message, cost, of: client, in: party) else {
            return nil
        }
        if party == .outside || isPermitted(request) { return (party, cost) }
        return mustWait(cost, of: client, in: .outside) ? (.outside, cost) : nil
    }

    private func mustWait(_ cost: Int, of client: ClientKey, in party: Party) -> Bool {
        if !context.tenants.isEmpty, !isOpen(party) || admission.awaitingBudget.count(of: party) > 0 { return true }
        guard admission.awaitingBudget.hasReadyParty || !isWriteBudgetOpen else { return false }
        // Even a small write waits behind the same client's earlier writes. It may revoke the lease of a lock that the
        // client held when it sent them.
        return !admission.writeBudget.isSmall(cost) || isApplyBehind
            || admission.awaitingBudget.contains(client, in: party)
    }

    /// Returns whether a small write that puts nothing may pass the writes that wait for their tenant's rate. The rate
    /// counts only puts, and a tenant in debt must still be able to clean up and to release its locks.
    private func passesRate(
        _ kind: ProposalKind, _ message: [UInt8], _ cost: Int, of client: ClientKey, in party: Party
    ) -> Bool {
        party != .outside && kind != .put && !isWithinRate(party) && isWithinWindow(party)
            && admission.writeBudget.isSmall(cost) && !isApplyBehind
            && !admission.awaitingBudget.contains(client, in: party)
            && (try? KeyWrites(kind, message))?.hasPuts == false
    }

    private func awaitTurn(_ request: consuming ClientRequest, in party: Party, _ cost: Int, from sink: SinkID) {
        let address = request.address(at: sink)
        let isShared: Bool = party != .outside && context.tenants.isShared(address.client)
        if admission.awaitingBudget.isFull(party, budget: context.configuration.clientMemoryBytes, isShared: isShared) {
            context.tenants[party]?.refusedForRate += 1
            return turnAway(request, context.refusal(.requestMemory), from: sink)
        }
        // Waiting for a rate is no sign of trouble, so only the client's deadline ends it. A lease request is an
        // exception, because the member does not learn when its client gives up.
        if context.tenants[party]?.rateLimit == nil || !request.body.changesKeys && request.deadline == nil {
            request.deadline = min(request.deadline ?? context.requestLimit, context.requestLimit)
        }
        let id = context.pending.insert(
            PendingRequest(
                address, .writeBudget(since: context.now), until: request.deadline ?? PendingRequest.noDeadline))
        admission.awaitingBudget.append(id, request, of: address.client, in: party, cost: cost)
    }

    var isWriteBudgetOpen: Bool {
        let isAlone: Bool = context.confState.voters.count == 1 && context.confState.voters[0] == context.localID
        return admission.writeBudget.isOpen(isAlone: isAlone) && !isBackendBehind && !isApplyBehind
    }

    /// Whether too many committed entries are unapplied. The limit on writes in flight does not prevent this, because
    /// it stops counting a write after a timeout.
    private var isApplyBehind: Bool { context.node.committed - context.node.applied > ClientLimits.unappliedEntries }

    /// Admits queued writes as far as the limit on writes in flight allows. Each is checked against the member's state
    /// again.
    func releaseChanges() {
        if admission.awaitingBudget.isEmpty { return }
        let state: MemberState = state
        releaseHeld(in: state)
        admission.awaitingBudget.wake(at: context.now)
        // A member that refuses clients empties the queue at once, however many writes are in flight.
        if !state.servesClients { admission.awaitingBudget.wakeAll() }
        while isWriteBudgetOpen || !state.servesClients, let party = admission.awaitingBudget.nextParty() {
            guard isOpen(party) || !state.servesClients else {
                admission.awaitingBudget.pause(until: endOfPause(of: party))
                continue
            }
            let (id, request) = admission.awaitingBudget.takeNext()
            if case .writeBudget(let since)? = context.pending[id]?.stage {
                noteBudgetWait(since: since)
                if party != .outside { admission.waitOfWrite = context.now - since }
            }
            defer { admission.waitOfWrite = .zero }
            guard let write = context.resume(id) else { continue }
            admit(request, from: write.address.sink, in: state, hasTurn: true)
        }
    }

    /// Records in the metrics how long a write has waited for the write budget.
    func noteBudgetWait(since: Instant) { context.metrics.changeWaits.observe((context.now - since).inSeconds) }

    /// Fails a call, or ends the stream of a watch.
    private func turnAway(_ request: ClientRequest, _ error: EtcdError, from sink: SinkID) {
        if case .watch(.revision(let id, _, _)) = request.body {
            return context.responses.report(.answer(.unavailable(error), to: id, context.header), to: sink)
        }
        context.responses.refuse(request.address(at: sink), error)
    }
}

extension MemberContext {
    /// Counts a refusal in the metrics, and returns the error for the client.
    func refusal(_ reason: RefusalCause) -> EtcdError {
        metrics.refusals[reason, default: 0] += 1
        return .tooManyRequests
    }
}

extension ClientRequest {
    /// Returns whether the request is exempt from the limit on waiting requests, because it joins no queue or continues
    /// a call that was already admitted.
    fileprivate func mayExceedLimit(in state: MemberState) -> Bool {
        if case .hold = state.admission(of: self) { return false }
        switch body {
        case .cancel, .withdraw, .probe(false), .watch(.changes), .watch(.confirmRevision), .watch(.leave), .status,
            .rangePart:
            return true
        default: return false
        }
    }
}

extension ClientRequest.Body {
    /// The kind and the message of a write that takes turns with others, or nil for any other request.
    fileprivate var budgetedWrite: (kind: ProposalKind, message: [UInt8])? {
        switch self {
        case .put(let message): (.put, message)
        case .deleteRange(let message): (.deleteRange, message)
        case .txn(let message, .write): (.txn, message)
        case .leaseGrant(let message): (.leaseGrant, message)
        case .leaseRevoke: (.leaseRevoke, [])
        default: nil
        }
    }

    var isRenewal: Bool { if case .lease(let lease) = self { lease.kind == .keepAlive } else { false } }

    /// Whether the request is one message of a stream. Such a request has no deadline, and the member does not learn
    /// when its client disconnects.
    fileprivate var isPartOfStream: Bool {
        switch self {
        case .watch: true
        default: isRenewal
        }
    }
}
