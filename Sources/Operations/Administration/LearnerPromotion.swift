package import MartletClient
package import MartletEtcdProto
internal import SwiftProtobuf

/// Makes a learner a voter as soon as it has started and caught up. Each attempt begins with the current member list,
/// so an attempt with an unknown outcome does no harm, and a member that votes already counts as promoted.
package enum LearnerPromotion {
    /// Waits until the member with this ID votes.
    /// - Parameter waiting: receives the reason after each attempt that is repeated.
    /// - Returns: the members of the cluster after the promotion.
    /// - Throws: the reason for the last failed attempt if `limit` has passed, and any lasting refusal at once.
    @discardableResult package static func run(
        _ id: UInt64, at client: EtcdClient, within limit: Duration, waiting: (ClientError) -> Void = { _ in }
    ) async throws -> Etcdserverpb_MemberPromoteResponse {
        try await MembershipRetry.run(until: .now + min(limit, .seconds(1 << 30)), waiting: waiting) {
            try await attempt(id, at: client)
        }
    }

    private static func attempt(_ id: UInt64, at client: EtcdClient) async throws -> Etcdserverpb_MemberPromoteResponse
    {
        let list: Etcdserverpb_MemberListResponse = try await client.call(
            "Cluster/MemberList", Etcdserverpb_MemberListRequest.with { $0.linearizable = true }, as: .retryable)
        guard let member = list.members.first(where: { $0.id == id }) else {
            throw AdministrationError(
                "the cluster has no member \(String(id, radix: 16)); `member list` shows its members")
        }
        guard member.isLearner else {
            return .with {
                $0.header = list.header
                $0.members = list.members
            }
        }
        if member.name.isEmpty { throw ClientError(.unavailable, "the new member has not started") }
        return try await client.call(
            "Cluster/MemberPromote", Etcdserverpb_MemberPromoteRequest.with { $0.id = id }, as: .change)
    }
}
