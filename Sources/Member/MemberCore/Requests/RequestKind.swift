internal import MartletWatch

/// A class of requests to which a ``MemberState`` applies the same admission rule.
package enum RequestKind: Sendable, CaseIterable {
    /// The liveness probe, a cancellation, or a request that continues or ends existing watches.
    case housekeeping
    /// The linearizable probe of `/health` and `/readyz`.
    case readiness
    case status
    /// Reads and writes of keys, and requests about leases, users and roles.
    case data
    /// The creation of a watch, or a request for its progress.
    case watch
    case backup
    /// Requests about members, leadership, versions, alarms and hashes.
    case administration

    /// Classifies a request. The switch has no default, so that a new kind of request cannot be left out.
    package init(_ request: ClientRequest) {
        switch request.body {
        case .probe(false), .cancel, .withdraw, .watch(.changes), .watch(.confirmRevision), .watch(.leave):
            self = .housekeeping
        case .probe(true): self = .readiness
        case .status, .auth(.localAdministrator): self = .status
        case .range, .rangeStream, .rangePart, .txn, .put, .deleteRange, .compaction, .leaseGrant, .leaseRevoke,
            .leases, .lease, .auth:
            self = .data
        case .watch(.revision): self = .watch
        case .snapshot: self = .backup
        case .alarm, .defragment, .hash, .hashKV, .memberList, .memberAdd, .memberRemove, .memberUpdate,
            .memberPromote, .moveLeader, .downgrade:
            self = .administration
        }
    }
}
