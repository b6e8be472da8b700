package import Base
package import MartletApply
package import MartletMembership
package import RaftCore

/// A member's state as read from disk at start-up.
package struct RestoredMember {
    package var localID: MemberID
    package var clusterID: ClusterID
    package var node: RawNode<MemoryStorage>
    package var applier: Applier
    package var confState: ConfState
    /// The index of the snapshot in the WAL that the member started from, or zero if there is none.
    package var snapshotIndex: LogIndex
    /// The cluster version to assume until the members have agreed on one.
    package var assumedVersion: SemanticVersion
    /// The path of the log segment that is written next.
    package var logFile: String
    /// Whether an earlier run has found damage in the backend file, which has not been replaced since.
    package var wasDamaged: Bool = false
    /// Whether the member has bootstrapped a cluster of one, in this run or an earlier one; see `LoneBootstrap`.
    package var hasBootstrappedAlone: Bool = false
    /// What the member has stored about the identity of its cluster.
    package var identity: IdentityRecord
    /// The random part of the identity that the member proposes if its cluster has none.
    package var identityRandom: UInt64 = 0

    package init(
        localID: MemberID, clusterID: ClusterID, node: RawNode<MemoryStorage>, applier: Applier, confState: ConfState,
        snapshotIndex: LogIndex, assumedVersion: SemanticVersion, logFile: String
    ) {
        assert(snapshotIndex <= node.applied, "the log begins at \(snapshotIndex), behind entries that are not applied")
        self.localID = localID
        self.clusterID = clusterID
        self.node = node
        self.applier = applier
        self.confState = confState
        self.snapshotIndex = snapshotIndex
        self.assumedVersion = assumedVersion
        self.logFile = logFile
        identity = IdentityRecord(cluster: clusterID, member: localID)
    }
}
