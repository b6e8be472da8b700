internal import Base
internal import MartletApply
internal import MartletEtcdProto
internal import MartletMembership
internal import Platform
internal import RaftCore

/// Hands membership changes to raft one at a time, and checks each when its turn comes.
///
/// The changes of this member's clients enter through `append`, and those that peers forward through `intercept`. The
/// member calls `submit` in each iteration and `dropEnded` once a tick. A leader takes the next change only when it has
/// applied the last one, so it checks each against the membership to which it will be applied.
struct MembershipChangeQueue {
    /// The most changes from peers that wait. Further ones are refused.
    private static let forwardedLimit: Int = 64

    private struct Waiting {
        var entry: Entry
        /// The request ID in the entry.
        var id: UInt64
        var change: MembershipChange
        /// The member whose client waits, or nil if that is etcd or an older Martlet, which name no origin.
        var origin: ChangeOrigin?
        /// The commit index when the change arrived. Its origin may have applied that many entries before it checked.
        var committed: LogIndex
        var arrival: Instant
        /// Whether a client of this member has requested the change. It then waits in `Proposals.awaitingApply` until
        /// its own deadline. A peer's change is given up after the request timeout.
        var isOwn: Bool

        func isStrict(_ context: MemberContext) -> Bool {
            origin?.isStrict ?? context.configuration.strictReconfigurationCheck
        }
    }

    private var waiting: [Waiting] = []
    /// The last change of a client that this member has sent to a leader. The next one waits for its outcome, unless
    /// the term has ended or so much time has passed that it is probably lost.
    private var sent: (id: UInt64, term: Term, until: Instant)?

    /// Queues the change of a client, which must wait in `Proposals.awaitingApply` under the change's ID.
    mutating func append(_ change: ConfChange, meaning wanted: MembershipChange, _ context: MemberContext) {
        let origin = ChangeOrigin(member: context.localID, isStrict: context.configuration.strictReconfigurationCheck)
        waiting.append(
            Waiting(
                entry: change.entry, id: change.id, change: wanted, origin: origin, committed: context.node.committed,
                arrival: context.now, isOwn: true))
    }

    /// Takes the membership changes out of a peer's proposal, which has passed `Applier.checkProposal`, and handles a
    /// leader's refusal of a change.
    /// - Returns: Whether nothing of the message is left for raft.
    mutating func intercept(_ message: inout Message, _ context: MemberContext) -> Bool {
        if message.type == .readIndexResponse, message.reject {
            if let refusal = ChangeRefusal(message.context) { refuseClient(of: refusal.id, refusal.error, context) }
            return true
        }
        guard message.type == .propose, message.entries.contains(where: { $0.type == .confChange }) else {
            return false
        }
        for entry in message.entries where entry.type == .confChange {
            guard let change = try? ConfChange(decoding: entry.data), let wanted = try? MembershipChange(change) else {
                continue
            }
            let forwarded = Waiting(
                entry: entry, id: change.id, change: wanted, origin: ChangeOrigin(message.context),
                committed: context.node.committed, arrival: context.now, isOwn: false)
            if waiting.count(where: { !$0.isOwn }) < Self.forwardedLimit {
                waiting.append(forwarded)
            } else {
                refuse(forwarded, .unhealthy, context)
            }
        }
        message.entries.removeAll { $0.type == .confChange }
        return message.entries.isEmpty
    }

    /// Checks and proposes the changes whose turn has come.
    mutating func submit(_ context: MemberContext) {
        while let next = waiting.first {
            let isAbandoned: Bool = next.isOwn && !context.proposals.awaitingApply.contains(next.id)
            guard isAbandoned || hasTurn(next, context) else { return }
            waiting.removeFirst()
            if isAbandoned { continue }
            do throws(EtcdError) {
                try check(next, context)
                try propose(next, context)
            } catch {
                refuse(next, error, context)
            }
        }
    }

    /// Drops the changes whose requests have ended, and refuses the peers' changes that have waited for too long. Takes
    /// O(waiting).
    mutating func dropEnded(_ context: MemberContext) {
        for change in exchange(&waiting, with: []) {
            if !change.isOwn, context.now - change.arrival >= context.configuration.requestTimeout {
                refuse(change, .unhealthy, context)
            } else if !change.isOwn || context.proposals.awaitingApply.contains(change.id) {
                waiting.append(change)
            }
        }
    }

    private func hasTurn(_ next: Waiting, _ context: MemberContext) -> Bool {
        if context.node.isLeader {
            guard context.node.acceptsConfChange, context.node.applied >= next.committed else { return false }
            return !next.isStrict(context) || ReconfigurationCheck.isLeaderInformed(since: next.arrival, context)
        }
        // No message is sent to a removed leader, so the change waits for its successor.
        guard context.hasLeader, !context.applier.cluster.isRemoved(context.node.leader) else { return false }
        guard next.isOwn else { return true }
        // A leader that runs etcd drops a change while an earlier change, or an entry of an earlier term, is unapplied.
        if let sent, sent.term == context.node.term, context.now < sent.until,
            context.proposals.awaitingApply.contains(sent.id)
        {
            return false
        }
        return context.hasAppliedOwnTerm
    }

    private func check(_ next: Waiting, _ context: MemberContext) throws(EtcdError) {
        if next.isStrict(context) {
            if next.isOwn { try ReconfigurationCheck.checkAsReceiver(next.change, context) }
            if context.node.isLeader, next.isOwn || !context.configuration.has(.trustFollowersCheck) {
                try ReconfigurationCheck.checkAsLeader(next.change, context)
            }
        }
        // No member could apply the removal of the last voter, so that is refused even without the strict check.
        if context.node.isLeader, case .remove(let id) = next.change, context.confState.voters == [id] {
            throw .notEnoughStartedMembers
        }
    }

    private mutating func propose(_ next: Waiting, _ context: MemberContext) throws(EtcdError) {
        // This member is the sender even of a peer's change, because that peer may be the leader by now.
        let message = Message(
            type: .propose, to: context.localID, from: context.localID, entries: [next.entry],
            context: next.origin?.encoded ?? [])
        do throws(StepError) { try context.node.step(message) } catch {
            throw EtcdError(.unavailable, "etcdserver: \(error)")
        }
        guard next.isOwn, let client = context.proposals.awaitingApply.client(next.id),
            case .membershipChange(_, let since, let answer, _)? = context.pending[client]?.stage
        else { return }
        context.pending.move(
            client, to: .membershipChange(proposal: next.id, since: since, answer: answer, isProposed: true))
        sent = (next.id, context.node.term, context.now + context.configuration.electionTimeout * 2)
    }

    private func refuse(_ change: Waiting, _ error: EtcdError, _ context: MemberContext) {
        guard let origin = change.origin?.member else {
            return context.log(
                .warn, "dropped a forwarded membership change; its client will time out",
                ["local-member-id": "\(context.localID)", "change": "\(change.change)", "error": error.message])
        }
        guard origin != context.localID else { return refuseClient(of: change.id, error, context) }
        guard context.applier.cluster[origin] != nil else { return }
        context.outgoing.messages.append(
            Message(
                type: .readIndexResponse, to: origin, from: context.localID, term: context.node.term, reject: true,
                context: ChangeRefusal(id: change.id, error: error).encoded))
    }

    private func refuseClient(of id: UInt64, _ error: EtcdError, _ context: MemberContext) {
        if let request = context.resume(proposal: id, type: .confChange) { context.refuse(request, error) }
    }
}
