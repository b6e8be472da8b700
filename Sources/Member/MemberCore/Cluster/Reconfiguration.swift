internal import Base
internal import MartletApply
internal import MartletAuth
internal import MartletBackend
internal import MartletEtcdProto
internal import MartletMembership
internal import Platform
internal import RaftCore

/// Handles membership changes: takes them from clients, applies them, and answers with the new member list.
/// ``MembershipChangeQueue`` checks and proposes them in between.
///
/// While no leader is known, a change waits until its client's deadline.
struct Reconfiguration {
    /// A learner may be promoted when it has this fraction of the leader's log.
    private static let readyFraction: Double = 0.9

    private struct Promotion {
        var client: PendingID
        var learner: MemberID
        /// The client's auth token, for a leader that runs etcd.
        var token: String?
        /// Whether another member has sent the request. If so, it is not forwarded again.
        var isFromPeer: Bool
        var arrival: Instant
    }

    /// The learner promotions that wait for a decision, by their numbers. Only the leader can decide, because it alone
    /// tracks the learner's progress.
    private var promotions: [UInt64: Promotion] = [:]
    /// The numbers of the promotions that have yet to be sent to the leader, or to get their turn if this member leads.
    private var unsentPromotions: [UInt64] = []
    /// The learner promotions that did not reach a leader. As in etcd, they are retried; this happens at the next tick.
    private var failedPromotions: [UInt64] = []
    /// Whether this member has been removed from the cluster.
    private(set) var isRemoved = false

    // MARK: 1. Requests

    /// Returns whether a request must wait for a read index before `accept`, so that it is checked against the current
    /// membership.
    /// - Throws: The error for the client if no read index can come, and the known membership forbids the change.
    static func needsReadIndex(_ body: ClientRequest.Body, _ context: MemberContext) throws(EtcdError) -> Bool {
        switch body {
        case .memberAdd, .memberRemove: break
        case .memberPromote: return context.configuration.strictReconfigurationCheck
        default: return false
        }
        guard context.configuration.strictReconfigurationCheck else { return false }
        let wanted: MembershipChange = try change(requestedBy: body, context).wanted
        let voters: [MemberID] = context.confState.voters
        let connected: Int = context.reachableVoters.count + (voters.contains(context.localID) ? 1 : 0)
        if connected < RaftCluster.quorum(of: voters.count) {
            try ReconfigurationCheck.checkAsReceiver(wanted, context)
        }
        return true
    }

    /// Queues a client's membership change.
    /// - Throws: The error for the client if the change is refused at once.
    mutating func accept(
        _ body: ClientRequest.Body, _ address: RequestToken, _ deadline: Instant, _ context: MemberContext
    ) throws(EtcdError) {
        assert(deadline > context.now, "a request that has expired is accepted")
        guard case .memberPromote(let learner, let isFromPeer, let token) = body else {
            var (change, wanted) = try Self.change(requestedBy: body, context)
            change.id = context.ids.next()
            let answer: PendingRequest.MembershipAnswer =
                if case .add = wanted { .added(change.nodeID) } else { .changed }
            let stage: PendingRequest.Stage = .membershipChange(
                proposal: change.id, since: context.now, answer: answer, isProposed: false)
            context.awaitApply(PendingRequest(address, stage, until: deadline))
            return context.membershipChanges.append(change, meaning: wanted, context)
        }
        let number = context.ids.next()
        assert(promotions[number] == nil, "the client of promotion \(number) would get no response")
        let client = context.pending.insert(
            PendingRequest(address, .promotion(number: number, isSent: false), until: deadline))
        // The client's auth token goes to the leader in a header. It is sent only with authentication on, because only
        // then has this member verified it.
        promotions[number] = Promotion(
            client: client, learner: learner, token: context.applier.auth.isEnabled ? token : nil,
            isFromPeer: isFromPeer, arrival: context.now)
        unsentPromotions.append(number)
    }

    /// Returns the entry's content for an addition, a removal or an update, still without a request ID.
    private static func change(
        requestedBy body: ClientRequest.Body, _ context: MemberContext
    ) throws(EtcdError) -> (change: ConfChange, wanted: MembershipChange) {
        switch body {
        case .memberAdd(let urls, let isLearner):
            try checkPeerURLs(urls, context)
            let id = MemberID(peerURLs: urls, token: "", unixSeconds: context.time.unixMilliseconds / 1000)
            let member = ClusterMember(id: id, peerURLs: urls, isLearner: isLearner)
            let json: [UInt8] = Array(member.json.text.utf8)
            return (ConfChange(type: isLearner ? .addLearnerNode : .addNode, nodeID: id, context: json), .add(member))
        case .memberRemove(let id): return (ConfChange(type: .removeNode, nodeID: id), .remove(id))
        case .memberUpdate(let id, let urls):
            try checkPeerURLs(urls, context)
            let json: [UInt8] = Array(ClusterMember(id: id, peerURLs: urls).json.text.utf8)
            return (ConfChange(type: .updateNode, nodeID: id, context: json), .updatePeerURLs(id, urls))
        default: preconditionFailure("\(body) is no addition, removal or update of a member")
        }
    }

    private static func checkPeerURLs(_ urls: [String], _ context: MemberContext) throws(EtcdError) {
        do throws(MembershipError) { try context.applier.cluster.checkPeerURLs(urls) } catch {
            throw error.clientError
        }
    }

