package import Base
internal import MartletApply
internal import MartletMVCC
internal import MartletMembership
internal import RaftCore

/// A raft request that is addressed to this member, from a node that is not in this member's cluster.
public struct ForeignCall: Sendable, Equatable {
    package var member: MemberID
    package var cluster: ClusterID
    /// Whether the caller's member list shows that the member which it expects here has never started.
    package var expectsNewMember: Bool

    package init(member: MemberID, cluster: ClusterID, expectsNewMember: Bool = false) {
        self.member = member
        self.cluster = cluster
        self.expectsNewMember = expectsNewMember
    }
}

/// Stops a member that has bootstrapped a cluster of its own in the place of a larger one.
///
/// The first member of a cluster that was grown one by one, as by kubeadm, names only itself in `--initial-cluster`. If
/// its data directory is emptied, its flags make a new, empty cluster. Only the calls of its former peers show that.
struct LoneBootstrap {
    /// Whether the member has bootstrapped a cluster of one, which the operator has not confirmed since.
    private let isUnconfirmed: Bool
    private let isFirstRun: Bool

    init(_ restored: RestoredMember) {
        isUnconfirmed = restored.hasBootstrappedAlone
        isFirstRun = restored.node.lastIndex == LogIndex(1)
    }

    /// Stops the member if the call shows that it has lost its data.
    func called(_ call: ForeignCall, _ context: MemberContext) {
        let cluster = context.applier.cluster
        guard isUnconfirmed, cluster.removed.isEmpty, cluster.members.allSatisfy({ $0.id == context.localID }) else {
            return
        }
        // After the first run, a caller with another cluster ID more likely has the address from a former machine.
        guard isFirstRun || call.cluster == context.clusterID else { return }
        // A member that is in use is not stopped because somebody has added its URL to another cluster by mistake.
        if call.expectsNewMember, context.applier.store.currentRevision > 1 {
            return context.log(
                .warn, "another cluster has added this member's URL as a new member; remove it there",
                ["remote-peer-id": "\(call.member)", "remote-peer-cluster-id": "\(call.cluster)"])
        }
        var error = context.configuration.refusalOfDisplacement(
            "member \(call.member) of cluster \(call.cluster) calls this member as one of its own")
        error.isDisplacement = true
        context.fail(error)
    }
}

extension MemberConfiguration {
    /// The path of an empty file that records that the member has bootstrapped a cluster of one.
    package var loneBootstrapMarkerPath: String { "\(memberDirectory)/bootstrapped-alone" }

    /// The path to which that file is moved once another cluster has called the member as its own.
    package var displacementMarkerPath: String { "\(memberDirectory)/claimed-by-another-cluster" }

    /// Returns the error with which a member stops, or refuses to start, because another cluster counts on it.
    package func refusalOfDisplacement(_ finding: String) -> MemberError {
        MemberError(
            .dataDirectory,
            "\(finding), but this member has bootstrapped a new cluster alone. If the data directory was emptied, "
                + "replace this member: at that cluster, run `etcdctl member remove` with its ID and `etcdctl member "
                + "add` with its name and peer URLs, then move its data directory away, and start it with the printed "
                + "--initial-cluster and --initial-cluster-state existing. If the new cluster is what you want, run: "
                + "rm -- \(ShellWord.quote(displacementMarkerPath))")
    }
}
