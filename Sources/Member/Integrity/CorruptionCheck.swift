package import Base
package import MartletMVCC

/// Finds the members whose data differ, given their responses. Which responses are comparable is as in etcd:
/// docs/formats/backend.md, "Hashes"; the consequences are in docs/operating/degraded-members.md.
package enum CorruptionCheck {
    /// A member that differs.
    package struct Finding: Sendable, Equatable {
        /// `.none` when the differing member cannot be determined.
        package var member: MemberID
        /// Whether a quorum of all members has the same other hash; otherwise the member is only suspected.
        package var isProven: Bool
        package var reason: String

        package init(_ member: MemberID, isProven: Bool, _ reason: String) {
            self.member = member
            self.isProven = isProven
            self.reason = reason
        }
    }

    /// A member's own hash, and the state in which it was computed.
    package struct Own: Sendable, Equatable {
        package var member: MemberID
        package var hash: KeyValueHash
        /// The applied index when the hash's revision was the newest.
        package var applied: LogIndex

        package init(_ member: MemberID, _ hash: KeyValueHash, applied: LogIndex) {
            self.member = member
            self.hash = hash
            self.applied = applied
        }

        var revision: Int64 { hash.revision }
    }

    private static func quorum(of members: Int) -> Int { members / 2 + 1 }

    /// Members grouped by their hash, restricted to those with the same compaction revision as this member, and without
    /// the peers in quarantine. The members of a group, and the groups, are ordered by member.
    private static func groups(_ own: Own, _ answers: [PeerHash]) -> [(hash: UInt32, members: [MemberID])] {
        var groups = [(hash: own.hash.hash, members: [own.member])]
        for answer in answers where !answer.isQuarantined {
            guard let hash = answer.hash, hash.compactRevision == own.hash.compactRevision else { continue }
            if let i = groups.firstIndex(where: { $0.hash == hash.hash }) {
                groups[i].members.append(answer.member)
            } else {
                groups.append((hash.hash, [answer.member]))
            }
        }
        return groups.map { ($0.hash, $0.members.sorted()) }.sorted { $0.members[0] < $1.members[0] }
    }

    /// The group that contains a quorum, and the members outside of it; nil when there is no such group.
    private static func vote(
        _ own: Own, _ answers: [PeerHash], members: Int
    ) -> (majority: [MemberID], minority: [Finding])? {
        let groups = groups(own, answers)
        guard let majority = groups.first(where: { $0.members.count >= quorum(of: members) }) else { return nil }
        let minority = groups.filter { $0.hash != majority.hash }.flatMap { group in
            group.members.map { member in
                Finding(
                    member, isProven: true,
                    "hash \(group.hash) at revision \(own.revision), compacted at \(own.hash.compactRevision); "
                        + "\(majority.members.count) of \(members) members have \(majority.hash)")
            }
        }
        return (majority.members, minority.sorted { $0.member < $1.member })
    }

    /// The check before a member serves clients: the peers whose data differ from its own. Only these prevent its
    /// start.
    package static func initial(_ own: MemberHash, _ answers: [PeerHash]) -> [MemberID] {
        answers.filter { answer in
            guard let hash = answer.hash, !answer.isQuarantined else { return false }
            return hash.compactRevision == own.compactRevision && hash.hash != own.hash
        }.map(\.member)
    }

    /// The leader's check of all members.
    /// - Parameters:
    ///   - own: computed before the requests to the others, for the newest revision.
    ///   - later: computed after their responses, and after this member was confirmed as the leader again.
    ///   - members: the number of members of the cluster, this one included.
    /// - Returns: every member that a quorum proves wrong; without a quorum the first that is suspected.
    package static func periodic(
        _ own: Own, later: Own, _ answers: [PeerHash], members: Int
    ) -> [Finding] {
        if later.revision == own.revision, later.hash.compactRevision == own.hash.compactRevision,
            later.hash.hash != own.hash.hash
        {
            return [
                Finding(
                    own.member, isProven: false,
                    "its hash at revision \(own.revision) was \(own.hash.hash), and then \(later.hash.hash)")
            ]
        }
        if let minority = vote(own, answers, members: members)?.minority, !minority.isEmpty { return minority }
        for answer in answers where !answer.isQuarantined {
            guard let hash = answer.hash else { continue }
            if hash.newestRevision > later.revision {
                return [
                    Finding(
                        answer.member, isProven: false,
                        "its revision \(hash.newestRevision) is beyond the leader's, \(later.revision)")
                ]
            }
            if hash.compactRevision > later.hash.compactRevision {
                return [
                    Finding(
                        answer.member, isProven: false,
                        "it is compacted at \(hash.compactRevision), beyond the leader, at "
                            + "\(later.hash.compactRevision)")
                ]
            }
            if hash.compactRevision == own.hash.compactRevision, hash.hash != own.hash.hash {
                return [
                    Finding(
                        answer.member, isProven: false,
                        "hash \(hash.hash) at revision \(own.revision); the leader has \(own.hash.hash)")
                ]
            }
        }
        return []
    }

    /// The result of comparing the hashes that a compaction recorded.
    package enum CompactionVerdict: Sendable, Equatable {
        /// All members have the same hash.
        case agreed
        /// All comparable members have the same hash; an older compaction may give a complete result.
        case inconclusive
        /// One finding with member `.none` if no quorum agrees.
        case differ([Finding])
    }

    /// The leader's check of a recorded compaction.
    package static func compaction(
        _ own: Own, _ answers: [PeerHash], members: Int
    ) -> CompactionVerdict {
        let groups = groups(own, answers)
        let compared = groups.reduce(0) { $0 + $1.members.count }
        guard groups.count > 1 else { return compared == members ? .agreed : .inconclusive }
        if let vote = vote(own, answers, members: members) { return .differ(vote.minority) }
        let list = groups.map { "\($0.hash) at \($0.members)" }.joined(separator: ", ")
        return .differ([
            Finding(.none, isProven: false, "hashes of the compaction at \(own.revision): \(list)")
        ])
    }

    /// The result of a member's check of itself.
    package enum OwnVerdict: Sendable, Equatable {
        /// A quorum, this member included, has the same hash. `healthy`: the others among them that can provide their
        /// database.
        case confirmed(healthy: [MemberID])
        /// `healthy`: the other members with correct data that can provide their database.
        case divergent(String, healthy: [MemberID])
        case unknown
    }

    /// A member's check of itself, after another member has reported that it differs. One report is not enough: a
    /// quorum of the others must agree on other data.
    ///
    /// Members in quarantine, this one included, help to confirm it only if no other member contradicts them. So two
    /// with the same wrong data do not outvote the third, and a cluster whose members are all marked can serve again.
    package static func own(
        _ own: Own, _ answers: [PeerHash], members: Int, isQuarantined: Bool = false
    ) -> OwnVerdict {
        let comparable: [PeerHash] = answers.filter { $0.hash?.compactRevision == own.hash.compactRevision }
        let equal: [PeerHash] = comparable.filter { $0.hash?.hash == own.hash.hash }
        let isContradicted: Bool = comparable.contains { !$0.isQuarantined && $0.hash?.hash != own.hash.hash }
        let votes: Int = isContradicted ? equal.count { !$0.isQuarantined } + (isQuarantined ? 0 : 1) : equal.count + 1
        if votes >= quorum(of: members) {
            return .confirmed(healthy: databaseSources(equal, among: equal.map(\.member)))
        }
        if let vote = vote(own, answers, members: members),
            let finding = vote.minority.first(where: { $0.member == own.member })
        {
            return .divergent(finding.reason, healthy: databaseSources(answers, among: vote.majority))
        }
        // Members that have applied as many entries and have fewer revisions prove it, too.
        let behind = answers.filter { answer in
            guard let state = answer.state, !state.isQuarantined else { return false }
            return state.applied >= own.applied && state.revision < own.revision
        }
        guard behind.count >= quorum(of: members) else { return .unknown }
        return .divergent(
            "revision \(own.revision) after entry \(own.applied); \(behind.count) of \(members) members have fewer",
            healthy: databaseSources(behind, among: behind.map(\.member)))
    }

    /// The members that can provide their database: those that run Martlet and are not in quarantine.
    private static func databaseSources(_ answers: [PeerHash], among members: [MemberID]) -> [MemberID] {
        answers.filter { $0.state?.isQuarantined == false && members.contains($0.member) }.map(\.member)
    }
}
