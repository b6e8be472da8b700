internal import Base
internal import MartletApply
internal import MartletAuth
internal import MartletBackend
internal import MartletEtcdProto
internal import MartletMembership
internal import Platform
internal import RaftCore

/// Handles membership changes: checks and proposes them for a client, applies them, and answers with the new member
/// list.
///
/// While no leader is known, a change waits until its client's deadline.
struct Reconfiguration {
    /// How long members must have been connected to count as healthy.
    private static let healthInterval: Duration = .seconds(5)
    /// A learner may be promoted when it has this fraction of the leader's log.
    private static let readyFraction = 0.9

    /// The membership changes that raft has not accepted yet, in arrival order. Their clients already wait in
    /// `Proposals.awaitingApply`.
    private var waiting: [ConfChange] = []
    /// The ID of the queued membership change that was proposed last. Raft drops any further change until this one is
    /// applied.
    private var proposed: UInt64?
    /// The learner promotions that have yet to be sent to the leader. Each number is a key of `forwarded`.
    private var promotions: [UInt64] = []
    /// The learner promotions that did not reach a leader. As in etcd, they are retried; this happens at the next tick.
    private var failedPromotions: [UInt64] = []
    /// The clients that wait for the leader's decision on a promotion, by the promotion's number.
    private var forwarded: [UInt64: (id: PendingID, learner: MemberID, token: String?)] = [:]
    /// Whether this member has been removed from the cluster.
    private(set) var isRemoved = false

    // MARK: 1. Requests

    /// Checks and proposes a membership change for a client.
    /// - Throws: The error for the client if the change is refused at once.
    mutating func accept(
        _ body: ClientRequest.Body, _ address: RequestToken, _ deadline: Instant, _ context: MemberContext
    ) throws(EtcdError) {
        assert(deadline > context.now, "a request that has expired is accepted")
        switch body {
        case .memberAdd(let urls, let isLearner):
            try checkPeerURLs(urls, context)
            try add(urls, isLearner: isLearner, address, deadline, context)
        case .memberRemove(let id):
            try checkRemoval(of: id, context)
            try propose(ConfChange(type: .removeNode, nodeID: id), .changed, address, deadline, context)
        case .memberUpdate(let id, let urls):
            try checkPeerURLs(urls, context)
            let json = ClusterMember(id: id, peerURLs: urls).json.text
            try propose(
                ConfChange(type: .updateNode, nodeID: id, context: Array(json.utf8)), .changed, address, deadline,
                context)
        case .memberPromote(let id, let isForwarded, let token):
            guard context.node.isLeader else {
                guard !isForwarded else { throw .notLeader }
                return forwardPromotion(of: id, token: token, address, deadline, context)
            }
            do throws(EtcdError) { try promote(id, address, deadline, context) } catch {
                countRefusedPromotion(error, context)
                throw error
            }
        default: preconditionFailure("\(body) changes no membership")
        }
    }

    private func checkPeerURLs(_ urls: [String], _ context: MemberContext) throws(EtcdError) {
        do throws(MembershipError) { try context.applier.cluster.checkPeerURLs(urls) } catch {
            throw error.clientError
        }
    }

    private mutating func add(
        _ urls: [String], isLearner: Bool, _ address: RequestToken, _ deadline: Instant, _ context: MemberContext
    ) throws(EtcdError) {
        try checkAddition(isLearner: isLearner, context)
        let id = MemberID(peerURLs: urls, token: "", unixSeconds: context.time.unixMilliseconds / 1000)
        let member = ClusterMember(id: id, peerURLs: urls, isLearner: isLearner)
        let change = ConfChange(
            type: isLearner ? .addLearnerNode : .addNode, nodeID: id, context: Array(member.json.text.utf8))
        try propose(change, .added(id), address, deadline, context)
    }

    /// Queues a promotion for forwarding to the leader, because only the leader tracks the learner's progress.
    private mutating func forwardPromotion(
        of id: MemberID, token: String?, _ address: RequestToken, _ deadline: Instant, _ context: MemberContext
    ) {
        let number = context.ids.next()
        assert(forwarded[number] == nil, "the client of promotion \(number) would get no response")
        let client = context.pending.insert(
            PendingRequest(address, .promotion(number: number, isSent: false), until: deadline))
        // The client's auth token goes to the leader in a header. It is sent only with authentication on, because only
        // then has this member verified it.
        forwarded[number] = (client, id, context.applier.auth.isEnabled ? token : nil)
        promotions.append(number)
    }

