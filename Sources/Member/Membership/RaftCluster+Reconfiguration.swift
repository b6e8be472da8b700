public import Base

/// The strict check of a reconfiguration: whether enough members have started for the cluster to keep a quorum
/// afterwards.
extension RaftCluster {
    public var voters: [ClusterMember] { members.filter { !$0.isLearner } }

    /// Whether the started voters would still form a quorum after adding a voter that has not started.
    public var isReadyToAddVoter: Bool {
        let started = voters.count(where: \.isStarted)
        // The second member of a cluster of one can only start after it was added.
        if voters.count == 1 && started == 1 { return true }
        return started >= Self.quorum(of: voters.count + 1)
    }

    /// Returns whether the started voters would still form a quorum after removing voter `id`.
    public func isReadyToRemoveVoter(_ id: MemberID) -> Bool {
        let remaining = voters.filter { $0.id != id }
        guard !remaining.isEmpty else { return false }
        return remaining.count(where: \.isStarted) >= Self.quorum(of: remaining.count)
    }

    /// Returns whether the started voters would form a quorum after promoting a learner, which counts as started.
    public func isReadyToPromote(_ id: MemberID) -> Bool {
        let started = voters.count(where: \.isStarted) + 1
        return started >= Self.quorum(of: voters.count + 1)
    }

    /// Returns the size of the smallest majority of `count` voters.
    public static func quorum(of count: Int) -> Int { count / 2 + 1 }
}
