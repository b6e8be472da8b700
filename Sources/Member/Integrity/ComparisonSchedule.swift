internal import Base
internal import MartletMVCC
internal import Platform

/// When the members' data are compared next, and the comparison under way: at most one.
struct ComparisonSchedule: Sendable {
    struct Round: Sendable {
        enum Kind: Sendable {
            case periodic
            /// Compares what a compaction recorded; if that is inconclusive, the older ones follow, the newest first.
            case compaction(older: [KeyValueHash])
            /// This member compares itself with the others.
            case own
        }

        enum Stage: Equatable, Sendable {
            /// The own hash is being computed.
            case hashing
            /// The peers' hashes have been requested.
            case asking
            /// The peers have responded; the read index below is about to be requested.
            case answered
            /// A read index with this ID confirms whether this member still leads.
            case confirming(UInt64)
            /// It did at this index, which has to be applied.
            case applying(LogIndex)
            /// The own hash is being computed a second time.
            case hashingAgain
        }

        var number: UInt64
        var kind: Kind
        var stage: Stage
        /// nil until it is known.
        var own: CorruptionCheck.Own?
        var answers: [PeerHash] = []
        /// For the peers' responses, or the read index; a hash has no deadline.
        var deadline: Instant
        /// The last applied entry when the own hash was begun.
        var applied: LogIndex
    }

    /// How often a member in quarantine checks whether it still differs; less often if a hash takes longer.
    static let quarantineInterval: Duration = .seconds(10)
    /// How often, and at which interval, a member that may differ queries its peers, which may be behind.
    static let attempts = 4
    static let attemptInterval: Duration = .milliseconds(500)

    var round: Round?
    var lastNumber: UInt64 = 0
    /// nil for never.
    var nextPeriodic: Instant?
    var nextCompaction: Instant?
    /// When this member compares itself with the others; nil while there is no reason to.
    var nextOwn: Instant?
    var attemptsLeft = 0
    /// Requests of members that wait for the result of that.
    var awaitingResult: [UInt64] = []
    /// Members that this one has asked to compare themselves, and that have not answered yet.
    var reported: [MemberID] = []
    /// The last compaction in which all members agreed.
    var checkedCompaction: Int64 = .min
    /// Whether the present CORRUPT alarm has led to a check.
    var hasSeenAlarm = false

    init(_ configuration: IntegrityConfiguration, now: Instant) {
        nextPeriodic = configuration.comparisonInterval.map { now + $0 }
        nextCompaction = configuration.compactionInterval.map { now + $0 }
    }
}
