package import Base
package import MartletMVCC
package import Platform

/// One event of `DataIntegrity`: the facts about the member on which it decides, and its decisions.
package struct IntegrityStep: Sendable {
    package let localID: MemberID
    package let now: Instant
    /// When a request that is sent to a peer now ends without a response.
    package var requestLimit: Instant
    /// How much longer a peer may take if it has to read its whole store.
    package var reading: Duration = .zero
    package var isLeader = false
    package var hasLeader = false
    /// The number of members of the cluster, this one included.
    package var memberCount = 0
    /// The last entry that the store has applied.
    package var storeIndex = LogIndex.zero
    /// The last entry that raft knows to be applied. It follows `storeIndex` in batches.
    package var applied = LogIndex.zero
    /// The hashes that the last compactions recorded, ascending by revision.
    package var compactionHashes: [KeyValueHash] = []
    /// Whether a CORRUPT alarm of any member is raised.
    package var isAlarmRaised = false

    /// Why the member serves no clients; nil while it does. The caller takes it over when the event has been handled.
    package var quarantine: Quarantine?
    /// To be carried out in this order, before the next event.
    package private(set) var decisions: [IntegrityDecision] = []

    package init(localID: MemberID, now: Instant, requestLimit: Instant, quarantine: Quarantine?) {
        assert(requestLimit >= now, "a request of \(now) would end at \(requestLimit)")
        self.localID = localID
        self.now = now
        self.requestLimit = requestLimit
        self.quarantine = quarantine
    }

    mutating func decide(_ decision: IntegrityDecision) { decisions.append(decision) }
}

/// What `DataIntegrity` has its member do.
package enum IntegrityDecision: Sendable, Equatable {
    /// Hash the store as it is now; `DataIntegrity.hashed` gets the result.
    case hashStore
    /// Confirm by a read index that this member leads; `DataIntegrity.confirmLeadership` gets its ID.
    case confirmLeadership
    case send(CorruptionWork)
    /// Send this member's apply checksums to all others.
    case sendChecksums(PeerChecksums)
    /// Write the mark into the store.
    case storeQuarantine(Quarantine)
    case removeQuarantineMark
    /// Create or remove the file which says that the database is damaged.
    case recordDamage(Bool)
    /// Refuse the clients that wait for something that depends on the data.
    case refuseClients
    case transferLeadership(to: MemberID)
    /// Raise the CORRUPT alarm of a member, unless it is raised.
    case raiseAlarm(of: MemberID)
    /// Clear the CORRUPT alarm of this member, if it is raised.
    case clearAlarm
    /// Put another member's database into use; `DataIntegrity` gets the result.
    case replaceDatabase(FetchedDatabase)
    /// Remove the file of a fetched database.
    case removeDatabase(path: String)
    case log(IntegrityNotice)
}

/// What the log is to say about the data of the members.
package enum IntegrityNotice: Sendable, Equatable {
    case diverged(Divergence)
    case settled(MemberID)
    /// A majority contradicts a member, in the window that ends at `index`.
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

    /// Results of comparisons of the members' rows.
    package enum Comparison: Sendable, Equatable {
        case timedOut(stage: String)
        /// The number of peers that sent a hash.
        case peersCompared(Int)
        /// All members have the same hash of the compaction at this revision.
        case compactionCompared(revision: Int64)
        /// No recorded compaction could be compared completely.
        case noCommonCompaction
        case differs(CorruptionCheck.Finding)
        /// The results of members that were asked to compare themselves.
        case peerQuarantined(MemberID)
        case peerConfirmed(MemberID)
    }
}
