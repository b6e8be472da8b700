internal import Base
internal import MartletMVCC
internal import Platform

/// Tracks when the members' data are compared next, and the comparison in flight. At most one comparison runs at a
/// time.
struct ComparisonSchedule: Sendable {
    struct Round: Sendable {
        enum Kind: Sendable {
            case periodic
            /// The leader compares the hashes that the members computed during one compaction. If the result is
            /// inconclusive, it tries the `older` compactions, newest first.
            case compaction(older: [KeyValueHash])
            /// This member compares itself with the others.
            case own
        }

        enum Stage: Equatable, Sendable {
            /// This member is hashing its own store.
            case hashing
            /// The peers' hashes have been requested.
            case asking
            /// The peers have responded. A read index is about to be requested to confirm that this member still leads.
            case answered
            /// A read index with this ID confirms whether this member still leads.
            case confirming(UInt64)
            /// Leadership was confirmed at this log index. The comparison waits until this member has applied that
            /// index.
            case applying(LogIndex)
            /// This member is hashing its own store a second time.
            case hashingAgain
        }

        var number: UInt64
        var kind: Kind
        var stage: Stage
        /// This member's own hash, or nil until it has been computed.
        var own: CorruptionCheck.LocalHash?
        var answers: [PeerHash] = []
        /// The deadline for the peers' responses or for the read index. Hashing the local store has no deadline.
        var deadline: Instant
        /// The last applied index when this member began to hash its store.
        var applied: LogIndex
    }

    /// How often a member that has stopped serving because its data differ compares them with its peers' again. It
    /// compares less often if hashing takes longer than this.
    static let quarantineInterval: Duration = .seconds(10)
    /// How many times a member asks for its peers' hashes when it suspects its own data. It retries because the peers
    /// may be lagging.
    static let attempts = 4
    static let attemptInterval: Duration = .milliseconds(500)

    var round: Round?
    var lastNumber: UInt64 = 0
    /// When the next periodic comparison is due, or nil if periodic comparisons are disabled.
    var nextPeriodic: Instant?
    var nextCompaction: Instant?
    /// When this member compares itself with the others; nil while there is no reason to.
    var nextOwn: Instant?
    var attemptsLeft = 0
    /// The numbers of the unanswered requests in which peers have asked this member to check its own data.
    var awaitingResult: [UInt64] = []
    /// The peers that this member has asked to check their own data, and that have not answered yet.
    var reported: [MemberID] = []
    /// The revision of the last compaction for which all members had the same hash.
    var checkedCompaction: Int64 = .min
    /// Whether the current CORRUPT alarm has already made this member compare its data with its peers'.
    var hasSeenAlarm = false

    init(_ configuration: IntegrityConfiguration, now: Instant) {
        nextPeriodic = configuration.comparisonInterval.map { now + $0 }
        nextCompaction = configuration.compactionInterval.map { now + $0 }
    }
}
