internal import Base
internal import MartletApply
internal import MartletAuth
internal import MartletEtcdProto
internal import Platform
internal import RaftCore

/// Collects new log entries so that they are proposed together, and tracks the requests that wait until their entries
/// are applied.
///
/// Invariant: each queued entry has an ID.
struct Proposals {
    /// The entries that are not proposed yet. They are normally proposed at once, and stay here only while raft has no
    /// leader to take them.
    private var entries: [[UInt8]] = []
    private var ids: [UInt64] = []
    var awaitingApply = RequestsAwaitingApply()
    /// The ID of the last request that raft accepted, and the term in which it did.
    private var lastSubmitted: (id: UInt64, term: Term)?
    /// The ID of the last request that raft accepted in an earlier term. Requests up to this ID may have been lost with
    /// the former leader. It is cleared once their deadlines have been shortened.
    private var lastOfFormerTerms: UInt64?

    /// The number of entries that wait for a leader.
    var queuedCount: Int { entries.count }

    mutating func queue(_ entry: [UInt8], _ id: UInt64) {
        assert(!entry.isEmpty, "an entry without data answers no request")
        assert(ids.last != id, "request \(id) has two entries")
        entries.append(entry)
        ids.append(id)
    }

    /// Returns whether an entry that was queued is still waiting for a leader. This relies on request IDs increasing.
    func isQueued(_ id: UInt64) -> Bool { ids.first.map { $0 <= id } ?? false }

    /// Hands all queued entries to `propose` in one step. They stay queued while there is no leader, until their
    /// deadlines pass.
    /// - Throws: Any other error with which raft refused the entries. They are then dropped.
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

    /// Returns the ID of the last request that raft accepted before `term`, or nil if there is none or it was returned
    /// before.
    mutating func takeLastRequest(before term: Term) -> UInt64? {
        noteTerm(term)
        return lastOfFormerTerms.take()
    }

    private mutating func removeAll() {
        entries.removeAll(keepingCapacity: true)
        ids.removeAll(keepingCapacity: true)
    }

    /// Drops queued entries whose requests have ended. O(queued).
    mutating func dropAbandoned() {
        guard !entries.isEmpty else { return }
        assert(Set(ids).count == entries.count, "two queued entries have the same ID")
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

    /// Shortens the deadlines of writes that went to a former leader, so that their clients learn early that the
    /// outcome is unknown. Such a write is lost if it was not applied by the new leader's first entry, unless a member
    /// is still forwarding it.
    ///
    /// Deadlines stay unchanged after a transfer for `--leader-priority`. Such transfers cross sites, where forwarding
    /// a large write takes many round trips.
    func limitProposalsOfFormerTerms() {
        guard hasLeader, hasAppliedOwnTerm, node.applied == node.committed, health.handedOverTerm != node.term else {
            return
        }
        guard let last = proposals.takeLastRequest(before: node.term) else { return }
        pending.limitDeadlines(to: now + configuration.electionTimeout / 2) { stage in
            // This comparison relies on request IDs increasing.
            if case .write(let id, _, _) = stage { id <= last } else { false }
        }
    }

    /// Lets a client wait until the entry that the request's stage names is applied.
    func awaitApply(_ request: consuming PendingRequest) {
        guard let id = request.stage.proposal else { preconditionFailure("the request waits for no entry") }
        proposals.awaitingApply.insert(id, client: pending.insert(request))
    }

    /// Ends the wait for the entry with this request ID and type, and returns the request if a client still waited.
    func resume(proposal id: UInt64, type: EntryType) -> PendingRequest? {
        guard let client = proposals.awaitingApply.removeClient(id), let request = resume(client) else { return nil }
        let awaitedType: EntryType = if case .membershipChange = request.stage { .confChange } else { .normal }
        if awaitedType == type { return request }
        // The entry is another member's, whose request ID happens to equal one of this member's.
        awaitApply(request)
        return nil
    }

    /// Queues an entry that the member proposes itself.
    /// - Parameter entry: Encodes the entry for a given request ID.
    func propose(own: RequestsAwaitingApply.OwnProposal, until deadline: Instant, _ entry: (UInt64) -> [UInt8]) {
        assert(deadline > now, "a proposal of the member has expired before it is made")
        let id = ids.next()
        proposals.queue(entry(id), id)
        proposals.awaitingApply.insert(id, own: own, until: deadline)
    }

    /// Proposes entries that only a leader may propose. They are never queued or forwarded.
    /// - Returns: The request IDs, or nil if raft does not accept the entries now.
    @discardableResult
    func proposeAsLeader(_ messages: [(kind: ProposalKind, message: [UInt8])]) -> [UInt64]? {
        assert(!messages.isEmpty, "the leader has nothing to propose")
        guard node.isLeader || configuration.has(.revokeAsFormerLeader) else { return nil }
        let auth = applier.auth
        // The entries run as root, because a lease may hold the keys of any user.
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
