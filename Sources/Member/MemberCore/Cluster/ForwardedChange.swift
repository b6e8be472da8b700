package import Base
package import MartletEtcdProto

/// Says which member has received a membership change from its client. It travels to the leader in the `context` of the
/// proposal, which etcd ignores. Format: docs/formats/peer.md, "Membership changes".
package struct ChangeOrigin: Equatable, Sendable {
    package var member: MemberID
    /// That member's `--strict-reconfig-check`, which decides whether the leader checks the change.
    package var isStrict: Bool

    package init(member: MemberID, isStrict: Bool) {
        self.member = member
        self.isStrict = isStrict
    }

    /// Decodes the context of a proposal, or returns nil if it names no origin.
    package init?(_ context: [UInt8]) {
        guard context.count == 9, context[0] <= 1 else { return nil }
        self.init(member: MemberID(UInt64(bigEndianBytes: context[1...])), isStrict: context[0] == 1)
    }

    package var encoded: [UInt8] { [isStrict ? 1 : 0] + member.rawValue.bigEndianBytes }
}

/// The leader's notice to a ``ChangeOrigin`` that it will not append a change. It travels in the `context` of a
/// rejecting `MsgReadIndexResp`. Format: docs/formats/peer.md, "Membership changes".
package struct ChangeRefusal: Equatable, Sendable {
    /// The errors that a refusal can carry, in the order of their codes. The first stands for any other error.
    package static let errors: [EtcdError] = [.unhealthy, .notEnoughStartedMembers, .learnerNotReady]

    /// The request ID of the change.
    package let id: UInt64
    package let error: EtcdError

    package init(id: UInt64, error: EtcdError) {
        self.id = id
        self.error = error
    }

    /// Decodes the context of a message, or returns nil if it is no refusal.
    package init?(_ context: [UInt8]) {
        guard context.count == 9 else { return nil }
        let code: Int = Self.errors.indices.contains(Int(context[0])) ? Int(context[0]) : 0
        self.init(id: UInt64(bigEndianBytes: context[1...]), error: Self.errors[code])
    }

    package var encoded: [UInt8] { [UInt8(Self.errors.firstIndex(of: error) ?? 0)] + id.bigEndianBytes }
}
