package import Base
internal import MartletApply
internal import MartletBackend
internal import MartletMemberCore
package import MartletMembership
internal import MartletWAL
internal import RaftCore

/// What `--force-new-cluster` is about to remove from a cluster.
package struct ForcedRemoval {
    package let clusterID: ClusterID
    /// The other members, ordered by ID. An added member is included even if its addition is not known to be committed.
    /// A removed member is left out only if its removal is committed.
    package let members: [ClusterMember]
    /// Whether the other voters are a quorum by themselves, and so may have committed writes that this member lacks.
    package let isQuorum: Bool

    /// - Parameter memberships: every membership that the cluster may have, oldest first.
    fileprivate init(from memberships: [RaftCluster], clusterID: ClusterID) {
        var others: [MemberID: ClusterMember] = [:]
        for cluster in memberships {
            for member in cluster.members where member.id != cluster.localID { others[member.id] = member }
        }
        self.clusterID = clusterID
        members = others.values.sorted { $0.id < $1.id }
        isQuorum = memberships.contains { cluster in
            let voters: [MemberID] = cluster.confState.voters
            return voters.count { $0 != cluster.localID } >= RaftCluster.quorum(of: voters.count)
        }
    }
}

// Implements `--force-new-cluster`, the last resort when most members of a cluster are permanently lost.
extension Bootstrapper {
    /// Appends configuration changes that leave only this member, and commits them without a quorum. Entries after the
    /// WAL's commit index are committed too: that index is written late, so clients may already have had responses for
    /// them. The log is cut only at the first uncommitted membership change, which could remove this member.
    ///
    /// If the member may lack writes that clients have seen, a `BumpEntry` follows the changes.
    /// - Parameter hasLostEntries: whether the WAL has lost synced entries.
    mutating func removeOtherMembers(
        _ log: WriteAheadLog, _ contents: inout WALContents, _ applier: Applier, hasLostEntries: Bool
    ) throws(MemberError) {
        let removal: ForcedRemoval = ForcedRemoval(
            from: possibleMemberships(contents, applier), clusterID: contents.metadata.clusterID)
        if let checkForcedStart { try checkForcedStart(removal) }
        let known = contents.hardState.commit
        let commit = contents.entries.drop { $0.index <= known }.prefix { $0.type == .normal }.last?.index ?? known
        let discarded: [Entry] = contents.entries.filter { $0.index > commit }
        contents.entries.removeLast(discarded.count)
        if !discarded.isEmpty {
            lines.append(
                LogLine(
                    .warn, "discarding uncommitted WAL entries",
                    ["entry-discarded-count": "\(discarded.count)", "commit-index": "\(commit)"]))
        }
        var replay = MembershipReplay(from: applier.cluster, learnerLimit: configuration.learnerLimit)
        for entry in contents.entries where entry.index > applier.backend.consistentIndex { replay.apply(entry) }
        let changes = removalsOfOthers(replay.cluster)
        var entries: [Entry] = changes.map(\.entry)
        if removal.isQuorum || hasLostEntries || discarded.contains(where: { $0.type == .normal && !$0.data.isEmpty }) {
            entries.append(bumpEntry(after: contents, applier))
        }
        try commitAlone(entries, after: commit, log, &contents)
        lines.append(
            LogLine(
                .warn, "forcing a new cluster: all other members are removed",
                [
                    "cluster-id": "\(contents.metadata.clusterID)", "local-member-id": "\(contents.metadata.memberID)",
                    "commit-index": "\(contents.hardState.commit)",
                    "removed": "\(changes.filter { $0.type == .removeNode }.map { "\($0.nodeID)" })",
                ]))
    }

    /// Appends `entries` to the log after the entry at `last`, and commits the whole log without asking other members.
    func commitAlone(
        _ entries: [Entry], after last: LogIndex, _ log: WriteAheadLog, _ contents: inout WALContents
    ) throws(MemberError) {
        contents.hardState.term = max(contents.hardState.term, Term(1))
        contents.hardState.commit = last + entries.count
        var entries: [Entry] = entries
        for offset in entries.indices {
            entries[offset].term = contents.hardState.term
            entries[offset].index = last + (offset + 1)
        }
        do {
            try log.save(hardState: contents.hardState, entries: entries, sync: true)
        } catch {
            throw MemberError(.disk, "cannot write the log: \(error)")
        }
        contents.entries.append(contentsOf: entries)
    }

    /// Returns the membership as of the commit index, and then that after each later change in the log. The other
    /// members may have committed any of those changes.
    private func possibleMemberships(_ contents: WALContents, _ applier: Applier) -> [RaftCluster] {
        var replay = MembershipReplay(from: applier.cluster, learnerLimit: configuration.learnerLimit)
        var memberships: [RaftCluster] = []
        for entry in contents.entries where entry.index > applier.backend.consistentIndex && entry.type == .confChange {
            if entry.index > contents.hardState.commit { memberships.append(replay.cluster) }
            replay.apply(entry)
        }
        return memberships + [replay.cluster]
    }

    /// Returns the configuration changes that leave the local member as the only member, and as a voter. The change
    /// that makes it a voter comes first, so that the configuration always has one.
    private func removalsOfOthers(_ cluster: RaftCluster) -> [ConfChange] {
        let id = cluster.localID
        var changes: [ConfChange] = []
        switch cluster.local {
        case nil:
            let member = ClusterMember(id: id, peerURLs: configuration.peerURLs)
            changes.append(
                ConfChange(type: .addNode, nodeID: id, context: Array(member.json.text.utf8)))
        case let local? where local.isLearner:
            let context = JSON.object([
                .init("id", .number("\(id.rawValue)")), .init("peerURLs", .null), .init("isPromote", .bool(true)),
            ])
            changes.append(ConfChange(type: .addNode, nodeID: id, context: Array(context.text.utf8)))
        default: break
        }
        for other in cluster.members where other.id != id {
            changes.append(ConfChange(type: .removeNode, nodeID: other.id))
        }
        return changes
    }
}
