package import Base
internal import MartletApply
internal import MartletMembership
internal import RaftCore

/// A raft request that is addressed to this member, from a node that is not in this member's cluster.
public struct ForeignCall: Sendable, Equatable {
    package var member: MemberID
    package var cluster: ClusterID

    package init(member: MemberID, cluster: ClusterID) {
        self.member = member
        self.cluster = cluster
    }
}

/// Stops a member that has bootstrapped a cluster of its own in the place of a larger one.
///
/// The first member of a cluster that was grown one by one, as by kubeadm, names only itself in `--initial-cluster`. If
/// its data directory is emptied, its flags make a new, empty cluster. Only the calls of its former peers show that.
struct LoneBootstrap {
    /// Whether this run of the member has bootstrapped a cluster of one.
    private let hasHappened: Bool

    init(_ restored: RestoredMember, _ configuration: MemberConfiguration) {
        // A bootstrap writes one entry for each initial member. A restore does too, but also writes a snapshot.
        hasHappened =
            restored.node.lastIndex == LogIndex(1) && restored.snapshotIndex == .zero
            && configuration.initialCluster.allSatisfy { $0.name == configuration.name }
    }

    /// Stops the member, unless it has had other members since its bootstrap: it is then a cluster that is in use.
    func called(_ call: ForeignCall, _ context: MemberContext) {
        let cluster = context.applier.cluster
        guard hasHappened, cluster.removed.isEmpty, cluster.members.allSatisfy({ $0.id == context.localID }) else {
            return
        }
        var error = context.configuration.refusalOfDisplacement(
            "member \(call.member) of cluster \(call.cluster) calls this member as one of its own")
        error.marker = context.configuration.displacementMarkerPath
        context.fail(error)
    }
}

extension MemberConfiguration {
    /// The path of an empty file that records that the member has bootstrapped in the place of another cluster's member.
    package var displacementMarkerPath: String { "\(memberDirectory)/claimed-by-another-cluster" }

    /// Returns the error with which a member stops, or refuses to start, because another cluster counts on it.
    package func refusalOfDisplacement(_ finding: String) -> MemberError {
        MemberError(
            .dataDirectory,
            "\(finding), but this member has bootstrapped a new cluster alone: the data directory was emptied. Replace "
                + "this member: at that cluster, run `etcdctl member remove` with its ID and `etcdctl member add` with "
                + "its name and peer URLs, then move its data directory away, and start it with the printed "
                + "--initial-cluster and --initial-cluster-state existing. If the new cluster is what you want, run: "
                + "rm -- \(ShellWord.quote(displacementMarkerPath))")
    }
}
