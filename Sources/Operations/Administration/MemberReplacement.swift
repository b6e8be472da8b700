internal import Base
package import MartletClient
internal import MartletEtcdProto
internal import SwiftProtobuf

/// Replaces a member by a new one that votes only once it has the data. Call `exchange`, and then run a
/// ``LearnerPromotion``. Each step is derived from the current member list, so a call with an unknown outcome does no
/// harm, and an interrupted replacement can be continued.
package struct MemberReplacement: Sendable {
    package let oldID: UInt64
    /// The member to replace, or nil if an earlier run has removed it.
    package let old: Member?
    package let name: String
    package let peerURLs: [String]
    /// The members that stay.
    package let others: [Member]

    /// Plans the replacement, and checks everything that can be checked before the old member is removed.
    /// - Parameters:
    ///   - name: the new member's name, or nil for the old member's.
    ///   - peerURLs: the new member's peer URLs, or nil for the old member's.
    package init(of id: UInt64, name: String?, peerURLs: [String]?, among members: [Member]) throws {
        let old: Member? = members.first { $0.id == id }
        let absent: String = "the cluster has no member \(String(id, radix: 16)); `member list` shows its members"
        guard let given = peerURLs ?? old?.peerURLs, !given.isEmpty else {
            throw AdministrationError(absent + ". To continue a replacement, give --name and --peer-urls")
        }
        let urls: [String] = try Set(given.map { try ServerURL($0).description }).sorted()
        let successor: Member? = old == nil ? members.first { $0.peerURLs.sorted() == urls } : nil
        guard old != nil || successor != nil else {
            throw AdministrationError(
                absent + ". If a replacement has removed it, run `member add NAME --learner --peer-urls URLS`, and "
                    + "then this command again")
        }
        // The old member is gone, and a voter already has the new peer URLs. That is an error, because reporting
        // success could hide a mistyped ID.
        if let successor, !successor.isLearner {
            throw AdministrationError(
                absent + ". Member \(String(successor.id, radix: 16)) has these peer URLs, and votes already")
        }
        let name: String = name ?? old?.name ?? successor?.name ?? ""
        guard !name.isEmpty, !name.contains(where: { $0 == "=" || $0 == "," }) else {
            throw AdministrationError("the new member needs a --name, without = and commas")
        }
        oldID = id
        self.old = old
        self.name = name
        self.peerURLs = urls
        others = members.filter { $0.id != id && $0.id != successor?.id }
        for member in others {
            let which: String = "member \(String(member.id, radix: 16))"
            if member.name == name { throw AdministrationError("\(which) has that name") }
            if member.peerURLs.contains(where: urls.contains) {
                throw AdministrationError("\(which) has that peer URL")
            }
            // A member that has never started has no name, which the new member's `--initial-cluster` would need.
            if old != nil, member.name.isEmpty {
                throw AdministrationError("\(which) has never started; start it, or remove it")
            }
        }
        guard old == nil || !voters.isEmpty else {
            throw AdministrationError("it is the only voter: add the new one, promote it, and then remove this one")
        }
    }

    /// The voters that stay.
    package var voters: [Member] { others.filter { !$0.isLearner } }

    /// Checks that the cluster has capacity for the new member as a learner, next to the learners that stay. The old
    /// member does not count, because it is removed first.
    /// - Parameter limit: gives the members' `--max-learners`, or nil if it is not known.
    package func checkLearnerCapacity(limit: () async -> Int?) async throws {
        guard old != nil, let standby = others.first(where: \.isLearner) else { return }
        let which: String = "member \(String(standby.id, radix: 16)) is a learner"
        // The existing learner may belong to another replacement that is in progress.
        guard voters.count > 1 || old?.isLearner == true else {
            throw AdministrationError("\(which), and only one voter would stay; promote or remove that one first")
        }
        guard let limit = await limit() else {
            throw AdministrationError(
                "\(which), and not all members tell their --max-learners; give this command the lowest of them")
        }
        guard others.count(where: \.isLearner) < limit else {
            throw AdministrationError(
                "\(which), and --max-learners=\(limit) has no room for another; promote or remove that one, or raise "
                    + "the flag on all members")
        }
    }

    /// The value of the new member's `--initial-cluster`.
    package var initialCluster: String {
        (others.map { ($0.name, $0.peerURLs) } + [(name, peerURLs)]).flatMap { name, urls in
            urls.map { "\(name)=\($0)" }
        }
        .joined(separator: ",")
    }

    /// Removes the old member, and adds the new one as a learner.
    package func exchange(at client: EtcdClient, until deadline: ContinuousClock.Instant) async throws -> Member {
        try await MembershipRetry.run(until: deadline) {
            let members: [Member] = try await client.members()
            if members.contains(where: { $0.id == oldID }) {
                try await client.removeMember(oldID)
                return nil
            }
            if let added = members.first(where: { $0.peerURLs.sorted() == peerURLs }) { return added }
            return try await client.addMember(peerURLs: peerURLs, asLearner: true)
        }
    }
}
