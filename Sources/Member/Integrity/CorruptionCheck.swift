package import Base
package import MartletMVCC

/// Decides from the members' hashes which of them have different data. Hashes are comparable under the same conditions
/// as in etcd (docs/formats/backend.md, "Hashes"). The consequences of a finding are in
/// docs/operating/degraded-members.md.
package enum CorruptionCheck {
    /// A member whose data were found to differ, with the reason.
    package struct Finding: Sendable, Equatable {
        /// The member that differs, or `.none` if the hashes do not show which member is wrong.
        package var member: MemberID
        /// Whether a quorum of all members agrees on a different hash. If not, the member is only suspected.
        package var isProven: Bool
        package var reason: String

        package init(_ member: MemberID, isProven: Bool, _ reason: String) {
            self.member = member
            self.isProven = isProven
            self.reason = reason
        }
    }

    /// A member's own hash, and the state in which it was computed.
    package struct LocalHash: Sendable, Equatable {
        package var member: MemberID
        package var hash: KeyValueHash
        /// The applied index at the time when the hashed revision was the store's newest.
        package var applied: LogIndex

        package init(_ member: MemberID, _ hash: KeyValueHash, applied: LogIndex) {
            self.member = member
            self.hash = hash
            self.applied = applied
        }

        var revision: Int64 { hash.revision }
    }

    private static func quorum(of members: Int) -> Int { members / 2 + 1 }

    /// Groups the members by their hash. Leaves out peers in quarantine, and peers whose compaction revision differs
    /// from this member's. The groups, and the members in each, are ordered by member ID.
    private static func groups(_ own: LocalHash, _ answers: [PeerHash]) -> [(hash: UInt32, members: [MemberID])] {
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

    /// Returns the quorum of members that share one hash, and a finding for each member with another hash. Returns nil
    /// if no quorum shares a hash.
    private static func vote(
        _ own: LocalHash, _ answers: [PeerHash], members: Int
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

    /// Performs the initial corruption check, before a member serves clients. Returns the peers whose data differ from
    /// the member's own. Only those peers prevent its start.
    package static func initial(_ own: MemberHash, _ answers: [PeerHash]) -> [MemberID] {
        answers.filter { answer in
            guard let hash = answer.hash, !answer.isQuarantined else { return false }
            return hash.compactRevision == own.compactRevision && hash.hash != own.hash
        }.map(\.member)
    }

    /// Performs the leader's periodic check of all members.
    /// - Parameters:
    ///   - own: the leader's hash at its newest revision, computed before it asked the others.
    ///   - later: the leader's hash computed after their responses, and after its leadership was confirmed again.
    ///   - members: the number of members of the cluster, this one included.
    /// - Returns: every member that a quorum proves wrong; without such proof, only the first suspected member.
    package static func periodic(
        _ own: LocalHash, later: LocalHash, _ answers: [PeerHash], members: Int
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
        /// Some members could not be compared, and the rest have the same hash. An older compaction may allow all
        /// members to be compared.
        case inconclusive
        /// The hashes differ. If no quorum agrees on one hash, there is a single finding with member `.none`.
        case differ([Finding])
    }

    /// Performs the leader's check of the hashes that the members recorded for one compaction.
    package static func compaction(
        _ own: LocalHash, _ answers: [PeerHash], members: Int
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
        /// A quorum, this member included, has the same hash. `healthy` lists the other members of that quorum that can
        /// provide their database.
        case confirmed(healthy: [MemberID])
        /// A quorum has proven this member's data wrong. `healthy` lists the members with correct data that can provide
        /// their database.
        case divergent(String, healthy: [MemberID])
        case unknown
    }

    /// Decides whether this member's own data are wrong, after a peer has reported that they differ. One report is not
    /// enough: a quorum of the other members must agree on different data.
    ///
    /// A quarantined member (one that has stopped serving because of its data) counts towards confirming the data only
    /// if no healthy member has a different hash. This holds for the local member too. So two members with the same
    /// wrong data do not outvote the third, and a cluster whose members are all quarantined can serve again.
    package static func own(
        _ own: LocalHash, _ answers: [PeerHash], members: Int, isQuarantined: Bool = false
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
        // This member's data are wrong if a quorum has applied at least as many entries but has a lower revision.
        let behind = answers.filter { answer in
            guard let state = answer.state, !state.isQuarantined else { return false }
            return state.applied >= own.applied && state.revision < own.revision
        }
        guard behind.count >= quorum(of: members) else { return .unknown }
        return .divergent(
            "revision \(own.revision) after entry \(own.applied); \(behind.count) of \(members) members have fewer",
            healthy: databaseSources(behind, among: behind.map(\.member)))
    }

    /// Returns those of `members` from which a database can be fetched: they run Martlet and are not quarantined.
    private static func databaseSources(_ answers: [PeerHash], among members: [MemberID]) -> [MemberID] {
        answers.filter { $0.state?.isQuarantined == false && members.contains($0.member) }.map(\.member)
    }
}
