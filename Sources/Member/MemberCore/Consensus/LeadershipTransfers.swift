internal import Base
internal import MartletApply
internal import MartletEtcdProto
internal import MartletMembership
internal import Platform
internal import RaftCore

/// Runs leadership transfers: at a client's request, for `--leader-priority`, and before the member stops, so that the
/// other members need not wait for an election timeout.
struct LeadershipTransfers {
    /// The clients that wait until their target has become the leader.
    private var transfers: [(id: PendingID, target: MemberID)] = []
    private var preference: LeaderPreference = LeaderPreference()
    /// The time at which a stopping member gives up waiting for its leadership transfer.
    private var stopDeadline: Instant?
    /// Whether the member may be stopped, because it has transferred leadership or no member can take it.
    private(set) var mayStop = false

    var isStopping: Bool { mayStop || stopDeadline != nil }

    /// Begins a leadership transfer that a client has requested.
    /// - Throws: The error for the client if the transfer is refused at once.
    mutating func accept(
        to target: MemberID, _ address: RequestToken, _ deadline: Instant, _ context: MemberContext
    ) throws(EtcdError) {
        assert(deadline > context.now, "a request that has expired is accepted")
        guard context.node.isLeader else { throw .notLeader }
        guard let member = context.applier.cluster[target], !member.isLearner else { throw .badLeaderTransferee }
        context.log(
            .info, "leadership transfer starting",
            [
                "local-member-id": "\(context.localID)", "current-leader-member-id": "\(context.node.leader)",
                "transferee-member-id": "\(target)",
            ])
        let id = context.pending.insert(PendingRequest(address, .leadershipTransfer, until: deadline))
        transfers.append((id, target))
        context.node.transferLeadership(to: target)
    }

    /// Transfers leadership to a voter with a higher priority if one is eligible. Does nothing while this member is
    /// stopping, or is quarantined for bad data. The member calls this once a tick.
    mutating func followPriorities(commitWait: Duration, _ context: MemberContext) {
        preference.observe(context)
        guard !isStopping, context.quarantine == nil else { return }
        preference.handOver(commitWait: commitWait, context)
    }

    /// Prepares for shutdown by transferring leadership, if this member leads and has a successor.
    mutating func prepareStop(_ context: MemberContext) {
        assert(stopDeadline == nil && !mayStop, "the member is stopped twice")
        guard context.node.isLeader, let target = preference.successor(context) ?? context.successor else {
            mayStop = true
            return
        }
        context.log(
            .info, "leadership transfer starting",
            ["local-member-id": "\(context.localID)", "transferee-member-id": "\(target)"])
        stopDeadline = context.now + context.configuration.requestTimeout
        context.node.transferLeadership(to: target)
    }

    /// Answers the clients whose transfers are complete, and decides whether a stopping member has waited long enough.
    mutating func finish(_ context: MemberContext) {
        assert(!mayStop || stopDeadline == nil, "the member may be stopped while it transfers leadership")
        if let deadline = stopDeadline, !context.node.isLeader {
            // Stay up a little longer, so that what followers have forwarded to this member still reaches its
            // successor.
            let grace =
                context.hasLeader ? context.configuration.heartbeatInterval : context.configuration.electionTimeout
            stopDeadline = min(deadline, context.now + grace)
        }
        if let deadline = stopDeadline, context.now >= deadline {
            stopDeadline = nil
            mayStop = true
            context.log(
                .info, context.node.isLeader ? "leadership transfer failed" : "leadership transfer finished")
        }
        guard !transfers.isEmpty else { return }
        let leader = context.node.leader
        for transfer in transfers where transfer.target == leader {
            guard let request = context.resume(transfer.id) else { continue }
            var response = Etcdserverpb_MoveLeaderResponse()
            response.header = context.clusterHeader
            context.answer(response, to: request.address)
        }
        transfers.removeAll { $0.target == leader }
    }

    mutating func keep(where isWaiting: (PendingID) -> Bool) { transfers.removeAll { !isWaiting($0.id) } }
}