    private mutating func promote(
        _ id: MemberID, _ address: RequestToken, _ deadline: Instant, _ context: MemberContext
    ) throws(EtcdError) {
        guard let member = context.applier.cluster[id] else { throw .memberNotFound }
        guard member.isLearner else { throw .memberNotLearner }
        let progress = context.node.status.progress
        guard let learner = progress[id], let own = progress[context.localID],
            Double(learner.match.rawValue) >= Double(own.match.rawValue) * Self.readyFraction
        else { throw .learnerNotReady }
        if context.configuration.strictReconfigurationCheck, !context.applier.cluster.isReadyToPromote(id) {
            context.log(
                .warn, "rejecting member promote request; not enough healthy members",
                ["local-member-id": "\(context.localID)", "requested-member-promote-id": "\(id)"])
            throw .notEnoughStartedMembers
        }
        let json = JSON.object([
            .init("id", .number(String(id.rawValue))), .init("peerURLs", .null), .init("isPromote", .bool(true)),
        ])
        try propose(
            ConfChange(type: .addNode, nodeID: id, context: Array(json.text.utf8)), .promoted, address, deadline,
            context)
    }

    private func countRefusedPromotion(_ error: EtcdError, _ context: MemberContext) {
        if let i = context.metrics.refusedPromotions.firstIndex(where: { $0.reason == error.message }) {
            context.metrics.refusedPromotions[i].count += 1
        } else {
            context.metrics.refusedPromotions.append((error.message, 1))
        }
    }

    // MARK: 2. The strict check

    private func checkAddition(isLearner: Bool, _ context: MemberContext) throws(EtcdError) {
        guard context.configuration.strictReconfigurationCheck else { return }
        let voters = context.applier.cluster.voters
        if !isLearner, !context.applier.cluster.isReadyToAddVoter {
            context.log(
                .warn, "rejecting member add request; not enough healthy members",
                ["local-member-id": "\(context.localID)"])
            throw .notEnoughStartedMembers
        }
        // When a learner is added, even voters that cannot store entries count as healthy. A learner changes no quorum,
        // and may be meant to replace a member with a degraded disk.
        let counted = isLearner ? voters : voters.filter { !isDown($0.id, context) }
        guard voters.count > 1, healthyCount(counted, context) < RaftCluster.quorum(of: voters.count + 1) else {
            return
        }
        context.log(
            .warn,
            "rejecting member add request; local member has not been connected to all peers, reconfigure breaks active "
                + "quorum", ["local-member-id": "\(context.localID)"])
        throw .unhealthy
    }

    private func checkRemoval(of id: MemberID, _ context: MemberContext) throws(EtcdError) {
        guard context.configuration.strictReconfigurationCheck, context.applier.cluster[id]?.isLearner == false else {
            return
        }
        if !context.applier.cluster.isReadyToRemoveVoter(id) {
            context.log(
                .warn, "rejecting member remove request; not enough healthy members",
                ["local-member-id": "\(context.localID)", "requested-member-remove-id": "\(id)"])
            throw .notEnoughStartedMembers
        }
        // An unreachable member may always be removed, because it is not part of the active quorum.
        if id != context.localID, context.peers.activity(of: id) == nil { return }
        let voters = context.applier.cluster.voters
        let counted = voters.filter { !isDown($0.id, context) }
        let remaining: Int = healthyCount(counted, context) - (isDown(id, context) ? 0 : 1)
        guard remaining < RaftCluster.quorum(of: voters.count - 1) else { return }
        context.log(
            .warn,
            "rejecting member remove request; local member has not been connected to all peers, reconfigure breaks "
                + "active quorum",
            ["local-member-id": "\(context.localID)", "requested-member-remove": "\(id)"])
        throw .unhealthy
    }

    /// Returns whether a voter is unable to store entries, although it may be connected.
    private func isDown(_ id: MemberID, _ context: MemberContext) -> Bool {
        id == context.localID
            ? context.health.own.isDown : context.health.isDown(id, among: context.node.configuration.voters.ids)
    }

