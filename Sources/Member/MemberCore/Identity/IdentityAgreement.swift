internal import Base
internal import MartletApply
internal import MartletMVCC
internal import MartletMembership
internal import Platform
internal import RaftCore

/// Gets a ``ClusterIdentity`` for the member, and keeps the member apart from peers that have another one.
///
/// The member passes its peers' statuses to `received`, asks `admits` and `maySend` about each raft message, and calls
/// `update` once in each iteration. docs/internals/consensus.md gives the reasons for the rules.
struct IdentityAgreement {
    /// How long the member waits before it tries again to store its record.
    private static let storeRetryInterval: Duration = .seconds(1)
    /// The wait before a new ballot grows by an election timeout with each round, up to this many.
    private static let longestBackoff: UInt64 = 10

    /// The member's current record. An identity in it binds the member at once, even before it is durable.
    private var record: IdentityRecord
    /// The record that is durable. Peers see only this one.
    private var stored: IdentityRecord
    private var isStoring: Bool = false
    /// The time at which a failed write of the record is repeated, or nil if the last write has succeeded.
    private var nextStore: Instant?
    private var stage: IdentityStatus.Stage = .blank
    /// Whether the member's log was empty at the start, so that it has to get all its data from a leader.
    private let isJoining: Bool
    private var announced: IdentityStatus?
    /// The latest status of each peer. Members of etcd, and of Martlet before 0.7.0, have none.
    private var peers: [MemberID: IdentityStatus] = [:]
    /// The peers that have another identity or another origin than this member, ordered by ID.
    private var foreign: [MemberID] = []
    /// The last ballot that this member has seen, and since when it has waited for that ballot to succeed.
    private var awaited: (ballot: IdentityRecord.Ballot, since: Instant)?
    private var hasNews: Bool = true
    private var hasLoggedWait: Bool = false
    private let random: UInt64

    init(_ restored: RestoredMember) {
        record = restored.identity
        stored = restored.identity
        random = restored.identityRandom
        isJoining = restored.node.lastIndex == .zero
    }

    var identity: ClusterIdentity? { stored.identity }

    /// Whether the member may ask for votes. Without an identity a new cluster elects no leader, and so takes no write.
    var mayCampaign: Bool { stage == .history || stored.identity != nil }

    /// The revision with which the member was bootstrapped or restored, as long as it has no history.
    private var origin: Int64? { if case .initial(let revision) = stage { revision } else { nil } }

    func isForeign(_ peer: MemberID) -> Bool { foreign.contains(peer) }

    /// The peers that have another identity than this member, ordered by ID. They need not be in its member list: a
    /// cluster that is bootstrapped again does not know the members that were added to the former one.
    var foreignMembers: [(member: MemberID, identity: ClusterIdentity)] {
        foreign.compactMap { id in peers[id]?.record.identity.map { (id, $0) } }
    }

    // MARK: - Events

    /// Records a peer's status, or nil if the peer runs a program that sends none.
    mutating func received(_ status: IdentityStatus?, from peer: MemberID, _ context: MemberContext) {
        peers[peer] = status
        hasNews = true
        findForeignPeers(context)
    }

    /// Handles the end of a write that `update` has requested.
    mutating func stored(_ written: IdentityRecord, error: DiskError?, _ context: MemberContext) {
        assert(isStoring, "a record was stored without a request")
        isStoring = false
        hasNews = true
        if let error {
            if nextStore == nil { context.log(.warn, "cannot store the cluster's identity", ["error": "\(error)"]) }
            nextStore = context.now + Self.storeRetryInterval
            return
        }
        nextStore = nil
        stored = written
        if let identity = written.identity {
            context.log(.info, "stored the cluster's identity", ["cluster-identity": "\(identity)"])
        }
    }

    /// Returns whether a peer's message may be passed to raft. A dropped message counts as lost, and raft repeats it.
    mutating func admits(_ message: Message, _ context: MemberContext) -> Bool {
        if isForeign(message.from) { return false }
        guard !mayCampaign, [.append, .heartbeat, .snapshot].contains(message.type), let leader = peers[message.from]
        else { return true }
        // Until a member has applied its initial entries, it cannot compare its origin with the leader's.
        guard isJoining || stage != .blank else { return false }
        // A member takes its leader's identity before the first of its entries, so that no crash separates the two.
        if record.identity == nil, let chosen = leader.record.identity { adopt(chosen, context) }
        // A status without history and without an identity is outdated, because such a member does not campaign.
        return record.identity == nil && leader.stage == .history
    }

    func maySend(_ message: Message) -> Bool {
        !isForeign(message.to) && (mayCampaign || message.type != .vote && message.type != .preVote)
    }

    // MARK: - Agreement

    /// Continues the agreement, and announces the member's status to its peers if it has changed.
    /// - Parameter records: Receives a record to make durable. The caller reports the result to ``stored(_:error:_:)``.
    mutating func update(hasTicked: Bool, storing records: inout [IdentityRecord], _ context: MemberContext) {
        if stage != .history { updateStage(context) }
        guard hasNews || hasTicked || !mayCampaign else { return }
        hasNews = false
        if record.identity == nil {
            switch stage {
            case .blank: break
            case .initial: agreeInNewCluster(context)
            case .history: agreeInRunningCluster(context)
            }
        }
        let status = IdentityStatus(stored, stage: stage)
        if status != announced {
            announced = status
            context.outgoing.identityStatuses.append(status)
        }
        guard record != stored, !isStoring, context.now >= nextStore ?? context.now else { return }
        isStoring = true
        records.append(record)
    }

