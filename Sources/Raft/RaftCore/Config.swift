public import Base

/// How a leader confirms its leadership before it serves a read.
public enum ReadOnlyOption: UInt8, Sendable, Hashable {
    /// The leader waits for heartbeat responses from a quorum. This does not depend on clocks.
    case safe = 0
    /// The leader relies on a lease that lasts one election timeout after a quorum last responded. This depends on
    /// bounded clock drift, and requires `checkQuorum`.
    case leaseBased = 1
}

/// The configuration of a node. `validate()` refuses invalid combinations.
public struct Config: Sendable {
    /// The ID of this node. Zero and the two highest values are reserved.
    public var id: MemberID
    /// The election timeout in ticks. A follower that loses its leader campaigns after a random time between this and
    /// twice this value.
    public var electionTicks: Int
    /// The ticks between two heartbeats of a leader.
    public var heartbeatTicks: Int
    /// On a restart, the index up to which the application has already applied the log.
    public var applied: LogIndex = .zero
    /// Whether the application writes and applies entries asynchronously. If so, it reports each write and each applied
    /// batch separately, instead of calling `advance(_:)` for a whole `Ready`.
    public var asyncStorageWrites = false
    /// The limit on encoded bytes of entries in one append message, which has at least one entry. Zero means one entry
    /// per message.
    public var maxSizePerMessage: UInt64 = 1 << 20
    /// The limit on encoded bytes of entries that are handed out for applying and not yet acknowledged. Zero means
    /// `maxSizePerMessage`.
    public var maxCommittedSizePerReady: UInt64 = 0
    /// The limit on payload bytes of a leader's uncommitted entries. Zero means no limit.
    public var maxUncommittedSize: UInt64 = 0
    /// The limit on append messages in flight to one peer.
    public var maxInflightMessages = 256
    /// The limit on payload bytes in flight to one peer, exceeded by at most one message. Zero means no limit.
    public var maxInflightBytes: UInt64 = 0
    /// Whether a leader steps down when no quorum has responded for an election timeout.
    public var checkQuorum = false
    /// Whether a leader checks its quorum at every tick. Requires `checkQuorum`.
    ///
    /// If true, the leader steps down one election timeout after a quorum last responded, and asks another voter to
    /// campaign. A new leader waits two timeouts for its first responses. If false, the leader checks once per election
    /// timeout, and so steps down after one to two timeouts.
    public var checksQuorumEachTick = false
    /// Whether followers that lose their leader campaign in a fixed order (`ElectionOrder`) instead of after random
    /// times. After a failed campaign, and without a former leader, the time is random in any case.
    public var ordersCampaigns = false
    /// Whether to wait an extra half election timeout before a leader steps down (`checksQuorumEachTick`) or a follower
    /// campaigns (`ordersCampaigns`). Without the extra wait, every pause of one election timeout causes an election.
    /// Random timers seldom expire that early.
    public var outlastsShortPauses: Bool = false
    /// Whether a leader leaves out the entries when it repeats an unanswered probe (an append that looks for the peer's
    /// match index). Each heartbeat response triggers such a repeat. With entries, up to `maxSizePerMessage` each time,
    /// the repeats would flood a peer that comes back and answers all its queued heartbeats.
    public var repeatsProbesEmpty = false
    /// Whether a follower avoids acknowledging the same index twice. If so, it does not answer an append that only
    /// raises the commit index and whose own index is already acknowledged. If the first acknowledgement was lost, the
    /// leader repeats the append and then gets an answer.
    public var omitsRepeatedAcknowledgements: Bool = false
    /// Whether a leader skips the heartbeat round for a follower's read request when the two form a quorum, as in a
    /// cluster of three. This is safe because the follower ignores responses from past terms: by accepting the
    /// response, it confirms the leader just as a heartbeat would. No clock is involved. A learner is part of no
    /// quorum, so its requests get the heartbeat round.
    public var countsReaderForQuorum: Bool = false
    /// Whether a learner forgets a leader that has been silent for as long as a voter would wait before it campaigns.
    /// A learner never campaigns, so otherwise it names its last leader for as long as it is cut off.
    public var learnerForgetsSilentLeader: Bool = false
    /// Whether a node requests pre-votes before it raises its term, so that a partitioned node does not disrupt the
    /// cluster (Raft thesis, section 9.6).
    public var preVote = false
    /// How a leader confirms its leadership before it serves a read.
    public var readOnly: ReadOnlyOption = .safe
    /// Whether a follower refuses proposals instead of forwarding them to the leader.
    public var disableProposalForwarding = false
    /// Whether configuration changes are appended without validation, because the application validates them.
    public var disableConfChangeValidation = false
    /// Whether a leader that is removed or becomes a learner steps down at once.
    public var stepDownOnRemoval = false
    /// The seed of the random election timeouts. It is combined with `id`, so the nodes of a cluster may share it.
    public var seed: UInt64 = 0
    /// The destination of log lines. If it is nil, no lines are formatted.
    public var log: LogSink?
    /// The destination of state transitions. If it is nil, no trace events are created.
    public var trace: TraceSink?
    #if DEBUG
        /// A bug to inject, so that tests can show that the safety checkers detect it.
        package var fault: SeededFault?
    #endif