    /// Returns how many of `members` have been connected for at least `healthInterval`. This member always counts.
    private func healthyCount(_ members: [ClusterMember], _ context: MemberContext) -> Int {
        members.count { member in
            member.id == context.localID
                || context.peers.activity(of: member.id).map { context.now - $0 >= Self.healthInterval } ?? false
        }
    }

    // MARK: 3. Proposals

    private mutating func propose(
        _ change: ConfChange, _ answer: PendingRequest.MembershipAnswer, _ address: RequestToken,
        _ deadline: Instant, _ context: MemberContext
    ) throws(EtcdError) {
        var change = change
        change.id = context.ids.next()
        let isProposed = try submit(change, context)
        if !isProposed { waiting.append(change) }
        let stage: PendingRequest.Stage = .membershipChange(
            proposal: change.id, since: context.now, answer: answer, isProposed: isProposed)
        context.awaitApply(PendingRequest(address, stage, until: deadline))
    }

    /// Hands a membership change to raft.
    /// - Returns: False if raft can accept the change only later.
    /// - Throws: The error for the client if raft will never accept the change.
    private func submit(_ change: ConfChange, _ context: MemberContext) throws(EtcdError) -> Bool {
        do throws(ProposalError) {
            try context.node.propose(change)
            return true
        } catch {
            switch error {
            case .noLeader, .transferInProgress: return false
            default: throw EtcdError(.unavailable, "etcdserver: \(error)")
            }
        }
    }

    /// Proposes the membership changes and learner promotions that have waited for a leader. The member calls this in
    /// each iteration of its loop.
    mutating func submitWaiting(_ context: MemberContext) {
        guard context.hasLeader else { return }
        submitPromotions(context)
        submitChanges(context)
        checkInvariants()
    }

    private mutating func submitPromotions(_ context: MemberContext) {
        let promotions = promotions
        self.promotions = []
        for number in promotions {
            guard let (client, learner, token) = forwarded[number] else { continue }
            guard context.node.isLeader else {
                context.outgoing.promotions.append(
                    ForwardedPromotion(number: number, learner: learner, leader: context.node.leader, token: token))
                context.pending.move(client, to: .promotion(number: number, isSent: true))
                continue
            }
            forwarded[number] = nil
            guard let request = context.resume(client) else { continue }
            do throws(EtcdError) { try promote(learner, request.address, request.deadline, context) } catch {
                countRefusedPromotion(error, context)
                context.refuse(request, error)
            }
        }
        assert(self.promotions.isEmpty, "a promotion waits although there is a leader")
    }

    private mutating func submitChanges(_ context: MemberContext) {
        if let proposed, context.proposals.awaitingApply.contains(proposed) { return }
        proposed = nil
        // A new leader drops membership changes until it has applied the entries of earlier terms.
        guard context.hasAppliedOwnTerm else { return }
        while let change = waiting.first {
            guard let client = context.proposals.awaitingApply.client(change.id),
                case .membershipChange(_, let since, let answer, _)? = context.pending[client]?.stage
            else {
                waiting.removeFirst()
                continue
            }
            do throws(EtcdError) {
                guard try submit(change, context) else { return }
                waiting.removeFirst()
                proposed = change.id
                return context.pending.move(
                    client, to: .membershipChange(proposal: change.id, since: since, answer: answer, isProposed: true))
            } catch {
                waiting.removeFirst()
                if let request = context.resume(proposal: change.id, type: .confChange) {
                    context.refuse(request, error)
                }
            }
        }
    }

    /// Drops the queued membership changes whose requests have ended, and retries the learner promotions that did not
    /// reach a leader. The member calls this once a tick. Takes O(waiting).
    mutating func retry(_ context: MemberContext) {
        waiting.removeAll { !context.proposals.awaitingApply.contains($0.id) }
        promotions.removeAll { forwarded[$0] == nil }
        for number in exchange(&failedPromotions, with: []) {
            guard let client = forwarded[number]?.id else { continue }
            context.pending.move(client, to: .promotion(number: number, isSent: false))
            promotions.append(number)
        }
        checkInvariants()
    }

    /// Forgets a learner promotion whose request has ended.
    mutating func removePromotion(_ number: UInt64) { forwarded[number] = nil }

