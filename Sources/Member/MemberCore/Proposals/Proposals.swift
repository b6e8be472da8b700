internal import Base
internal import MartletApply
internal import MartletAuth
internal import MartletEtcdProto
internal import Platform
internal import RaftCore

/// Entries that are proposed together at the end of the iteration, and the requests that wait until theirs is applied.
///
/// Invariant: each queued entry has an ID.
struct Proposals {
    /// Of this iteration, or of earlier ones while no leader is known.
    private var entries: [[UInt8]] = []
    private var ids: [UInt64] = []
    var awaitingApply = RequestsAwaitingApply()
    /// The last request that raft has taken, and the term in which it did.
    private var lastSubmitted: (id: UInt64, term: Term)?
    /// The last one of former terms, until their deadlines have been shortened.
    private var lastOfFormerTerms: UInt64?

    /// Entries that wait for a leader.
    var queuedCount: Int { entries.count }

    mutating func queue(_ entry: [UInt8], _ id: UInt64) {
        assert(!entry.isEmpty, "an entry without data answers no request")
        assert(ids.last != id, "request \(id) has two entries")
        entries.append(entry)
        ids.append(id)
    }

    /// The IDs of the queued entries. O(queued).
    var queuedIDs: Set<UInt64> { Set(ids) }

    /// Hands all queued entries to `propose` in one step. They stay queued while there is no leader; their deadlines
    /// end them if none appears.
    /// - Throws: another reason for which raft refused them; they are dropped.
    mutating func submit(in term: Term, _ propose: ([[UInt8]]) throws(ProposalError) -> Void) throws(ProposalError) {
        assert(entries.count == ids.count, "\(entries.count) entries have \(ids.count) IDs")
        guard !entries.isEmpty else { return }
        do throws(ProposalError) { try propose(entries) } catch {
            switch error {
            case .noLeader, .transferInProgress: return
            default:
                removeAll()
                throw error
            }
        }
        noteTerm(term)
        lastSubmitted = ids.last.map { ($0, term) }
        removeAll()
    }

    private mutating func noteTerm(_ term: Term) {
        guard let last = lastSubmitted, last.term != term else { return }
        lastOfFormerTerms = last.id
        lastSubmitted = nil
    }

    /// Lets the clients' changes that raft took before `term` expire at `deadline`, once. IDs increase.
    mutating func limit(before term: Term, to deadline: Instant) {
        noteTerm(term)
        if let last = lastOfFormerTerms.take() { awaitingApply.limitClients(through: last, to: deadline) }
    }

    private mutating func removeAll() {
        entries.removeAll(keepingCapacity: true)
        ids.removeAll(keepingCapacity: true)
    }

    /// Drops queued entries whose requests have ended. O(queued).
    mutating func dropAbandoned() {
        guard !entries.isEmpty else { return }
        assert(queuedIDs.count == entries.count, "two queued entries have the same ID")
        let kept = entries.indices.filter { awaitingApply.contains(ids[$0]) }
        guard kept.count < entries.count else { return }
        entries = kept.map { entries[$0] }
        ids = kept.map { ids[$0] }
    }
}

extension MemberContext {
    /// Proposes everything that is queued.
    func proposeQueued() {
        let count = proposals.queuedCount
        do throws(ProposalError) {
            try proposals.submit(in: node.term) { entries throws(ProposalError) in try node.propose(entries) }
        } catch {
            log(.warn, "dropped proposals", ["reason": "\(error)", "count": "\(count)"])
            metrics.proposalsFailed += UInt64(count)
        }
    }

    /// A change that a former leader had and that is not applied with its successor's first entry is lost, unless a
    /// member is still passing it on. Its client learns soon that the outcome is unknown, and can go on.
    ///
    /// A transfer for priority is between sites, where passing on a large change takes many round trips.
    func limitProposalsOfFormerTerms() {
        guard hasLeader, hasAppliedOwnTerm, node.applied == node.committed, health.handedOverTerm != node.term else {
            return
        }
        proposals.limit(before: node.term, to: now + configuration.electionTimeout / 2)
    }

    /// Queues an entry of the member's own.
    /// - Parameter entry: makes the entry for a request ID.
    func propose(own: RequestsAwaitingApply.OwnProposal, until deadline: Instant, _ entry: (UInt64) -> [UInt8]) {
        assert(deadline > now, "a proposal of the member has expired before it is made")
        let id = ids.next()
        proposals.queue(entry(id), id)
        proposals.awaitingApply.insert(id, .own(own), since: now, deadline: deadline)
    }

    /// Proposes changes that only a leader makes, now or not at all.
    /// - Returns: the request IDs; nil when raft refuses them now.
    @discardableResult
    func proposeAsLeader(_ messages: [(kind: ProposalKind, message: [UInt8])]) -> [UInt64]? {
        assert(!messages.isEmpty, "the leader has nothing to propose")
        guard node.isLeader || configuration.has(.revokeAsFormerLeader) else { return nil }
        let auth = applier.auth
        // A lease may hold keys of any user.
        let identity =
            auth.isEnabled ? ClientIdentity(user: AuthStore.rootUser, revision: auth.revision) : .anonymous
        let numbers = messages.map { _ in ids.next() }
        do throws(ProposalError) {
            try node.propose(
                zip(messages, numbers).map { $0.kind.entry($0.message, requestID: $1, identity: identity) })
            return numbers
        } catch {
            log(.debug, "put off proposals of the leader", ["reason": "\(error)", "count": "\(messages.count)"])
            return nil
        }
    }
}