    /// Creates a configuration with default values for all other options.
    public init(id: MemberID, electionTicks: Int = 10, heartbeatTicks: Int = 1) {
        self.id = id
        self.electionTicks = electionTicks
        self.heartbeatTicks = heartbeatTicks
    }

    /// Checks the configuration.
    /// - Throws: the first violation.
    public func validate() throws(ConfigError) {
        if id == .none { throw .noID }
        if id.isLocalThread { throw .localTargetID }
        if heartbeatTicks <= 0 { throw .heartbeatTicks }
        if electionTicks <= heartbeatTicks { throw .electionTicks }
        if maxInflightMessages <= 0 { throw .maxInflightMessages }
        if maxInflightBytes != 0 && maxInflightBytes < maxSizePerMessage { throw .maxInflightBytes }
        if readOnly == .leaseBased && !checkQuorum { throw .leaseWithoutCheckQuorum }
        if checksQuorumEachTick && !checkQuorum { throw .eachTickWithoutCheckQuorum }
    }
}

/// Why a node could not be created.
public enum ConfigError: Error, Hashable {
    /// The ID is zero.
    case noID
    /// The ID is one of the two that are reserved for local storage.
    case localTargetID
    /// The heartbeat interval is less than one tick.
    case heartbeatTicks
    /// The election timeout is not longer than the heartbeat interval.
    case electionTicks
    /// The limit on messages in flight is less than one.
    case maxInflightMessages
    /// The limit on bytes in flight is smaller than one message.
    case maxInflightBytes
    /// Lease-based reads require `checkQuorum`.
    case leaseWithoutCheckQuorum
    /// `checksQuorumEachTick` requires `checkQuorum`.
    case eachTickWithoutCheckQuorum
    /// The stored commit index is beyond the end of the stored log: entries are missing.
    case commitOutOfRange(commit: LogIndex, lastIndex: LogIndex)
    /// `applied` is outside the stored log.
    case appliedOutOfRange(applied: LogIndex, firstApplied: LogIndex, lastIndex: LogIndex)
    /// The stored membership is inconsistent.
    case confState(ConfChangeError)
    /// `bootstrap(_:)` was called on a log that is not empty.
    case notEmpty(lastIndex: LogIndex)
}

extension ConfigError: CustomStringConvertible {
    public var description: String {
        switch self {
        case .noID: "cannot use none as id"
        case .localTargetID: "cannot use local target as id"
        case .heartbeatTicks: "heartbeat tick must be greater than 0"
        case .electionTicks: "election tick must be greater than heartbeat tick"
        case .maxInflightMessages: "max inflight messages must be greater than 0"
        case .maxInflightBytes: "max inflight bytes must be >= max message size"
        case .leaseWithoutCheckQuorum: "CheckQuorum must be enabled when ReadOnlyOption is ReadOnlyLeaseBased"
        case .eachTickWithoutCheckQuorum: "CheckQuorum must be enabled when it is to be checked at each tick"
        case .commitOutOfRange(let commit, let last):
            "stored commit \(commit) is beyond the last stored entry \(last)"
        case .appliedOutOfRange(let applied, let first, let last):
            "applied \(applied) is out of range [\(first), \(last)]"
        case .confState(let error): "stored membership: \(error)"
        case .notEmpty(let last): "cannot bootstrap a log that has entries up to \(last)"
        }
    }
}
