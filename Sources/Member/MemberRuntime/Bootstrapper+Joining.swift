internal import Base
internal import MartletMemberCore
internal import MartletMembership
internal import RaftCore

// Sets up a new member that joins a running cluster.
extension Bootstrapper {
    /// Validates the flags against the running cluster, and returns that cluster without members. The members come
    /// later from the log or a snapshot.
    func joinedCluster(_ joining: JoinedCluster) throws(MemberError) -> RaftCluster {
        let learners = joining.members.count(where: \.isLearner)
        guard learners <= configuration.learnerLimit else {
            throw MemberError(
                .configuration,
                "\(MembershipError.tooManyLearners): \(learners), and --max-learners is \(configuration.learnerLimit); "
                    + "it must be the same on every member")
        }
        try configuration.validateInitialCluster(joins: true)
        let configured = configuration.initialMembers.members
        guard configured.count == joining.members.count else {
            throw MemberError(
                .configuration, "error validating peerURLs \(describe(joining)): member count is unequal")
        }
        for member in joining.members
        where !configured.contains(where: { configuration.initialMembers.isSame($0.peerURLs, member.peerURLs) }) {
            throw MemberError(
                .configuration,
                "error validating peerURLs \(describe(joining)): unmatched member while checking PeerURLs "
                    + "(\(list(member.peerURLs.sorted())))")
        }
        // This member's URLs are looked up by its name in `--initial-cluster`. Its advertised URLs count only once it
        // has published them.
        let own = configuration.initialMembers.localURLs
        guard let local = joining.members.first(where: { configuration.initialMembers.isSame($0.peerURLs, own) }) else {
            throw MemberError(
                .configuration, "couldn't find local peer URLs \(list(own)) in the cluster \(describe(joining))")
        }
        return RaftCluster(id: joining.id, localID: local.id)
    }

    private func describe(_ cluster: JoinedCluster) -> String {
        "{ClusterID:\(cluster.id) Members:["
            + cluster.members.map { "\($0.id)=\(list($0.peerURLs))" }.joined(separator: " ")
            + "]}"
    }

    /// Returns a raft node with an empty log, which waits for a leader to send it the state.
    func blankNode(_ cluster: RaftCluster) throws(MemberError) -> RawNode<MemoryStorage> {
        do { return try RawNode(raftConfiguration(cluster.localID), storage: MemoryStorage()) } catch {
            throw MemberError(.configuration, "cannot start raft: \(error)")
        }
    }
}
