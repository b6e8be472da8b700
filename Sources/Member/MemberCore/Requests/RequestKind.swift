internal import MartletEtcdProto
internal import MartletWatch

/// The requests that a ``MemberState`` treats alike.
package enum RequestKind: Sendable, CaseIterable {
    /// The liveness probe, a cancellation, and the upkeep of watches that exist.
    case housekeeping
    /// The linearizable probe of `/health` and `/readyz`.
    case readiness
    case status
    case serializableRange
    /// A serializable transaction or streamed range, or a read whose client bounds the age of the state.
    case otherStaleRead
    /// Linearizable reads, changes, leases, users and roles.
    case data
    /// The creation of a watch, or a request for its progress.
    case watch
    case backup
    /// Members, leadership, versions, alarms and hashes.
    case administration

    /// There is no default, so that a new request cannot be left out of the table.
    package init(_ request: ClientRequest) {
        let isBounded: Bool = request.maxStaleness.map { $0 > .zero } ?? false
        switch request.body {
        case .probe(false), .cancel, .watch(.changes), .watch(.leave): self = .housekeeping
        case .probe(true): self = .readiness
        case .status, .auth(.localAdministrator): self = .status
        case .rangePart: self = .serializableRange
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