    // MARK: 2. Proposals

    /// Proposes the membership changes and learner promotions whose turn has come. The member calls this in each
    /// iteration of its loop.
    mutating func submitWaiting(_ context: MemberContext) {
        context.membershipChanges.submit(context)
        if unsentPromotions.isEmpty { return }
        for number in exchange(&unsentPromotions, with: []) {
            if let promotion = promotions[number] { submit(promotion, number, context) }
        }
        checkInvariants()
    }

    private mutating func submit(_ promotion: Promotion, _ number: UInt64, _ context: MemberContext) {
        if context.node.acceptsConfChange,
            !context.configuration.strictReconfigurationCheck
                || ReconfigurationCheck.isLeaderInformed(since: promotion.arrival, context)
        {
            promotions[number] = nil
            guard let request = context.resume(promotion.client) else { return }
            do throws(EtcdError) { try promote(promotion.learner, for: request, context) } catch {
                countRefusedPromotion(error, context)
                context.refuse(request, error)
            }
        } else if promotion.isFromPeer, !context.node.isLeader {
            promotions[number] = nil
            context.refuse(promotion.client, .notLeader)
        } else if context.node.isLeader || !context.hasLeader {
            unsentPromotions.append(number)
        } else {
            context.outgoing.promotions.append(
                ForwardedPromotion(
                    number: number, learner: promotion.learner, leader: context.node.leader, token: promotion.token))
            context.pending.move(promotion.client, to: .promotion(number: number, isSent: true))
        }
    }

    /// Checks a promotion and appends it to the log. This member must be a leader that has applied all earlier changes.
    private func promote(_ id: MemberID, for request: PendingRequest, _ context: MemberContext) throws(EtcdError) {
        guard let member = context.applier.cluster[id] else { throw .memberNotFound }
        guard member.isLearner else { throw .memberNotLearner }
        let progress = context.node.status.progress
        guard let learner = progress[id], let own = progress[context.localID],
            Double(learner.match.rawValue) >= Double(own.match.rawValue) * Self.readyFraction
        else { throw .learnerNotReady }
        if context.configuration.strictReconfigurationCheck {
            try ReconfigurationCheck.checkAsLeader(.promote(id), context)
        }
        let json = JSON.object([
            .init("id", .number(String(id.rawValue))), .init("peerURLs", .null), .init("isPromote", .bool(true)),
        ])
        var change = ConfChange(type: .addNode, nodeID: id, context: Array(json.text.utf8))
        change.id = context.ids.next()
        do throws(ProposalError) { try context.node.propose(change) } catch {
            throw EtcdError(.unavailable, "etcdserver: \(error)")
        }
        let stage: PendingRequest.Stage = .membershipChange(
            proposal: change.id, since: context.now, answer: .promoted, isProposed: true)
        context.awaitApply(PendingRequest(request.address, stage, until: request.deadline))
    }

    private func countRefusedPromotion(_ error: EtcdError, _ context: MemberContext) {
        if let i = context.metrics.refusedPromotions.firstIndex(where: { $0.reason == error.message }) {
            context.metrics.refusedPromotions[i].count += 1
        } else {
            context.metrics.refusedPromotions.append((error.message, 1))
        }
    }

    /// Drops the queued membership changes whose requests have ended, and retries the learner promotions that did not
    /// reach a leader. The member calls this once a tick. Takes O(waiting).
    mutating func retry(_ context: MemberContext) {
        context.membershipChanges.dropEnded(context)
        unsentPromotions.removeAll { promotions[$0] == nil }
        for number in exchange(&failedPromotions, with: []) {
            guard let client = promotions[number]?.client else { continue }
            context.pending.move(client, to: .promotion(number: number, isSent: false))
            unsentPromotions.append(number)
        }
        checkInvariants()
    }

    /// Forgets a learner promotion whose request has ended.
    mutating func removePromotion(_ number: UInt64) { promotions[number] = nil }

    private func checkInvariants() {
        assert(unsentPromotions.allSatisfy { promotions[$0] != nil }, "a promotion would be forwarded for no client")
        assert(Set(unsentPromotions).count == unsentPromotions.count, "a promotion would be forwarded twice")
    }

    // MARK: 3. Applied changes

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
        let formerVoters: [MemberID] = context.node.configuration.voters.ids
        let wasLeader: Bool = context.node.isLeader
        do { context.confState = try context.node.applyConfChange(change) } catch {
            throw MemberError(
                .corruption, "entry \(entry.index) changes the configuration in an impossible way: \(error)")
        }
        context.health.votersChanged(from: formerVoters, to: context.node.configuration.voters.ids, isLeader: wasLeader)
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

    // MARK: 4. Responses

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
        assert(!unsentPromotions.contains(number), "promotion \(number) has not been forwarded yet")
        if let error, error == .timeout || error == .notLeader || error.code == .unknown {
            return failedPromotions.append(number)
        }
        guard let promotion = promotions.removeValue(forKey: number),
            let address = context.resume(promotion.client)?.address
        else { return }
        if let error { return context.responses.refuse(address, error) }
        var response = Etcdserverpb_MemberPromoteResponse()
        response.header = context.clusterHeader
        response.members = context.listedMembers
        // The leader's answer may arrive before this member has applied the promotion.
        for i in response.members.indices where response.members[i].id == promotion.learner.rawValue {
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
