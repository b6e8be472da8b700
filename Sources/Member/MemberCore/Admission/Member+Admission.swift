internal import Base
internal import MartletAdmission
internal import MartletApply
internal import MartletEtcdProto
internal import MartletMembership
internal import MartletWatch
internal import Platform
internal import RaftCore

// Requests pass the table of `MemberState` before anything else looks at them.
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
        if context.applier.cluster.local?.isLearner == true { state.insert(.learner) }
        if snapshots.isInstalling { state.insert(.installingSnapshot) }
        if space.isDiskFull(at: context.now) { state.insert(.diskFull) }
        return state
    }

    /// Takes in the requests of one event.
    func admit(_ requests: [ClientRequest], from sink: SinkID) {
        let state: MemberState = state
        releaseHeld(in: state)
        // Many requests are answered at once, so the queues are counted again before one is refused.
        var headroom: Int = 0
        for request in requests {
            if headroom <= 0 { headroom = context.configuration.maxWaitingRequests - waitingRequests }
            // An overload must cost no lease, so renewals have as much room again.
            let reserve: Int = headroom <= 0 && request.body.isRenewal ? context.configuration.maxWaitingRequests : 0
            guard headroom + reserve > 0 || request.mayExceedLimit(in: state) else {
                turnAway(request, context.refusal(.requests), from: sink)
                continue
            }
            headroom -= 1
            admit(request, from: sink, in: state)
        }
    }

    /// The requests in all queues of the member, except those of maintenance, which have smaller limits.
    private var waitingRequests: Int {
        admission.count + context.proposals.awaitingApply.count + rounds.count + ranges.count + leases.forwardedCount
            + reconfiguration.forwardedCount + transfers.count
    }

    /// - Parameters:
    ///   - limit: when a request that was held before stops waiting.
    ///   - hasTurn: whether it is a change that has waited for the window.
    private func admit(
        _ request: consuming ClientRequest, from sink: SinkID, in state: MemberState, heldUntil limit: Instant? = nil,
        hasTurn: Bool = false
    ) {
        switch state == .serving ? .serve : state.admission(of: request) {
        case .serve:
            if !hasTurn, !admission.awaitingBudget.isEmpty || !isWriteBudgetOpen,
                let cost = costOfWaiting(copy request, from: sink)
            {
                return awaitTurn(request, cost, from: sink)
            }
            accept(request, from: sink)
        case .refuse(let error): turnAway(request, error, from: sink)
        case .hold:
            let streamLimit: Instant? = request.body.isPartOfStream ? context.now + MemberLimits.streamHold : nil
            let until: Instant? = limit ?? request.deadline ?? streamLimit
            admission.awaitingState.append(
                RequestsAwaitingState.Held(request: request, sink: sink, until: until), in: state)
        }
    }

    var hasReleasableRequests: Bool { !admission.awaitingState.isEmpty && admission.awaitingState.state != state }

    /// Judges the held requests again if the state has changed.
    func releaseHeld(in state: @autoclosure () -> MemberState) {
        if admission.awaitingState.isEmpty { return }
        let state: MemberState = state()
        if admission.awaitingState.state == state { return }
        expireHeld()
        for each in admission.awaitingState.takeAll() {
            admit(each.request, from: each.sink, in: state, heldUntil: each.until)
        }
    }

    func expireHeld() {
        for (each, error) in admission.awaitingState.takeEnded(at: context.now) {
            turnAway(each.request, error, from: each.sink)
        }
    }

    func refuseHeld(_ error: EtcdError) {
        for each in admission.awaitingState.takeAll() { turnAway(each.request, error, from: each.sink) }
    }

    /// - Returns: nil unless the request is a change of keys or leases that has to wait for the window.
    private func costOfWaiting(_ request: ClientRequest, from sink: SinkID) -> Int? {
        let cost: Int
        switch request.body {
        case .put(let message), .deleteRange(let message), .txn(let message, .write), .leaseGrant(let message):
            cost = ChangeWindow.cost(of: message.count)
        case .leaseRevoke: cost = ChangeWindow.cost(of: 0)
        default: return nil
        }
        // A client's changes keep their order: a revocation may release the lock under which the others were sent.
        return admission.writeBudget.isSmall(cost) && !isApplyBehind
            && !admission.awaitingBudget.contains(ClientKey(sink: sink, client: request.client)) ? nil : cost
    }

    private func awaitTurn(_ request: consuming ClientRequest, _ cost: Int, from sink: SinkID) {
        let deadline: Instant = min(request.deadline ?? context.requestLimit, context.requestLimit)
        admission.awaitingBudget.append(
            ChangesAwaitingWindow.Change(request: request, sink: sink, since: context.now, deadline: deadline),
            cost: cost)
    }

    var isWriteBudgetOpen: Bool {
        admission.writeBudget.isOpen(isAlone: context.confState.voters.count == 1) && !isBackendBehind && !isApplyBehind
    }

    /// The window forgets changes that take long, so it alone would let the unapplied entries grow.
    private var isApplyBehind: Bool { context.node.committed - context.node.applied > ClientLimits.unappliedEntries }

    /// Lets the changes go on that the window has room for. The member's state judges them again.
    func releaseChanges() {
        if admission.awaitingBudget.isEmpty { return }
        let state: MemberState = state
        releaseHeld(in: state)
        // A member that sends clients away does so at once.
        while isWriteBudgetOpen || !state.servesClients, let change = admission.awaitingBudget.takeNext() {
            noteWait(of: change)
            guard change.deadline > context.now else {
                context.responses.refuse(change.address, .timeout)
                continue
            }
            var request: ClientRequest = change.request
            request.deadline = change.deadline
            admit(request, from: change.sink, in: state, hasTurn: true)
        }
    }

    func expireChanges() {
        for change in admission.awaitingBudget.takeExpired(at: context.now) {
            noteWait(of: change)
            context.responses.refuse(change.address, .timeout)
        }
        admission.writeBudget.expire(after: context.configuration.electionTimeout, at: context.now)
    }

    private func noteWait(of change: ChangesAwaitingWindow.Change) {
        context.metrics.changeWaits.observe((context.now - change.since).inSeconds)
    }

    func refuseChanges(_ error: EtcdError) {
        while let change = admission.awaitingBudget.takeNext() { context.responses.refuse(change.address, error) }
    }

    /// Fails a call, or ends the stream of a watch.
    private func turnAway(_ request: ClientRequest, _ error: EtcdError, from sink: SinkID) {
        if case .watch(.revision(let id, _, _)) = request.body {
            return context.responses.report(.answer(.unavailable(error), to: id, context.header), to: sink)
        }
        context.responses.refuse(RequestToken(sink: sink, callID: request.callID, client: request.client), error)
    }
}

extension MemberContext {
    /// Counts a refusal.
    /// - Returns: the client's error.
    func refusal(_ reason: RefusalCause) -> EtcdError {
        metrics.refusals[reason, default: 0] += 1
        return .tooManyRequests
    }
}

extension ClientRequest {
    /// Whether the request joins no queue, or continues a call that was admitted.
    fileprivate func mayExceedLimit(in state: MemberState) -> Bool {
        if case .hold = state.admission(of: self) { return false }
        switch body {
        case .cancel, .probe(false), .watch(.changes), .watch(.leave), .status, .rangePart: return true
        default: return false
        }
    }
}

extension ClientRequest.Body {
    var isRenewal: Bool { if case .lease(let lease) = self { lease.kind == .keepAlive } else { false } }

    /// Whether it is one message of a stream. It has no deadline, and the member does not learn when its client leaves.
    fileprivate var isPartOfStream: Bool {
        switch self {
        case .watch: true
        default: isRenewal
        }
    }
}
