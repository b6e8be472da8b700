public import Base

extension Raft {
    /// The reason why a configuration change may not be proposed now; nil if it may.
    func refusal(of change: ConfChangeV2) -> String? {
        if pendingConfIndex > log.applied && !has(.manyPendingConfChanges) {
            return "possible unapplied conf change at index \(pendingConfIndex) (applied to \(log.applied))"
        }
        let joint = tracker.configuration.voters.isJoint
        let leaving = change.changes.isEmpty
        if joint && !leaving { return "must transition out of joint config first" }
        if !joint && leaving { return "not in joint state; refusing empty conf change" }
        return nil
    }

    /// Applies a committed configuration change.
    mutating func apply(_ change: ConfChangeV2) throws(ConfChangeError) -> ConfState {
        var changer = Changer(tracker: tracker, lastIndex: log.lastIndex)
        if has(.changeManyVotersAtOnce) { changer.allowsManyVoters = true }
        return switchConfiguration(try changer.apply(change))
    }

    mutating func switchConfiguration(_ new: Changer.Outcome) -> ConfState {
        tracker.configuration = new.configuration
        tracker.progress = new.progress
        let state = tracker.configuration.confState
        info("\(id) switched to configuration \(tracker.configuration)")
        trace(.configurationChanged(state))
        if role != .leader { return state }
        if !tracker.progress.contains(id) || isLearner {
            // By default a removed or demoted leader keeps leading, so that the other members still learn that the
            // change is committed.
            if config.stepDownOnRemoval { becomeFollower(term, leader: .none) }
            return state
        }
        if maybeCommit() {
            // The configuration change made the quorum smaller, which has committed more entries.
            releasePendingReads()
            broadcastAppend()
        } else {
            // Probe new members now instead of at the next heartbeat.
            for p in 0..<tracker.progress.count where tracker.progress.ids[p] != id {
                var shared = SharedEntries()
                sendAppend(p, &shared, sendIfEmpty: false)
            }
        }
        if transferee != .none && !tracker.configuration.voters.contains(transferee) { transferee = .none }
        return state
    }

    /// Proposes to leave the joint configuration if it has `autoLeave` set and this leader has applied it.
    mutating func leaveJointIfDue() {
        guard tracker.configuration.autoLeave, role == .leader, log.applied >= pendingConfIndex else { return }
        // This entry has no payload, so it cannot exceed the limit on uncommitted size. It is refused during a
        // leadership transfer, and is then proposed again when the next entry is applied.
        var entries = [Entry(type: .confChangeV2, term: .zero, index: .zero)]
        do {
            try propose(&entries)
            info("initiating automatic transition out of joint configuration \(tracker.configuration)")
        } catch {
            debug(
                "not initiating automatic transition out of joint configuration \(tracker.configuration): raft proposal dropped"
            )
        }
    }

    /// Starts the log of a new cluster with committed entries that add its initial members.
    mutating func bootstrap(_ peers: [FoundingPeer]) throws(ConfigError) {
        guard log.storage.lastIndex == .zero else { throw .notEmpty(lastIndex: log.storage.lastIndex) }
        becomeFollower(Term(1), leader: .none)
        for (i, peer) in peers.enumerated() {
            var entry = ConfChange(type: .addNode, nodeID: peer.id, context: peer.context).entry
            // Drop the two bytes that encode the field `id`, which is 0. etcd omits that field from bootstrap entries
            // since 3.7, and all releases read both forms.
            entry.data.removeFirst(2)
            entry.term = Term(1)
            entry.index = LogIndex.zero + i + 1
            _ = log.prepare(from: entry.index)
            log.append(entry)
        }
        log.commit(to: LogIndex.zero + peers.count)
        assert(log.committed == log.lastIndex, "the new log has other entries than the founding members'")
        trace(.appended(previous: .zero, last: log.lastIndex, term: term))
        trace(.committed(log.committed))
        // Add the initial members to the configuration now, so that the node can campaign. Applying their log entries
        // again later has no effect.
        for peer in peers {
            do { _ = try apply(ConfChangeV2(ConfChange(type: .addNode, nodeID: peer.id))) } catch {
                throw .confState(error)
            }
        }
    }
}

/// An initial member of a new cluster, as passed to `RawNode.bootstrap(_:)`.
public struct FoundingPeer: Sendable, Hashable {
    /// The member's ID.
    public var id: MemberID
    /// Application data about the member: the context of the configuration change that adds it.
    public var context: [UInt8]

    /// Creates an initial member with its application data.
    @inlinable public init(id: MemberID, context: [UInt8] = []) {
        self.id = id
        self.context = context
    }
}