    private func checkInvariants() {
        assert(promotions.allSatisfy { forwarded[$0] != nil }, "a promotion would be forwarded for no client")
        assert(waiting.allSatisfy { $0.id != proposed }, "a change would be proposed twice")
        assert(Set(waiting.map(\.id)).count == waiting.count, "a change waits twice")
        assert(Set(promotions).count == promotions.count, "a promotion would be forwarded twice")
    }

    // MARK: 4. Applied changes

    /// Applies a committed membership change to the member list, and then to raft. An invalid change is passed to raft
    /// with no member ID, so it has no effect. A change that the backend already holds is skipped, because raft was
    /// started with it.
    /// - Returns: The change that was made, if any, so that the caller can update the network and other components.
    mutating func apply(_ entry: Entry, _ context: MemberContext) throws(MemberError) -> MembershipChange? {
        let applier = context.applier
        guard entry.index > applier.backend.consistentIndex else { return nil }
        precondition(
            entry.index == applier.backend.consistentIndex.next(),
            "the store lacks entries between \(applier.backend.consistentIndex) and \(entry.index)")
        var change: ConfChange
        do { change = try ConfChange(decoding: entry.data) } catch {
            throw MemberError(.corruption, "entry \(entry.index) holds no configuration change: \(error)")
        }
        var made: MembershipChange?
        var refusal: MembershipError?
        do throws(MembershipError) {
            let wanted = try MembershipChange(change)
            if context.configuration.has(.reuseRemovedID) { applier.cluster.forgetRemoval(of: change.nodeID) }
            try applier.cluster.validate(wanted, learnerLimit: context.configuration.learnerLimit)
            applier.cluster.apply(wanted, storingIn: applier.backend)
            logChange(wanted, context)
            if wanted.removes(context.localID) { leave(context) }
            made = wanted
        } catch {
            context.log(.warn, "refused a configuration change", ["index": "\(entry.index)", "error": "\(error)"])
            refusal = error
            change.nodeID = .none
        }
        do { context.confState = try context.node.applyConfChange(change) } catch {
            throw MemberError(
                .corruption, "entry \(entry.index) changes the configuration in an impossible way: \(error)")
        }
        assert(
            change.type == .updateNode
                || context.confState.voters.contains(change.nodeID)
                    == (applier.cluster[change.nodeID].map { !$0.isLearner } ?? false),
            "raft and the membership disagree on whether \(change.nodeID) votes")
        assert(
            change.type == .updateNode
                || context.confState.learners.contains(change.nodeID)
                    == (applier.cluster[change.nodeID]?.isLearner ?? false),
            "raft and the membership disagree on whether \(change.nodeID) is a learner")
        applier.backend.setConfState(context.confState)
        applier.backend.setConsistentIndex(entry.index, term: entry.term)
        answer(change.id, refusal, context)
        return made
    }

    /// Replays a membership change on a database that was copied from another member. Raft already has the change. A
    /// change that was refused the first time is refused again.
    static func reapply(_ entry: Entry, _ context: MemberContext) {
        precondition(entry.index <= context.node.applied, "raft has not applied the change of entry \(entry.index)")
        let applier = context.applier
        guard entry.index > applier.backend.consistentIndex else { return }
        precondition(
            entry.index == applier.backend.consistentIndex.next(),
            "the store lacks entries between \(applier.backend.consistentIndex) and \(entry.index)")
        if let change = try? ConfChange(decoding: entry.data), let wanted = try? MembershipChange(change),
            (try? applier.cluster.validate(wanted, learnerLimit: context.configuration.learnerLimit)) != nil
        {
            applier.cluster.apply(wanted, storingIn: applier.backend)
        }
        applier.backend.setConsistentIndex(entry.index, term: entry.term)
    }

    private func logChange(_ change: MembershipChange, _ context: MemberContext) {
        let cluster = "\(context.clusterID)"
        let local = "\(context.localID)"
        switch change {
        case .add(let member):
            context.log(
                .info, "added member",
                [
                    "cluster-id": cluster, "local-member-id": local, "added-peer-id": "\(member.id)",
                    "added-peer-peer-urls": "\(member.peerURLs)",
                ])
        case .promote(let id):
            context.log(
                .info, "promote member",
                ["cluster-id": cluster, "local-member-id": local, "promoted-member-id": "\(id)"])
        case .remove(let id):
            context.log(
                .info, "removed member",
                ["cluster-id": cluster, "local-member-id": local, "removed-remote-peer-id": "\(id)"])
        case .updatePeerURLs(let id, let urls):
            context.log(
                .info, "updated member",
                [
                    "cluster-id": cluster, "local-member-id": local, "updated-remote-peer-id": "\(id)",
                    "updated-remote-peer-urls": "\(urls)",
                ])
        }
    }

