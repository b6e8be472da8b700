package import Base
package import Platform

/// The settings of `DataIntegrity`.
package struct IntegrityConfiguration: Sendable {
    /// How often the leader compares all members' data; nil for never.
    package var comparisonInterval: Duration?
    /// How often the leader compares the hashes that the members' compactions recorded; nil for never.
    package var compactionInterval: Duration?
    /// Whether a member stops serving clients as soon as a majority has other checksums of the applied entries. If
    /// false, it first compares the hash of its rows with its peers' hashes.
    package var quarantinesByChecksums: Bool
    /// Whether a member whose data are proven to differ copies another member's database.
    package var resynchronises: Bool
    /// The pause between attempts to transfer leadership, for a leader that has stopped serving because of its data.
    package var transferInterval: Duration

    package init(
        comparisonInterval: Duration?, compactionInterval: Duration?, quarantinesByChecksums: Bool,
        resynchronises: Bool, transferInterval: Duration
    ) {
        assert(comparisonInterval.map { $0 > .zero } ?? true, "comparisons would never end")
        assert(compactionInterval.map { $0 > .zero } ?? true, "comparisons of compactions would never end")
        self.comparisonInterval = comparisonInterval
        self.compactionInterval = compactionInterval
        self.quarantinesByChecksums = quarantinesByChecksums
        self.resynchronises = resynchronises
        self.transferInterval = transferInterval
    }
}

/// Detects whether a member's data differ from those of its peers, and decides what to do about it. It is a pure state
/// machine with one method for each event.
///
/// It compares hashes of the stored rows (`DataIntegrity+Comparisons.swift`), and checksums of what applying the log
/// wrote (`DataIntegrity+Checksums.swift`). A member that differs is *quarantined*: it serves no clients
/// (`Quarantine.swift`). Its database can then be replaced with a peer's (`Resync.swift`).
///
/// Invariants, checked after each event: (1) a running comparison has the newest number, and has this member's own hash
/// once it has asked the peers; (2) the member has 0 to 4 attempts left to check itself; (3) `divergences` and
/// `suspects` are ordered by member, without duplicates; (4) only a quarantined member fetches a database.
package struct DataIntegrity: Sendable {
    let configuration: IntegrityConfiguration
    var schedule: ComparisonSchedule
    package internal(set) var resync: Resync
    /// Whether this member has installed another member's database, and its peers have not yet confirmed the data.
    var hasResynchronised = false
    /// When this member may next try to transfer leadership, if it leads while its data are wrong or damaged.
    var nextTransfer: Instant
    /// The members to which this leader has already tried to transfer leadership because its own data are wrong or
    /// damaged.
    var triedSuccessors: [MemberID] = []
    package internal(set) var checksums = ChecksumComparator()
    var records = DivergenceRecords()
    /// What is wrong with the database file; nil if nothing has been found (`DataIntegrity+Damage.swift`).
    package internal(set) var damage: String?
    /// The members whose checksums of applied entries differ from a majority's, ordered by ID. A message has been
    /// logged for each.
    package internal(set) var suspects: [MemberID] = []
    /// The number of divergences found since the start of the process.
    package internal(set) var divergencesFound: UInt64 = 0
    package internal(set) var comparisonsBegun: UInt64 = 0

    package init(_ configuration: IntegrityConfiguration, now: Instant) {
        self.configuration = configuration
        schedule = ComparisonSchedule(configuration, now: now)
        resync = .idle(until: now)
        nextTransfer = now
    }

    /// The peers whose state differs from this member's, ordered by ID.
    package var divergences: [Divergence] { records.all }

    /// Discards all findings about this member's data, after they were replaced with another member's data as of log
    /// index `origin`.
    package mutating func storeReplaced(origin: LogIndex, _ step: inout IntegrityStep) {
        for divergence in records.all { settleDivergence(with: divergence.member, &step) }
        checksums.startOver(from: origin)
        suspects = []
        fileReplaced(&step)
        assert(records.all.isEmpty, "findings about the former store remain")
    }

    /// Asserts the invariants of this type.
    /// - Parameter step: the input and output of the event that has just been handled.
    package func checkInvariants(_ step: IntegrityStep) {
        if let round = schedule.round {
            assert(round.number == schedule.lastNumber, "comparison \(round.number) is not the last one")
            assert(round.own != nil || round.stage == .hashing, "a comparison without an own hash")
        }
        assert((0...ComparisonSchedule.attempts).contains(schedule.attemptsLeft), "\(schedule.attemptsLeft) attempts")
        assert(zip(suspects, suspects.dropFirst()).allSatisfy { $0 < $1 }, "suspects out of order: \(suspects)")
        assert(resync != .fetching || step.quarantine != nil, "a database is fetched for a member that serves")
    }
}
