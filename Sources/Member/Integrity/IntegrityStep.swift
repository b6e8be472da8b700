package import Base
package import MartletMVCC
package import Platform

/// The input and output of one event of the `DataIntegrity` state machine. The caller fills in the member's current
/// state, passes this value to the event's method, and then carries out `decisions`.
package struct IntegrityStep: Sendable {
    package let localID: MemberID
    package let now: Instant
    /// The deadline of a request that is sent to a peer now.
    package var requestDeadline: Instant
    /// The time that is added to a request's timeout if the peer has to read its whole store to answer.
    package var reading: Duration = .zero
    package var isLeader = false
    package var hasLeader = false
    /// The number of members of the cluster, this one included.
    package var memberCount = 0
    /// The index of the last entry that the store has applied.
    package var storeIndex = LogIndex.zero
    /// The index of the last entry that raft knows to be applied. It can lag behind the store, because raft is told in
    /// batches.
    package var applied = LogIndex.zero
    /// The hashes that the last compactions recorded, ascending by revision.
    package var compactionHashes: [KeyValueHash] = []
    /// Whether a CORRUPT alarm of any member is raised.
    package var isAlarmRaised = false

    /// Why the member serves no clients, or nil while it serves them. The caller copies the value back after the event
    /// has been handled.
    package var quarantine: Quarantine?
    /// The actions that the caller must carry out in this order, before the next event.
    package private(set) var decisions: [IntegrityDecision] = []

    package init(localID: MemberID, now: Instant, requestDeadline: Instant, quarantine: Quarantine?) {
        assert(requestDeadline >= now, "a request of \(now) would end at \(requestDeadline)")
        self.localID = localID
        self.now = now
        self.requestDeadline = requestDeadline
        self.quarantine = quarantine
    }

    mutating func decide(_ decision: IntegrityDecision) { decisions.append(decision) }
}

/// An action that `DataIntegrity` asks its member to carry out.
package enum IntegrityDecision: Sendable, Equatable {
    /// Hash the store as it is now, and pass the result to `DataIntegrity.hashed`.
    case hashStore
    /// Request a read index to confirm that this member leads, and pass its ID to `DataIntegrity.confirmLeadership`.
    case confirmLeadership
    case send(CorruptionWork)
    /// Send this member's checksums of applied entries to all its peers.
    case sendChecksums(PeerChecksums)
    /// Record in the store that this member must not serve clients, so that this survives a restart.
    case storeQuarantine(Quarantine)
    case removeQuarantineMark
    /// Create or remove the file which says that the database is damaged.
    case recordDamage(Bool)
    /// Fail the waiting client requests whose results depend on this member's data.
    case refuseClients
    case transferLeadership(to: MemberID)
    /// Raise the CORRUPT alarm of a member, unless it is already raised.
    case raiseAlarm(of: MemberID)
    /// Clear the CORRUPT alarm of this member, if it is raised.
    case clearAlarm
    /// Replace this member's database with one fetched from a peer, and report the result to `DataIntegrity`.
    case replaceDatabase(FetchedDatabase)
    /// Remove the file of a fetched database.
    case removeDatabase(path: String)
    case log(IntegrityNotice)
}

/// An event concerning data integrity that the member writes to its log output.
package enum IntegrityNotice: Sendable, Equatable {
    case diverged(Divergence)
    case settled(MemberID)
    /// A member's checksum differs from a majority's, for the range of applied entries that ends at `index`.
    case suspected(MemberID, index: LogIndex)
    case quarantineBegins(reason: String)
    case quarantineContinues(reason: String)
    case quarantineEnds
    case damaged(reason: String)
    case quarantineForDamageBegins
    case quarantineForDamageEnds
    case fetchesDatabase(from: [MemberID])
    case cannotResynchronise(reason: String)
    case comparison(Comparison)

    /// The results of comparing the hashes of the members' rows.
    package enum Comparison: Sendable, Equatable {
        case timedOut(stage: String)
        /// The number of peers that sent a hash.
        case peersCompared(Int)
        /// All members have the same hash of the compaction at this revision.
        case compactionCompared(revision: Int64)
        /// There is no recent compaction for which the hashes of all members could be compared.
        case noCommonCompaction
        case differs(CorruptionCheck.Finding)
        /// A peer that was asked to check its own data has found them wrong, and has stopped serving clients.
        case peerQuarantined(MemberID)
        case peerConfirmed(MemberID)
    }
}