    /// Records that this member has been removed, as shown by an applied change, a snapshot or a peer's report.
    mutating func leave(_ context: MemberContext) {
        guard !isRemoved else { return }
        isRemoved = true
        context.log(
            .error, "the member has been permanently removed from the cluster",
            ["local-member-id": "\(context.localID)", "cluster-id": "\(context.clusterID)"])
        context.log(
            .error, "data-dir used by this member must be removed",
            ["data-dir": context.configuration.dataDirectory])
    }

    // MARK: 5. Responses

    /// Answers the client of the change with this ID, which has been applied or refused.
    private func answer(_ id: UInt64, _ refusal: MembershipError?, _ context: MemberContext) {
        guard let request = context.resume(proposal: id, type: .confChange),
            case .membershipChange(_, _, let answer, _) = request.stage
        else { return }
        let address = request.address
        if let refusal {
            if answer == .promoted { countRefusedPromotion(refusal.clientError, context) }
            return context.responses.refuse(address, refusal.clientError)
        }
        if answer == .promoted { context.metrics.learnerPromotions += 1 }
        respond(answer, to: address, context)
    }

    /// Handles the leader's decision on a forwarded promotion.
    mutating func forwardedAnswer(_ number: UInt64, _ error: EtcdError?, _ context: MemberContext) {
        assert(!promotions.contains(number), "promotion \(number) has not been forwarded yet")
        if let error, error == .timeout || error == .notLeader || error.code == .unknown {
            return failedPromotions.append(number)
        }
        guard let (client, learner, _) = forwarded.removeValue(forKey: number),
            let address = context.resume(client)?.address
        else { return }
        if let error { return context.responses.refuse(address, error) }
        var response = Etcdserverpb_MemberPromoteResponse()
        response.header = context.clusterHeader
        response.members = context.listedMembers
        // The leader's answer may arrive before this member has applied the promotion.
        for i in response.members.indices where response.members[i].id == learner.rawValue {
            response.members[i].isLearner = false
        }
        context.answer(response, to: address)
    }

    private func respond(
        _ answer: PendingRequest.MembershipAnswer, to address: RequestToken, _ context: MemberContext
    ) {
        let members = context.listedMembers
        switch answer {
        case .added(let id):
            assert(context.applier.cluster[id] != nil, "the response lacks member \(id), which was added")
            var response = Etcdserverpb_MemberAddResponse()
            response.header = context.clusterHeader
            if let member = context.applier.cluster[id] { response.member = member.message }
            response.members = members
            context.answer(response, to: address)
        case .changed, .promoted:
            // The responses to remove, update and promote have the same fields: a header, and the members.
            var response = Etcdserverpb_MemberRemoveResponse()
            response.header = context.clusterHeader
            response.members = members
            context.answer(response, to: address)
        }
    }
}

extension MembershipChange {
    fileprivate func removes(_ id: MemberID) -> Bool {
        if case .remove(id) = self { true } else { false }
    }
}

extension ClusterMember {
    var message: Etcdserverpb_Member {
        var member = Etcdserverpb_Member()
        member.id = id.rawValue
        member.name = name
        member.peerUrls = peerURLs
        member.clientUrls = clientURLs
        member.isLearner = isLearner
        return member
    }
}

extension MembershipError {
    /// The error that a client gets for this refusal.
    var clientError: EtcdError {
        switch self {
        case .idRemoved, .idNotFound: .memberNotFound
        case .idExists: .memberExists
        case .peerURLExists: .peerURLExists
        case .memberNotLearner: .memberNotLearner
        case .tooManyLearners: .tooManyLearners
        case .badPeerURLs: .badMemberURLs
        case .malformedRecord, .malformedVersion: EtcdError(.unknown, description)
        }
    }
}