    private mutating func updateStage(_ context: MemberContext) {
        // The entries that a bootstrap or a restore writes have term 1, and the first election has term 2. Only durable
        // entries count, so that no crash takes the history from a member that has agreed because it had one.
        if let term = try? context.node.term(at: context.node.stableIndex), term > Term(1) {
            stage = .history
        } else if stage == .blank, !isJoining, context.node.applied == context.node.committed {
            let revision = context.applier.store.currentRevision
            stage = .initial(revision: revision)
            // The file is left over if a restore has replaced only the WAL and the backend in this directory.
            if record.identity?.began(at: revision) == false {
                record = IdentityRecord(cluster: record.cluster, member: record.member)
                stored = record
            }
        } else {
            return
        }
        hasNews = true
        findForeignPeers(context)
    }

    /// Agrees with a majority of the initial voters, which all begin with the same revision.
    private mutating func agreeInNewCluster(_ context: MemberContext) {
        let voters = context.node.configuration.voters.ids
        guard voters.contains(context.localID) else { return }
        let others = voters.filter { !isForeign($0) }.compactMap { peers[$0] }
        if let proposal = record.accepted?.identity, others.contains(where: { $0.record.identity == proposal }) {
            return adopt(proposal, context)
        }
        let connected = others.filter { context.peers.activity(of: $0.record.member) != nil }
        // A peer that is further along can lead this member. Its identity is not adopted before then: members that have
        // lost their directories could otherwise elect each other under the identity of the data that they lack.
        if let elder = connected.first(where: { $0.stage == .history || $0.record.identity != nil }) {
            return awaitLeadership(of: elder, context)
        }
        let quorum = RaftCluster.quorum(of: voters.count)
        let candidates = others.filter { $0.stage == stage && $0.record.identity == nil }.map(\.record)
        for other in candidates { record.observe(other) }
        let present = candidates.map(\.member).filter { context.peers.activity(of: $0) != nil }
        if present.count + 1 >= quorum { beginBallotIfDue(place: present.count { $0 < context.localID }, context) }
        advance(with: candidates, quorum: quorum, context)
    }

    /// Agrees with every member of a cluster that was bootstrapped without an identity. A majority would not do: the
    /// identity is not in the log, so a majority of a later membership may know nothing of an earlier agreement.
    private mutating func agreeInRunningCluster(_ context: MemberContext) {
        let members = context.applier.cluster.members
        let others = members.compactMap { peers[$0.id]?.record }
        if let chosen = peers[context.node.leader]?.record.identity ?? others.compactMap(\.identity).first {
            return adopt(chosen, context)
        }
        for other in others { record.observe(other) }
        // Only a leader that has applied an entry of its own term is sure to know the current membership.
        guard context.node.isLeader, context.hasAppliedOwnTerm, context.applier.cluster.local != nil else { return }
        let quorum = context.configuration.has(.chooseIdentityAlone) ? 1 : members.count
        guard others.count + 1 >= quorum else { return }
        beginBallotIfDue(place: 0, context)
        advance(with: others, quorum: quorum, context)
    }

    private mutating func awaitLeadership(of elder: IdentityStatus, _ context: MemberContext) {
        guard elder.stage == .history, !exchange(&hasLoggedWait, with: true) else { return }
        context.log(
            .info, "this member is new, and waits for a leader among the members that have run before",
            ["local-member-id": "\(context.localID)", "remote-peer-id": "\(elder.record.member)"])
    }

    /// Begins a ballot once another member's has had its time. That time grows with the rounds, so that members with
    /// slow disks stop superseding each other.
    /// - Parameter place: The number of members that should try before this one.
    private mutating func beginBallotIfDue(place: Int, _ context: MemberContext) {
        guard !record.isProposer else { return }
        let since = awaited.flatMap { $0.ballot == record.promised ? $0.since : nil } ?? context.now
        awaited = (record.promised, since)
        let timeouts = place + Int(min(record.promised.round, Self.longestBackoff))
        if context.now - since >= context.configuration.electionTimeout * timeouts { record.beginBallot() }
    }

    private mutating func advance(with others: [IdentityRecord], quorum: Int, _ context: MemberContext) {
        let fresh = ClusterIdentity(unixMilliseconds: context.time.unixMilliseconds, random: random, origin: origin)
        record.advance(with: others, quorum: quorum, fresh: fresh)
        findForeignPeers(context)
    }

    private mutating func adopt(_ chosen: ClusterIdentity, _ context: MemberContext) {
        record.adopt(chosen)
        findForeignPeers(context)
    }

    // MARK: - Peers with another identity

    private func isForeign(_ peer: IdentityStatus) -> Bool {
        guard record.identity == nil, let origin else { return record.conflicts(with: peer.record) }
        return peer.hasOtherOrigin(than: origin)
    }

    private mutating func findForeignPeers(_ context: MemberContext) {
        let known = foreign
        foreign = peers.filter { isForeign($0.value) }.keys.sorted()
        for peer in foreign where !known.contains(peer) {
            context.log(
                .error, "a peer belongs to another cluster with the same ID; the two share no data",
                [
                    "local-member-id": "\(context.localID)",
                    "local-cluster-identity": record.identity?.description ?? "none",
                    "local-revision": "\(context.applier.store.currentRevision)", "remote-peer-id": "\(peer)",
                    "remote-cluster-identity": peers[peer]?.record.identity?.description ?? "none",
                    "advice": "members were bootstrapped or restored without the others, or from different snapshots. "
                        + "An identity begins with the time of its creation, so the earlier one has the original "
                        + "data. Delete no data directory yet, and run `martletctl doctor`",
                ])
        }
    }
}
