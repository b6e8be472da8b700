public import Base
public import MartletBackend
public import MartletEtcdProto
public import MartletLeasing
public import MartletMVCC
public import MartletMembership

/// The result of applying an entry.
public struct AppliedEntry {
    public enum Outcome: Sendable, Equatable {
        /// The response was encoded into the buffer that the caller passed to `Applier.apply`, at this range.
        case response(Range<Int>)
        /// The request was refused. The store is unchanged unless `exceedsQuota` is set.
        case failure(EtcdError)
        /// There is no response.
        case none
    }

    /// The ID of the request that the proposer waits for, or 0 if the entry has none.
    public var requestID: UInt64
    public var outcome: Outcome
    /// The reads that are still needed to produce the response, if they did not all fit into the caller's `ReadBudget`.
    public var reads: ReadRun?
    /// Whether applying the entry has paused before it had any visible effect. The caller must pass the same entry
    /// again.
    public var isUnfinished = false
    /// Whether this member skipped the entry because it needs a damaged page of the database file. Other members may
    /// have applied the entry.
    package var isSkipped: Bool = false
    /// Whether the entry is a compaction whose response must wait until the compacted rows have been deleted.
    public var waitsForCompaction = false
    /// Whether the write was applied although it exceeds this member's quota. The member must then raise NOSPACE.
    public var exceedsQuota = false
    /// The former cluster version, if the entry lowered it.
    public var loweredClusterVersion: SemanticVersion?
    /// The change that the entry made to leases, which the caller passes on to the lessor.
    public var leases = LeaseChange.none

    init(requestID: UInt64, outcome: Outcome) {
        self.requestID = requestID
        self.outcome = outcome
    }

    static var nothing: AppliedEntry { AppliedEntry(requestID: 0, outcome: .none) }
}

/// The number of applied requests of one kind with the same result.
public struct AppliedRequests: Sendable, Equatable {
    public let kind: InternalRequest.Kind
    /// Whether these requests succeeded, as opposed to being refused.
    public let succeeded: Bool
    public internal(set) var count: UInt64
}

/// The effect of an entry on leases.
public enum LeaseChange: Sendable, Equatable {
    case none
    case granted(LeaseRecord)
    case revoked(LeaseID)
    case checkpointed([LeaseCheckpoint])
}

/// Why an entry cannot be applied. The member must stop, because its state would diverge from the other members' state.
public enum ApplyError: Error, Equatable, Sendable, CustomStringConvertible {
    case malformed(index: LogIndex, WireError)
    /// The entry has a clear-text password, as members before 3.5 logged it, and the applier has no function to hash
    /// it.
    case noPasswordHash(index: LogIndex)
    /// The entry has a kind of request that only a newer version knows.
    case unknownRequest(index: LogIndex, field: Int)
    case backend(index: LogIndex, BackendError)

    public var description: String {
        switch self {
        case .malformed(let index, let error): "entry \(index) is not a valid request: \(error)"
        case .noPasswordHash(let index):
            "entry \(index) contains a clear-text password, and bcrypt is not available"
        case .unknownRequest(let index, let field):
            "entry \(index) contains a request that this version does not support (field \(field))"
        case .backend(let index, let error): "entry \(index): \(error)"
        }
    }
}
