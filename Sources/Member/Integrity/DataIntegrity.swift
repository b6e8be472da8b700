package import Base
package import Platform

/// The settings of `DataIntegrity`.
package struct IntegrityConfiguration: Sendable {
    /// How often the leader compares all members' data; nil for never.
    package var comparisonInterval: Duration?
    /// How often the leader compares the hashes that the members' compactions recorded; nil for never.
    package var compactionInterval: Duration?
    /// Whether a member is put into quarantine when a majority has other apply checksums; if not, its rows are compared
    /// then.
    package var quarantinesByChecksums: Bool
    /// Whether a member whose data are proven to differ copies another member's database.
    package var resynchronises: Bool
    /// How long a member in quarantine waits before it hands over leadership again.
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

/// Whether a member's data are those of its peers, and what follows if they are not: a pure state machine with one
/// method for each event. It compares hashes of the rows (`DataIntegrity+Comparisons.swift`) and checksums of what
/// entries did (`DataIntegrity+Checksums.swift`), puts a member that differs into quarantine (`Quarantine.swift`) and
/// gives it the right data (`Resync.swift`).
///
/// Invariants, checked after each event: (1) the comparison under way has the last number, and from the requests to the
/// peers on its own hash; (2) there are 0 to 4 attempts left; (3) divergences and suspects are ordered by member, each
/// once; (4) only a member in quarantine fetches a database.
package struct DataIntegrity: Sendable {
    let configuration: IntegrityConfiguration
    var schedule: ComparisonSchedule
    package internal(set) var resync: Resync
    /// Another member's database was taken, and the data have not been confirmed since.
    var hasResynchronised = false
    /// When a member in quarantine may hand over leadership again.
    var nextTransfer: Instant
    /// Those to which it has tried that since it became the leader.
    var triedSuccessors: [MemberID] = []
    package internal(set) var checksums = ChecksumComparator()
    var records = DivergenceRecords()
    /// What is wrong with the database file; nil if nothing has been found (`DataIntegrity+Damage.swift`).
    package internal(set) var damage: String?
    /// Members that a majority contradicts, ordered by ID; each has been logged.
    package internal(set) var suspects: [MemberID] = []
    /// Counts since the start of the process.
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

    /// The store has been replaced by that of another member as of the entry at `origin`: findings about the former one
    /// are void.
    package mutating func storeReplaced(origin: LogIndex, _ step: inout IntegrityStep) {
        for divergence in records.all { settleDivergence(with: divergence.member, &step) }
        checksums.startOver(from: origin)
        suspects = []
        fileReplaced(&step)
        assert(records.all.isEmpty, "findings about the former store remain")
    }

    /// - Parameter step: as the last event has left it.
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
