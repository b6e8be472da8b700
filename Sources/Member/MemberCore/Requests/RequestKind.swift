internal import MartletEtcdProto
internal import MartletWatch

/// A class of requests to which a ``MemberState`` applies the same admission rule.
package enum RequestKind: Sendable, CaseIterable {
    /// The liveness probe, a cancellation, or a request that continues or ends existing watches.
    case housekeeping
    /// The linearizable probe of `/health` and `/readyz`.
    case readiness
    case status
    case serializableRange
    /// A serializable transaction or streamed range, or a read whose client bounds the age of the state.
    case otherStaleRead
    /// Linearizable reads, writes, and requests about leases, users and roles.
    case data
    /// The creation of a watch, or a request for its progress.
    case watch
    case backup
    /// Requests about members, leadership, versions, alarms and hashes.
    case administration

    /// Classifies a request. The switch has no default, so that a new kind of request cannot be left out.
    package init(_ request: ClientRequest) {
        let isBounded: Bool = request.maxStaleness.map { $0 > .zero } ?? false
        switch request.body {
        case .probe(false), .cancel, .withdraw, .watch(.changes), .watch(.leave): self = .housekeeping
        case .probe(true): self = .readiness
        case .status, .auth(.localAdministrator): self = .status
        case .rangePart, .auth(.visibleTenants): self = .serializableRange
        case .range(let bytes):
            self = Self.isSerializable(bytes) ? .serializableRange : isBounded ? .otherStaleRead : .data
        case .rangeStream(let bytes): self = Self.isSerializable(bytes) || isBounded ? .otherStaleRead : .data
        case .txn(_, .serializableRead): self = .otherStaleRead
        case .txn(_, .linearizableRead): self = isBounded ? .otherStaleRead : .data
        case .put, .deleteRange, .txn(_, .write), .compaction, .leaseGrant, .leaseRevoke, .leases, .lease, .auth:
            self = .data
        case .watch(.revision): self = .watch
        case .snapshot: self = .backup
        case .alarm, .defragment, .hash, .hashKV, .memberList, .memberAdd, .memberRemove, .memberUpdate,
            .memberPromote, .moveLeader, .downgrade:
            self = .administration
        }
    }

    private static func isSerializable(_ range: [UInt8]) -> Bool { (try? RangeCommand(range))?.isSerializable ?? false }
}
