internal import Base
internal import MartletApply
internal import MartletBackend
internal import MartletMemberCore
internal import MartletMembership
internal import MartletWAL
internal import RaftCore

// Implements `--force-new-cluster`, the last resort when most members of a cluster are permanently lost.
extension Bootstrapper {
    /// Appends configuration changes that leave only this member, and commits them without a quorum. Entries after the
    /// WAL's commit index are committed too: that index is written late, so clients may already have had responses for
    /// them. The log is cut only at the first uncommitted membership change, which could remove this member.
    mutating func removeOtherMembers(
        _ log: inout WriteAheadLog, _ contents: inout WALContents, _ hardState: inout HardState, _ applier: Applier
    ) throws(MemberError) {
        if let checkForcedStart {
            try checkForcedStart(otherMembers(in: contents, applier), contents.metadata.clusterID)
        }
        let known = hardState.commit
        let commit = contents.entries.drop { $0.index <= known }.prefix { $0.type == .normal }.last?.index ?? known
        let uncommitted = contents.entries.count { $0.index > commit }
        contents.entries.removeAll { $0.index > commit }
        if uncommitted > 0 {
            lines.append(
                LogLine(
                    .warn, "discarding uncommitted WAL entries",
                    ["entry-discarded-count": "\(uncommitted)", "commit-index": "\(commit)"]))
        }
        var replay = MembershipReplay(from: applier.cluster, learnerLimit: configuration.learnerLimit)
        for entry in contents.entries where entry.index > applier.backend.consistentIndex { replay.apply(entry) }
        let changes = removalsOfOthers(replay.cluster)
        let entries = changes.enumerated().map { offset, change in
            var entry = change.entry
            entry.term = max(hardState.term, Term(1))
            entry.index = commit + (offset + 1)
            return entry
        }
        hardState.term = max(hardState.term, Term(1))
        hardState.commit = commit + entries.count
        do {
            try log.save(hardState: hardState, entries: entries, sync: true)
        } catch {
            throw MemberError(.disk, "cannot write the log: \(error)")
        }
        contents.entries.append(contentsOf: entries)
        lines.append(
            LogLine(
                .warn, "forcing a new cluster: all other members are removed",
                [
                    "cluster-id": "\(contents.metadata.clusterID)", "local-member-id": "\(contents.metadata.memberID)",
                    "commit-index": "\(hardState.commit)",
                    "removed": "\(changes.filter { $0.type == .removeNode }.map { "\($0.nodeID)" })",
                ]))
    }

    /// Returns the members that `--force-new-cluster` would remove, ordered by ID. An added member is included even if
    /// its addition is not known to be committed. A removed member is left out only if its removal is committed.
    private func otherMembers(in contents: WALContents, _ applier: Applier) -> [ClusterMember] {
        var replay = MembershipReplay(from: applier.cluster, learnerLimit: configuration.learnerLimit)
        var members: [MemberID: ClusterMember] = [:]
        func note() { for member in replay.cluster.members { members[member.id] = member } }
        for entry in contents.entries where entry.index > applier.backend.consistentIndex && entry.type == .confChange {
            if entry.index > contents.hardState.commit { note() }
            replay.apply(entry)
        }
        note()
        return members.values.filter { $0.id != applier.cluster.localID }.sorted { $0.id < $1.id }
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
