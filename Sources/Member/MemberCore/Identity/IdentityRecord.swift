package import Base

/// One member's part in the agreement on a ``ClusterIdentity``, which is an instance of single-decree Paxos.
///
/// The members exchange their whole records instead of requests and responses, so a lost, repeated or late record does
/// no harm. A member must make its record durable before it shows it to others. When it has new records of its peers,
/// it calls ``observe(_:)`` for each, perhaps ``beginBallot()``, and then ``advance(with:quorum:fresh:)``. The format
/// is in docs/formats/identity.md.
///
/// Invariants:
/// 1. The promised ballot never falls, and the accepted ballot is never above it.
/// 2. Once `identity` is set, the record does not change.
public struct IdentityRecord: Sendable, Equatable {
    /// One member's attempt to get an identity chosen. A higher ballot supersedes a lower one.
    package struct Ballot: Sendable, Comparable {
        package var round: UInt64 = 0
        package var proposer: MemberID = .none

        package static func < (a: Ballot, b: Ballot) -> Bool { (a.round, a.proposer) < (b.round, b.proposer) }
    }

    package struct Proposal: Sendable, Equatable {
        package var ballot: Ballot
        package var identity: ClusterIdentity
    }

    package let cluster: ClusterID
    package let member: MemberID
    /// The member accepts no proposal of a ballot below this one.
    package private(set) var promised: Ballot = Ballot()
    package private(set) var accepted: Proposal?
    /// The chosen identity, or nil while this member knows of none.
    package private(set) var identity: ClusterIdentity?

    package init(cluster: ClusterID, member: MemberID, identity: ClusterIdentity? = nil) {
        self.cluster = cluster
        self.member = member
        self.identity = identity
    }

    /// Whether the highest ballot that this member knows is its own.
    package var isProposer: Bool { promised.proposer == member }

    /// Returns whether both records have an identity, and these differ.
    package func conflicts(with other: IdentityRecord) -> Bool {
        guard let identity, let theirs = other.identity else { return false }
        return identity != theirs
    }

    /// Takes over an identity that is known to be chosen.
    package mutating func adopt(_ chosen: ClusterIdentity) {
        precondition(identity == nil, "a member changes its identity from \(identity?.description ?? "") to \(chosen)")
        self = IdentityRecord(cluster: cluster, member: member, identity: chosen)
    }

    /// Acts as an acceptor: promises a peer's higher ballot, and accepts the proposal of the promised ballot.
    package mutating func observe(_ other: IdentityRecord) {
        guard identity == nil else { return }
        promised = max(promised, other.promised)
        if other.accepted?.ballot == promised, accepted?.ballot != promised { accepted = other.accepted }
    }

    /// Begins a ballot of this member, which supersedes all that it knows.
    package mutating func beginBallot() {
        guard identity == nil, promised.round < .max else { return }
        promised = Ballot(round: promised.round + 1, proposer: member)
    }

    /// Makes this member's proposal once a quorum has promised its ballot, and takes the identity as chosen once a
    /// quorum has accepted the same proposal as this member.
    /// - Parameters:
    ///   - others: The latest records of the other members that count for the quorum.
    ///   - quorum: The number of members that must agree, including this one.
    ///   - fresh: The identity to propose if no member of the quorum has accepted one.
    package mutating func advance(with others: [IdentityRecord], quorum: Int, fresh: ClusterIdentity) {
        guard identity == nil else { return }
        let promising = others.filter { $0.promised == promised } + [self]
        if isProposer, accepted?.ballot != promised, promising.count >= quorum {
            // An earlier proposal may have been chosen without this member's knowledge, so it is proposed again.
            let latest = promising.compactMap(\.accepted).max { $0.ballot < $1.ballot }
            accepted = Proposal(ballot: promised, identity: latest?.identity ?? fresh)
        }
        guard let accepted, others.count(where: { $0.accepted == accepted }) + 1 >= quorum else { return }
        adopt(accepted.identity)
    }
}

// MARK: - Text

extension IdentityRecord {
    /// The record as one line of JSON, which is its form in the member's file and in a header.
    package var text: String {
        var fields: [JSON.Member] = [.init("cluster", .string("\(cluster)")), .init("member", .string("\(member)"))]
        if let identity { fields.append(.init("identity", .string("\(identity)"))) }
        if promised != Ballot() { fields.append(.init("promised", .string(promised.text))) }
        if let accepted {
            fields.append(.init("accepted", .string(accepted.ballot.text)))
            fields.append(.init("proposal", .string("\(accepted.identity)")))
        }
        return JSON.object(fields).text
    }

    /// Parses the form that ``text`` writes, and ignores unknown fields. Returns nil if it is malformed.
    package init?(parsing bytes: some Sequence<UInt8>) {
        guard let json = try? JSON.parse(bytes),
            let cluster = json["cluster"]?.string.flatMap({ UInt64($0, radix: 16) }),
            let member = json["member"]?.string.flatMap({ UInt64($0, radix: 16) })
        else { return nil }
        self.init(cluster: ClusterID(cluster), member: MemberID(member))
        if let field = json["identity"] {
            guard let chosen = field.string.flatMap({ ClusterIdentity($0) }) else { return nil }
            identity = chosen
            return
        }
        if let field = json["promised"] {
            guard let ballot = Ballot(field) else { return nil }
            promised = ballot
        }
        if let field = json["accepted"] {
            guard let ballot = Ballot(field), ballot <= promised,
                let proposal = json["proposal"]?.string.flatMap({ ClusterIdentity($0) })
            else { return nil }
            accepted = Proposal(ballot: ballot, identity: proposal)
        }
    }
}

extension IdentityRecord.Ballot {
    fileprivate var text: String { "\(round) \(proposer)" }

    fileprivate init?(_ json: JSON) {
        guard let parts = json.string?.split(separator: " "), parts.count == 2, let round = UInt64(parts[0]),
            let proposer = UInt64(parts[1], radix: 16)
        else { return nil }
        self.init(round: round, proposer: MemberID(proposer))
    }
}
