internal import Base
internal import MartletApply
internal import MartletMembership
internal import Platform
internal import RaftCore

/// Checks incoming raft messages before raft sees them, and annotates and coalesces the outgoing ones.
struct PeerMessages {
    private var commitIndexes = CommitIndexCoalescer()
    var proposalsAwaitingLeader = ProposalsAwaitingLeader()
    private var lostLog: LostLogCheck = LostLogCheck()
    private var forkedLog: ForkedLogCheck = ForkedLogCheck()
    private var contention: HeartbeatContention
    /// The time of the last heartbeat from the leader that this member follows.
    private(set) var lastHeartbeat: Instant?

    init(_ configuration: MemberConfiguration) {
        contention = HeartbeatContention(limit: configuration.heartbeatInterval * 2)
    }

    /// The time at which a delayed message with a new commit index must be sent, or nil if there is none.
    var due: Instant? { commitIndexes.due }

    // MARK: To peers

    /// Queues a raft message, other than a snapshot, to be sent at the end of this iteration of the member's loop.
    mutating func send(_ message: Message, _ context: MemberContext) {
        assert(message.type != .snapshot, "a snapshot would leave without its database")
        assert(message.to != context.localID, "the network cannot deliver a member's message to itself")
        if message.type == .heartbeat { checkHeartbeat(to: message.to, context) }
        var message = message
        context.health.stamp(&message)
        context.leaderLease.stamp(&message, context)
        context.outgoing.messages.append(message)
    }

    private mutating func checkHeartbeat(to peer: MemberID, _ context: MemberContext) {
        guard let exceeded = contention.observe(peer, at: context.now) else { return }
        context.metrics.heartbeatsFailed += 1
        context.log(
            .warn,
            "leader failed to send out heartbeat on time; took too long, leader is overloaded likely from slow disk",
            [
                "to": "\(peer)", "heartbeat-interval": "\(context.configuration.heartbeatInterval)",
                "expected-duration": "\(contention.limit)", "exceeded-duration": "\(exceeded)",
            ])
    }

    /// Stops delaying commit indexes to a peer that is being removed, because it must learn of its removal at once.
    mutating func removing(_ peer: MemberID, at now: Instant) { commitIndexes.asked(peer, at: now) }

    mutating func leaderChanged() {
        contention.reset()
        lastHeartbeat = nil
        commitIndexes.reset()
        assert(due == nil, "a commit index of the former leader is still held")
    }

    /// Thins out the outgoing messages. Some that carry only a commit index are delayed, and only the last append
    /// response to each peer is kept.
    mutating func reduce(_ messages: inout [Message], at now: Instant) {
        commitIndexes.filter(&messages, at: now)
        guard messages.count(where: { $0.type == .appendResponse }) > 1 else { return }
        var answered: [MemberID] = []
        var kept: [Message] = []
        kept.reserveCapacity(messages.count)
        for message in messages.reversed() {
            if message.type == .appendResponse {
                if answered.contains(message.to) { continue }
                answered.append(message.to)
            }
            kept.append(message)
        }
        kept.reverse()
        messages = kept
    }

    // MARK: From peers

    /// Checks a message and hands it to raft.
    /// - Parameter type: The type of message to drop because the member has no memory for it. Raft treats such messages
    ///   as lost.
    mutating func receive(_ message: Message, dropping type: MessageType? = nil, _ context: MemberContext) {
        if context.applier.cluster.isRemoved(message.from) {
            return context.log(
                .warn, "rejected Raft message from removed member",
                ["local-member-id": "\(context.localID)", "removed-member-id": "\(message.from)"])
        }
        guard message.to == context.localID else {
            return context.log(
                .warn, "rejected Raft message to mismatch member",
                ["local-member-id": "\(context.localID)", "mismatch-member-id": "\(message.to)"])
        }
        if message.type == type {
            return context.health.received(message, in: context.node.term, at: context.now)
        }
        let readable: [Entry]?
        do throws(MessageRefusal) { readable = try Self.admit(message, context) } catch {
            return context.log(
                .warn, "refused a Raft message", ["from": "\(message.from)", "error": "\(error)"])
        }
        if message.type == .propose || message.type == .readIndex {
            commitIndexes.asked(message.from, at: context.now)
        }
        var message = message
        if let readable { message.entries = readable }
        if context.membershipChanges.intercept(&message, context) { return }
        context.leaderLease.receive(&message, context)
        do throws(StepError) {
            try context.node.step(message)
            context.health.received(message, in: context.node.term, at: context.now)
            if message.type == .append { forkedLog.appendReceived(message, context) }
            if message.type == .heartbeat {
                lostLog.heartbeatAccepted()
                if message.from == context.node.leader { lastHeartbeat = context.now }
            }
        } catch {
            switch error {
            case .commitOutOfRange(let commit, let last):
                lostLog.heartbeatRefused(commit: commit, lastIndex: last, context)
            case .proposal(let reason):
                if proposalsAwaitingLeader.hold(message, refusedFor: reason, context) { return }
                // Dropping a forwarded proposal is safe: the follower's client retries, or its deadline ends the
                // request.
                context.log(.debug, "dropped a forwarded proposal", ["error": "\(error)"])
            // This is no error: a member that was removed, or is not added yet, can still respond.
            case .peerNotFound: break
            default:
                context.log(.warn, "refused a Raft message", ["from": "\(message.from)", "error": "\(error)"])
            }
        }
    }

    /// The maximum number of terms by which a message may be ahead of this member. A cluster that elects a leader every
    /// second needs a century for that many. The limit protects the highest possible term, after which no election is
    /// possible: reaching it would take 2^31 messages.
    private static let farthestTerm: UInt64 = 1 << 32

    /// Refuses messages that raft would accept but that would stop members later (docs/internals/consensus.md). Raft
    /// does its own checks in addition.
    /// - Returns: Replacements for the message's entries if an older etcd could not read one of them, and otherwise
    ///   nil.
    private static func admit(_ message: Message, _ context: MemberContext) throws(MessageRefusal) -> [Entry]? {
        let (limit, isBeyond) = context.node.term.rawValue.addingReportingOverflow(farthestTerm)
        guard isBeyond || message.term.rawValue <= limit else {
            throw MessageRefusal(
                description: "\(message.type.name) of term \(message.term); this member is at \(context.node.term)")
        }
        switch message.type {
        case .propose:
            var readable: [Entry]?
            for (position, entry) in message.entries.enumerated() {
                do throws(EntryRefusal) {
                    guard let data = try context.applier.checkProposal(entry) else { continue }
                    if readable == nil { readable = message.entries }
                    readable?[position].data = data
                } catch {
                    throw MessageRefusal(description: "a proposal that members could not apply: \(error)")
                }
            }
            return readable
        case .append:
            for entry in message.entries {
                do throws(EntryRefusal) { try Applier.checkAppended(entry) } catch {
                    throw MessageRefusal(description: "entry \(entry.index), which could not be applied: \(error)")
                }
            }
        default: break
        }
        return nil
    }
}

/// The reason why a message from a peer is not passed to raft.
private struct MessageRefusal: Error, CustomStringConvertible {
    let description: String
}
