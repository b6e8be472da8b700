internal import Base

/// The kind of a campaign.
enum CampaignType {
    case preElection
    case election
    /// A campaign that the leader has requested for a leadership transfer. Voters grant it despite their leader leases.
    case transfer

    /// The `context` that marks a vote request as part of a leadership transfer.
    static let transferContext = Array("CampaignTransfer".utf8)
}

extension Raft {
    /// Starts a campaign, unless this node is the leader, cannot be promoted, or has unapplied configuration changes.
    mutating func hup(_ campaign: CampaignType) {
        if role == .leader { return debug("\(id) ignoring MsgHup because already leader") }
        if !isPromotable { return warn("\(id) is unpromotable and can not campaign") }
        // With an outdated configuration the node could win with a majority that is no longer a quorum.
        if hasUnappliedConfChanges {
            return warn(
                "\(id) cannot campaign at term \(term) since there are still pending configuration changes to apply")
        }
        info("\(id) is starting a new election at term \(term)")
        self.campaign(campaign)
    }

    private var hasUnappliedConfChanges: Bool {
        var next = log.applied.next()
        let end = log.committed.next()
        let page = config.maxCommittedSizePerReady == 0 ? config.maxSizePerMessage : config.maxCommittedSizePerReady
        while next < end {
            guard let entries = try? log.slice(from: next, to: end, maxSize: page), let last = entries.last else {
                preconditionFailure("committed entries from \(next) on were compacted before they were applied")
            }
            if entries.contains(where: { $0.type != .normal && $0.index != deferredConfChange }) { return true }
            next = last.index.next()
        }
        return false
    }

    private mutating func campaign(_ campaign: CampaignType) {
        assert(isPromotable, "only a voter campaigns")
        let request: MessageType
        let requestTerm: Term
        if campaign == .preElection {
            becomePreCandidate()
            request = .preVote
            requestTerm = term.next()
        } else {
            becomeCandidate()
            request = .vote
            requestTerm = term
        }
        let last = log.last
        for voter in tracker.configuration.voters.ids {
            if voter == id {
                // A candidate's vote for itself counts only once it is durable, like any other vote.
                sendAfterAppend(Message(type: request.voteResponse, to: id, term: requestTerm))
                continue
            }
            info(
                "\(id) [logterm: \(last.term), index: \(last.index)] sent \(request.name) request to \(voter) at term \(term)"
            )
            var message = Message(
                type: request, to: voter, from: id, term: requestTerm, logTerm: last.term, index: last.index)
            if campaign == .transfer { message.context = CampaignType.transferContext }
            if request.waitsForAppend {
                // Send the request only once the new term is durable. Otherwise a candidate could restart in its former
                // term, and request and win the same votes again.
                sendAfterAppend(message)
            } else {
                trace(.sent(message))
                messages.append(message)
            }
        }
    }

    /// Responds to a vote or pre-vote request.
    mutating func handleVoteRequest(_ m: Message) {
        // A vote cannot be changed within its term, and a node that has a leader grants no new one. A pre-vote for a
        // later term is no commitment.
        let canVote =
            vote == m.from || (vote == .none && leader == .none) || (m.type == .preVote && m.term > term)
        let last = log.last
        let isUpToDate = log.isUpToDate(EntryID(term: m.logTerm, index: m.index))
        let granted = (canVote || has(.voteTwice)) && (isUpToDate || has(.voteForStaleLog))
        info(
            "\(id) [logterm: \(last.term), index: \(last.index), vote: \(vote)] \(granted ? "cast" : "rejected") \(m.type.name) \(granted ? "for" : "from") \(m.from) [logterm: \(m.logTerm), index: \(m.index)] at term \(term)"
        )
        // Send no rejection in term zero: a vote response must carry a term, and this node has none yet.
        if !granted && term == .zero { return }
        // A granted response carries the requested term, which for a pre-vote is a term that this node has not entered.
        sendAfterAppend(
            Message(type: m.type.voteResponse, to: m.from, term: granted ? m.term : term, reject: !granted))
        if granted && m.type == .vote {
            assert(m.term == term, "a vote for term \(m.term) is granted in term \(term)")
            assert(vote == .none || vote == m.from || has(.voteTwice), "a second vote is granted in term \(term)")
            electionElapsed = 0
            vote = m.from
            trace(.voted(term: term, candidate: vote))
        } else if config.ordersCampaigns && role != .leader {
            if granted { backOff() } else if !isUpToDate { scheduleCampaign(after: m.from) }
        }
    }

    /// Counts a response to this candidate's vote requests.
    mutating func handleVoteResponse(_ m: Message) {
        if m.reject {
            preVoteRetries = 0
            info("\(id) received \(m.type.name) rejection from \(m.from) at term \(term)")
        } else {
            info("\(id) received \(m.type.name) from \(m.from) at term \(term)")
        }
        assert(role == .preCandidate || m.term == term, "a vote of term \(m.term) is counted in term \(term)")
        tracker.recordVote(m.from, granted: !m.reject)
        let tally = tracker.tally()
        info("\(id) has received \(tally.granted) \(m.type.name) votes and \(tally.rejected) vote rejections")
        switch tally.result {
        case .pending: break
        case .lost: becomeFollower(term, leader: .none)
        case .won:
            if role == .preCandidate {
                campaign(.election)
            } else {
                becomeLeader()
                broadcastAppend()
            }
        }
    }
}

extension MessageType {
    var voteResponse: MessageType { self == .preVote ? .preVoteResponse : .voteResponse }
}
