internal import Base
internal import MartletAdmission
internal import MartletEtcdProto
internal import Platform

// These methods end waiting requests from outside their queues: at their deadlines, when their clients cancel them, and
// when the member can no longer serve them.
extension Member {
    /// The number of calls that wait for a response. Takes O(waiting requests).
    package var waitingCalls: Int { context.pending.count { !$0.isWatch } }

    /// The number of waiting calls and watch requests.
    package var waitingRequests: Int { context.pending.count }

    /// Ends a call that its client has cancelled, if its stage allows that.
    func cancel(_ address: RequestToken) {
        guard let (id, request) = context.pending.cancel(address) else { return }
        end(id, request, with: .canceled)
    }

    /// Ends a write that waits in the queue of a tenant with a rate. Any other request goes on.
    func withdraw(_ address: RequestToken) {
        guard let id = context.pending.cancellableRequest(at: address),
            context.tenants[admission.awaitingBudget.party(of: id)]?.rateLimit != nil
        else { return }
        cancel(address)
    }

    /// Fails the requests whose deadline has passed, and tidies the queues. The member calls this once a tick.
    func expireRequests() {
        for (id, request) in context.pending.removeExpired(at: context.now) {
            end(id, request, with: recordTimeout(of: request))
        }
        dropEndedRequests()
        context.pending.shrink()
    }

    /// Fails a request whose queue has found, between two ticks, that its deadline has passed.
    func expire(_ id: PendingID) {
        guard let request = context.pending.remove(id) else { return }
        assert(request.deadline <= context.now, "a request fails before its deadline")
        end(id, request, with: recordTimeout(of: request))
    }

    /// Fails the requests in the selected stages. Takes O(waiting requests).
    func refuseRequests(_ error: EtcdError, where isSelected: (PendingRequest.Stage) -> Bool) {
        for (id, request) in context.pending.removeAll(where: { isSelected($0.stage) }) {
            end(id, request, with: error)
        }
        dropEndedRequests()
    }

    /// Counts an expired request in the metrics, and returns the error that etcd gives in its stage.
    private func recordTimeout(of request: PendingRequest) -> EtcdError {
        switch request.stage {
        case .memberState(let hasClientDeadline): return hasClientDeadline ? .deadlineExceeded : .timeout
        case .token: return .invalidAuthToken
        case .writeBudget(let since):
            noteBudgetWait(since: since)
            return .timeout
        case .readIndex, .ownLeadership, .rightsToLeaseKeys:
            context.metrics.readIndexesFailed += 1
            switch request.body {
            // In etcd, listing alarms is a proposal, which fails with `deadlineExceeded` if there is no leader.
            case .alarm?: return context.hasLeader ? .timeout : .deadlineExceeded
            case .memberAdd?, .memberRemove?: return recordFailedProposal(since: context.now, isProposed: false)
            case .memberPromote?: return context.hasLeader ? .timeout : .noLeader
            default: return .timeout
            }
        case .recentState(let limit):
            context.metrics.boundedReadsRefused += 1
            let reason = context.hasLeader ? "no confirmation came in time" : "it knows no leader that could confirm it"
            return .tooStale(age: rounds.stateAsOf.map { context.now - $0 }, limit: limit, reason: reason)
        case .write(let proposal, let since, _), .downgrade(let proposal, let since):
            return recordFailedProposal(since: since, isProposed: !context.proposals.isQueued(proposal))
        case .membershipChange(_, let since, _, let isProposed):
            return recordFailedProposal(since: since, isProposed: isProposed)
        case .leaseCheckpoint(_, let since): return context.timeout(since: since)
        case .leaseRevocation, .forwardedLeaseRequest: return context.hasLeader ? .timeout : .noLeader
        case .leadershipTransfer: return .leaderTransferTimeout
        case .promotion(_, let isSent): return isSent || context.hasLeader ? .timeout : .noLeader
        case .walWrite, .readSlice, .nextLeaseList, .leaseList, .leaseKeyList, .hash, .checkpoint, .fileCopy,
            .defragmentation, .compaction:
            return .timeout
        }
    }

    /// Counts an expired proposal, and returns its error. One that raft has not taken is certainly not applied; the
    /// outcome of any other is unknown.
    private func recordFailedProposal(since: Instant, isProposed: Bool) -> EtcdError {
        context.metrics.proposalsFailed += 1
        return isProposed ? context.timeout(since: since) : .deadlineExceeded
    }

    /// Fails a request that has been removed from the table. If its queue can find it without a search, or is short,
    /// the request also leaves that queue now. Otherwise `dropEndedRequests` removes it later.
    private func end(_ id: PendingID, _ request: PendingRequest, with error: EtcdError) {
        context.refuse(request, error)
        switch request.stage {
        case .memberState: admission.awaitingState.remove(id)
        case .writeBudget:
            let party: Party = admission.awaitingBudget.remove(id)
            if request.deadline <= context.now + context.configuration.heartbeatInterval {
                // The event loop usually notices the deadline first, and cancels the call.
                context.tenants[party]?.refusedForRate += 1
            }
        case .write(let proposal, _, _), .membershipChange(let proposal, _, _, _), .downgrade(let proposal, _),
            .leaseCheckpoint(let proposal, _):
            context.proposals.awaitingApply.removeClient(proposal)
        case .forwardedLeaseRequest(let number, _): leases.forwarded.remove(number)
        case .leaseKeyList: leases.keyLists.remove(id)
        case .hash: integrity.hashes.remove(id)
        case .promotion(let number, _): reconfiguration.removePromotion(number)
        case .token, .walWrite, .readIndex, .recentState, .readSlice, .leaseRevocation, .ownLeadership,
            .rightsToLeaseKeys, .nextLeaseList, .leaseList, .checkpoint, .fileCopy, .defragmentation, .compaction,
            .leadershipTransfer:
            break
        }
    }

    /// Removes the IDs of ended requests from the queues that have to be searched for them, and their unproposed
    /// entries with them. Doing this once for many requests keeps a flood of cancellations linear. Takes O(waiting
    /// requests).
    private func dropEndedRequests() {
        let isWaiting: (PendingID) -> Bool = { [context] in context.pending.contains($0) }
        context.proposals.dropAbandoned()
        admission.awaitingTokens.keep(where: isWaiting)
        rounds.keep(where: isWaiting)
        ranges.keep(where: isWaiting)
        leases.keep(where: isWaiting)
        commits.keep(where: isWaiting)
        defragmentation.keep(where: isWaiting)
        compaction.keep(where: isWaiting)
        transfers.keep(where: isWaiting)
    }
}
