package import Base

/// Why a configuration change cannot be applied. The configuration is unchanged.
public enum ConfChangeError: Error, Hashable {
    /// The change would leave no voter.
    case removedAllVoters
    /// A simple change was applied while the configuration is joint.
    case simpleInJoint
    /// A simple change affects more than one voter, so the old and new majorities might not overlap.
    case moreThanOneVoterChanged
    /// The change would enter a joint configuration, but the configuration is already joint.
    case alreadyJoint
    /// A configuration without voters cannot become joint.
    case noVoters
    /// There is no joint configuration to leave.
    case notJoint
    /// The resulting configuration is inconsistent.
    case invalid(String)
}

extension ConfChangeError: CustomStringConvertible {
    public var description: String {
        switch self {
        case .removedAllVoters: "removed all voters"
        case .simpleInJoint: "can't apply simple config change in joint config"
        case .moreThanOneVoterChanged: "more than one voter changed without entering joint config"
        case .alreadyJoint: "config is already joint"
        case .noVoters: "can't make a zero-voter config joint"
        case .notJoint: "can't leave a non-joint config"
        case .invalid(let text): text
        }
    }
}

/// Computes the configuration after a change. It works on a copy, so a failed change has no effect.
package struct Changer: Sendable {
    package typealias Outcome = (configuration: MembershipConfig, progress: ProgressMap)

    package var tracker: Tracker
    /// The last index of the log, where the probing of new members starts.
    package var lastIndex: LogIndex

    /// Whether a change without a joint configuration may affect several voters, which is unsafe. Only tests set this,
    /// by injecting `SeededFault.changeManyVotersAtOnce`.
    var allowsManyVoters = false

    package init(tracker: Tracker, lastIndex: LogIndex) {
        self.tracker = tracker
        self.lastIndex = lastIndex
    }

    func apply(_ change: ConfChangeV2) throws(ConfChangeError) -> Outcome {
        if change.leavesJoint { return try leaveJoint() }
        if change.entersJoint && !allowsManyVoters {
            return try enterJoint(autoLeave: change.autoLeave, change.changes)
        }
        return try simple(change.changes)
    }

    /// Changes at most one voter, so that every old majority overlaps every new one (Raft thesis, section 4.1).
    package func simple(_ changes: [ConfChangeSingle]) throws(ConfChangeError) -> Outcome {
        var (configuration, progress) = try checkedCopy()
        if configuration.voters.isJoint { throw .simpleInJoint }
        try change(&configuration, &progress, changes)
        let before = tracker.configuration.voters.incoming
        let after = configuration.voters.incoming
        let removed = before.ids.count { !after.contains($0) }
        let added = after.ids.count { !before.contains($0) }
        if removed + added > 1 && !allowsManyVoters { throw .moreThanOneVoterChanged }
        assert(!configuration.voters.isJoint, "a simple change has made the configuration joint")
        return try checked(configuration, progress)
    }

    /// Enters a joint configuration: the current voters become the outgoing set.
    package func enterJoint(autoLeave: Bool, _ changes: [ConfChangeSingle]) throws(ConfChangeError) -> Outcome {
        var (configuration, progress) = try checkedCopy()
        if configuration.voters.isJoint { throw .alreadyJoint }
        if configuration.voters.incoming.isEmpty { throw .noVoters }
        configuration.voters.outgoing = configuration.voters.incoming
        try change(&configuration, &progress, changes)
        assert(configuration.voters.outgoing == tracker.configuration.voters.incoming, "the old voters have changed")
        configuration.autoLeave = autoLeave
        return try checked(configuration, progress)
    }

    /// Leaves a joint configuration: the outgoing set is removed.
    package func leaveJoint() throws(ConfChangeError) -> Outcome {
        var (configuration, progress) = try checkedCopy()
        if !configuration.voters.isJoint { throw .notJoint }
        for id in configuration.learnersNext.ids {
            configuration.learners.insert(id)
            if let p = progress.position(id) { progress[at: p].isLearner = true }
        }
        configuration.learnersNext = MajorityConfig()
        for id in configuration.voters.outgoing.ids
        where !configuration.voters.incoming.contains(id) && !configuration.learners.contains(id) {
            progress.remove(id)
        }
        configuration.voters.outgoing = MajorityConfig()
        configuration.autoLeave = false
        return try checked(configuration, progress)
    }

    /// Rebuilds a snapshot's configuration by applying a sequence of changes that produces it.
    package static func restore(
        _ state: ConfState, tracker: Tracker, lastIndex: LogIndex
    ) throws(ConfChangeError) -> Outcome {
        var changer = Changer(tracker: tracker, lastIndex: lastIndex)
        let incoming =
            state.voters.map { ConfChangeSingle(.addNode, $0) }
            + state.learners.map { ConfChangeSingle(.addLearnerNode, $0) }
            + state.learnersNext.map { ConfChangeSingle(.addLearnerNode, $0) }
        if state.votersOutgoing.isEmpty {
            for change in incoming { changer.adopt(try changer.simple([change])) }
        } else {
            for id in state.votersOutgoing { changer.adopt(try changer.simple([ConfChangeSingle(.addNode, id)])) }
            let removals = state.votersOutgoing.map { ConfChangeSingle(.removeNode, $0) }
            changer.adopt(try changer.enterJoint(autoLeave: state.autoLeave, removals + incoming))
        }
        let restored = changer.tracker.configuration
        if restored.confState != state.normalized {
            throw .invalid("\(state.text) describes no configuration; the nearest is \(restored.confState.text)")
        }
        return (restored, changer.tracker.progress)
    }

    private mutating func adopt(_ result: Outcome) {
        tracker.configuration = result.configuration
        tracker.progress = result.progress
    }

    private func change(
        _ configuration: inout MembershipConfig, _ progress: inout ProgressMap, _ changes: [ConfChangeSingle]
    ) throws(ConfChangeError) {
        // The application voids a change by setting its node ID to zero.
        for change in changes where change.nodeID != .none {
            switch change.type {
            case .addNode: makeVoter(&configuration, &progress, change.nodeID)
            case .addLearnerNode: makeLearner(&configuration, &progress, change.nodeID)
            case .removeNode: remove(&configuration, &progress, change.nodeID)
            case .updateNode: break
            }
        }
        if configuration.voters.incoming.isEmpty { throw .removedAllVoters }
    }

    private func makeVoter(_ configuration: inout MembershipConfig, _ progress: inout ProgressMap, _ id: MemberID) {
        guard let p = progress.position(id) else {
            return add(&configuration, &progress, id, learner: false)
        }
        progress[at: p].isLearner = false
        configuration.learners.remove(id)
        configuration.learnersNext.remove(id)
        configuration.voters.incoming.insert(id)
    }

    private func makeLearner(_ configuration: inout MembershipConfig, _ progress: inout ProgressMap, _ id: MemberID) {
        guard let p = progress.position(id) else {
            return add(&configuration, &progress, id, learner: true)
        }
        if progress[at: p].isLearner { return }
        configuration.voters.incoming.remove(id)
        configuration.learners.remove(id)
        configuration.learnersNext.remove(id)
        // A voter of the outgoing set still votes there. It becomes a learner when the joint configuration ends.
        if configuration.voters.outgoing.contains(id) {
            configuration.learnersNext.insert(id)
        } else {
            progress[at: p].isLearner = true
            configuration.learners.insert(id)
        }
    }

    private func remove(_ configuration: inout MembershipConfig, _ progress: inout ProgressMap, _ id: MemberID) {
        if !progress.contains(id) { return }
        configuration.voters.incoming.remove(id)
        configuration.learners.remove(id)
        configuration.learnersNext.remove(id)
        if !configuration.voters.outgoing.contains(id) { progress.remove(id) }
    }

    private func add(
        _ configuration: inout MembershipConfig, _ progress: inout ProgressMap, _ id: MemberID, learner: Bool
    ) {
        assert(id != .none, "node zero cannot be a member")
        if learner { configuration.learners.insert(id) } else { configuration.voters.incoming.insert(id) }
        // A new member starts as recently active, so that the next quorum check does not fail before it can respond.
        progress.insert(
            id,
            Progress(
                match: .zero, next: max(lastIndex, LogIndex(1)), recentActive: true, isLearner: learner,
                inflights: tracker.newInflights))
    }

    private func checkedCopy() throws(ConfChangeError) -> Outcome {
        try checked(tracker.configuration, tracker.progress)
    }

    private func checked(
        _ configuration: MembershipConfig, _ progress: ProgressMap
    ) throws(ConfChangeError) -> Outcome {
        for ids in [configuration.voters.ids, configuration.learners.ids, configuration.learnersNext.ids] {
            for id in ids where !progress.contains(id) { throw .invalid("no progress for \(id.rawValue)") }
        }
        for id in configuration.learnersNext.ids {
            if !configuration.voters.outgoing.contains(id) {
                throw .invalid("\(id.rawValue) is in LearnersNext, but not Voters[1]")
            }
            if progress[id]?.isLearner == true {
                throw .invalid("\(id.rawValue) is in LearnersNext, but is already marked as learner")
            }
        }
        for id in configuration.learners.ids {
            if configuration.voters.outgoing.contains(id) {
                throw .invalid("\(id.rawValue) is in Learners and Voters[1]")
            }
            if configuration.voters.incoming.contains(id) {
                throw .invalid("\(id.rawValue) is in Learners and Voters[0]")
            }
            if progress[id]?.isLearner == false {
                throw .invalid("\(id.rawValue) is in Learners, but is not marked as learner")
            }
        }
        if !configuration.voters.isJoint {
            if !configuration.learnersNext.isEmpty { throw .invalid("cfg.LearnersNext must be nil when not joint") }
            if configuration.autoLeave { throw .invalid("AutoLeave must be false when not joint") }
        }
        assert(
            progress.ids.allSatisfy { configuration.voters.contains($0) || configuration.learners.contains($0) },
            "the progress of a removed member is kept")
        return (configuration, progress)
    }
}

extension ConfState {
    /// A copy of this membership with sorted lists, as `MembershipConfig.confState` returns them.
    var normalized: ConfState {
        var result = self
        result.voters.sort()
        result.learners.sort()
        result.votersOutgoing.sort()
        result.learnersNext.sort()
        return result
    }
}
