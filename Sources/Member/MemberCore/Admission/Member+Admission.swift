internal import Base
internal import MartletApply
internal import MartletEtcdProto
internal import MartletMembership
internal import MartletWatch
internal import Platform

// Requests pass the table of `MemberState` before anything else looks at them.
extension Member {
    package var state: MemberState {
        var state: MemberState = .serving
        if let condition = context.startup.condition, !context.configuration.has(.serveBeforeState) {
            state.insert(condition)
        }
        if transfers.isStopping { state.insert(.stopping) }
        if reconfiguration.isRemoved { state.insert(.removed) }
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
        for request in requests { admit(request, from: sink, in: state) }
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
            if !hasTurn, !waiting.isEmpty || !isWindowOpen, let cost = costOfWaiting(copy request, from: sink) {
                return awaitTurn(request, cost, from: sink)
            }
            accept(request, from: sink)
        case .refuse(let error): turnAway(request, error, from: sink)
        case .hold:
            guard held.count < MemberLimits.pendingRequests else {
                return turnAway(request, .tooManyRequests, from: sink)
            }
            let streamLimit: Instant? = request.body.isPartOfStream ? context.now + MemberLimits.streamHold : nil
            let until: Instant? = limit ?? request.deadline ?? streamLimit
            held.append(RequestsAwaitingState.Held(request: request, sink: sink, until: until), in: state)
        }
    }

    var hasReleasableRequests: Bool { !held.isEmpty && held.state != state }

    /// Judges the held requests again if the state has changed.
    func releaseHeld(in state: @autoclosure () -> MemberState) {
        if held.isEmpty { return }
        let state: MemberState = state()
        if held.state == state { return }
        expireHeld()
        for each in held.takeAll() { admit(each.request, from: each.sink, in: state, heldUntil: each.until) }
    }

    func expireHeld() {
        for (each, error) in held.takeEnded(at: context.now) { turnAway(each.request, error, from: each.sink) }
    }

    func refuseHeld(_ error: EtcdError) {
        for each in held.takeAll() { turnAway(each.request, error, from: each.sink) }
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
        return window.isSmall(cost) && !waiting.contains(ClientKey(sink: sink, client: request.client)) ? nil : cost
    }

    private func awaitTurn(_ request: consuming ClientRequest, _ cost: Int, from sink: SinkID) {
        guard waiting.count + context.proposals.awaitingApply.count < MemberLimits.pendingRequests else {
            return turnAway(request, .tooManyRequests, from: sink)
        }
        let deadline: Instant = min(request.deadline ?? context.requestLimit, context.requestLimit)
        waiting.append(ChangesAwaitingWindow.Change(request: request, sink: sink, deadline: deadline), cost: cost)
    }

    var isWindowOpen: Bool { window.isOpen && !isBackendBehind }

    /// Lets the changes go on that the window has room for. The member's state judges them again.
    func releaseChanges() {
        if waiting.isEmpty { return }
        let state: MemberState = state
        releaseHeld(in: state)
        // A member that sends clients away does so at once.
        while isWindowOpen || !state.servesClients, let change = waiting.takeNext() {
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
        for change in waiting.takeExpired(at: context.now) { context.responses.refuse(change.address, .timeout) }
        window.expire(after: context.configuration.electionTimeout, at: context.now)
    }

    func refuseChanges(_ error: EtcdError) {
        while let change = waiting.takeNext() { context.responses.refuse(change.address, error) }
    }

    /// Fails a call, or ends the stream of a watch.
    private func turnAway(_ request: ClientRequest, _ error: EtcdError, from sink: SinkID) {
        if case .watch(.revision(let id, _, _)) = request.body {
            return context.responses.report(.answer(.unavailable(error), to: id, context.header), to: sink)
        }
        context.responses.refuse(RequestToken(sink: sink, callID: request.callID, client: request.client), error)
    }
}

extension ClientRequest.Body {
    /// Whether it is one message of a stream. It has no deadline, and the member does not learn when its client leaves.
    fileprivate var isPartOfStream: Bool {
        switch self {
        case .watch: true
        case .lease(let lease): lease.kind == .keepAlive
        default: false
        }
    }
}
