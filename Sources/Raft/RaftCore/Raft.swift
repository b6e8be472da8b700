public import Base

/// The role of a node. The raw values are etcd's.
public enum Role: UInt8, Sendable, Hashable {
    /// Follows a leader, or waits for one.
    case follower = 0
    /// Requests votes in its term.
    case candidate = 1
    /// The leader of its term.
    case leader = 2
    /// Requests pre-votes before it raises its term.
    case preCandidate = 3
}

/// A read that may be served once the state machine has applied `index`.
public struct ReadState: Sendable, Hashable {
    /// The read may be served once this entry is applied.
    public var index: LogIndex
    /// The context of the request, unchanged.
    public var context: [UInt8]

    /// Creates the read state for the request with this context.
    @inlinable public init(index: LogIndex, context: [UInt8]) {
        self.index = index
        self.context = context
    }
}

/// The consensus state machine of one node. Its input is messages and ticks; its output is messages, entries and state
/// to persist.
///
/// It follows the Raft thesis (Ongaro, 2014) with the additions and the message flow of etcd-io/raft. `RawNode` is its
/// public interface.
///
/// Invariants:
/// 1. `term` never decreases. Within a term, `vote` is set at most once.
/// 2. `role == .leader` implies `leader == id`.
/// 3. Messages that depend on durable state are in `afterAppend`; those in `messages` may be sent at once.
@usableFromInline struct Raft<S: Storage>: Sendable {
    let id: MemberID
    let config: Config
    @usableFromInline var term: Term = .zero
    var vote: MemberID = .none
    @usableFromInline var role: Role = .follower
    /// The leader of this term, if known.
    @usableFromInline var leader: MemberID = .none
    /// The target of a leadership transfer, if one is in progress.
    var transferee: MemberID = .none
    /// Configuration changes are refused until this index is applied.
    var pendingConfIndex: LogIndex = .zero
    /// The payload bytes of this leader's entries that are not known to be applied.
    var uncommittedSize: UInt64 = 0

    var electionElapsed = 0
    /// The ticks that this node has missed because it got no CPU time, counted from the first tick after the election
    /// timer was reset.
    var missedTicks: Int = 0
    var heartbeatElapsed = 0
    var randomizedElectionTimeout = 0
    /// How many more times this node may retry the pre-vote requests of an ordered campaign (see `ElectionOrder`).
    var preVoteRetries = 0
    /// The remaining ticks for which this node does not campaign, because it has granted a pre-vote to another node.
    var backoffTicks = 0
    /// Whether a quorum has responded to this leader yet.
    var hasHeardQuorum: Bool = false
    var random: SeededGenerator
    /// Whether this follower reports in its heartbeat responses which entries it has in memory. See
    /// `Raft+Received.swift`.
    var reportsReceivedEntries = false
    var hasRejectedAppend = false
    /// The index of a committed, unapplied configuration change that does not prevent a campaign. See
    /// ``RawNode/deferredConfChange``.
    var deferredConfChange: LogIndex?

    var tracker: Tracker
    var readOnly = ReadOnly()
    /// The last index of the last append that this follower has accepted from its leader, or zero before the first.
    var acknowledgedIndex: LogIndex = .zero
    var readStates: [ReadState] = []
    /// Read requests received before the first commit of this leader's term.
    var pendingReads: [ReadOnly.Request] = []

    /// Messages to send at once.
    var messages: [Message] = []
    /// Messages to send, or to deliver to this node itself, once all earlier state is durable.
    var afterAppend = DeferredMessages()

    // The log is the last field, so that the offsets of the other fields do not depend on the type of the storage.
    @usableFromInline var log: RaftLog<S>

    init(_ config: Config, storage: S) throws(ConfigError) {
        try config.validate()
        id = config.id
        self.config = config
        random = SeededGenerator(seed: config.seed ^ config.id.rawValue &* 0x9E37_79B9_7F4A_7C15)
        tracker = Tracker(
            maxInflightMessages: config.maxInflightMessages, maxInflightBytes: config.maxInflightBytes)
        log = RaftLog(
            storage: storage,
            maxApplyingSize: config.maxCommittedSizePerReady == 0
                ? config.maxSizePerMessage : config.maxCommittedSizePerReady)

        let (hardState, confState) = storage.initialState
        do {
            let restored = try Changer.restore(confState, tracker: tracker, lastIndex: log.lastIndex)
            _ = switchConfiguration(restored)
        } catch {
            throw .confState(error)
        }
        if !hardState.isEmpty {
            guard hardState.commit <= log.lastIndex else {
                throw .commitOutOfRange(commit: hardState.commit, lastIndex: log.lastIndex)
            }
            // The stored commit index may be below the snapshot's index, because a change of the commit index alone
            // need not be durable.
            log.commit(to: hardState.commit)
            term = hardState.term
            vote = hardState.vote
        }
        if config.applied > .zero {
            guard config.applied >= log.applied && config.applied <= log.lastIndex else {
                throw .appliedOutOfRange(
                    applied: config.applied, firstApplied: log.applied, lastIndex: log.lastIndex)
            }
            // Applied entries are committed.
            log.commit(to: config.applied)
            log.startApplied(at: config.applied)
        }
        trace(
            .started(
                self.hardState, applied: log.applied, last: log.lastIndex,
                configuration: tracker.configuration.confState))
        becomeFollower(term, leader: .none)
        info(
            "newRaft \(id) [peers: [\(tracker.configuration.voters.ids.map(\.description).joined(separator: ","))], term: \(term), commit: \(log.committed), applied: \(log.applied), lastindex: \(log.last.index), lastterm: \(log.last.term)]"
        )
    }

    var hardState: HardState { HardState(term: term, vote: vote, commit: log.committed) }
    var softState: SoftState { SoftState(leader: leader, role: role) }

    /// Whether this node may start an election.
    var isPromotable: Bool {
        guard let p = tracker.progress.position(id) else { return false }
        return !tracker.progress[at: p].isLearner && log.unstable.snapshot == nil
    }

    var isLearner: Bool { tracker.progress[id]?.isLearner ?? false }

    // MARK: Sending

    /// Queues a message with this node's term for immediate sending.
    mutating func send(_ message: Message) {
        var message = message
        if message.from == .none { message.from = id }
        if !message.type.isTermless { message.term = term }
        precondition(message.to != id, "message should not be self-addressed when sending \(message.type.name)")
        precondition(!message.type.waitsForAppend, "\(message.type.name) depends on state that may not be durable")
        assert(message.to != .none, "\(message.type.name) has no recipient")
        trace(.sent(message))
        messages.append(message)
    }

    /// Queues a message that is sent only after the state it depends on is durable.
    mutating func sendAfterAppend(_ message: Message) {
        var message = message
        message.from = id
        precondition(message.term != .zero, "term should be set when sending \(message.type.name)")
        precondition(message.type.waitsForAppend, "\(message.type.name) does not depend on durable state")
        assert(message.term >= term, "\(message.type.name) names the past term \(message.term)")
        trace(.sent(message))
        if message.to != id && isSentTooEarly(message.type) { return messages.append(message) }
        afterAppend.append(message)
    }

    /// Whether a bug injected by a test makes the node send this type of message before its state is durable.
    private func isSentTooEarly(_ type: MessageType) -> Bool {
        switch type {
        case .vote: has(.requestVotesBeforeDurable)
        case .voteResponse: has(.voteBeforeDurable)
        default: has(.acknowledgeBeforeDurable)
        }
    }

    /// Acknowledges the log up to `index` to the leader, which may be this node.
    mutating func acknowledgeAppend(_ index: LogIndex, to: MemberID) {
        assert(index <= log.lastIndex, "an acknowledgement of \(index) is beyond the log's end")
        if to == id && config.trace == nil {
            afterAppend.appendSelf(id: id, term: term, index: index)
        } else {
            sendAfterAppend(Message(type: .appendResponse, to: to, term: term, index: index))
        }
    }

    // MARK: Transitions

    mutating func reset(_ newTerm: Term) {
        precondition(newTerm >= term, "the term would decrease from \(term) to \(newTerm)")
        if term != newTerm {
            term = newTerm
            vote = .none
        }
        leader = .none
        electionElapsed = 0
        heartbeatElapsed = 0
        preVoteRetries = 0
        backoffTicks = 0
        hasHeardQuorum = false
        randomizedElectionTimeout = config.electionTicks + random.next(below: config.electionTicks)
        assert((config.electionTicks..<2 * config.electionTicks).contains(randomizedElectionTimeout))
        transferee = .none
        tracker.resetVotes()
        let last = log.lastIndex
        for p in 0..<tracker.progress.count {
            tracker.progress[at: p] = Progress(
                match: tracker.progress.ids[p] == id ? last : .zero, next: last.next(), recentActive: false,
                isLearner: tracker.progress[at: p].isLearner, inflights: tracker.newInflights)
        }
        pendingConfIndex = .zero
        uncommittedSize = 0
        readOnly.removeAll()
        acknowledgedIndex = .zero
        pendingReads.removeAll()
    }

    mutating func becomeFollower(_ newTerm: Term, leader newLeader: MemberID) {
        precondition(newLeader != id, "a follower cannot follow itself")
        reset(newTerm)
        leader = newLeader
        role = .follower
        info("\(id) became follower at term \(term)")
        trace(.becameFollower(term: term, leader: leader))
    }

    mutating func becomePreCandidate() {
        precondition(role != .leader, "invalid transition [leader -> pre-candidate]")
        // Term, vote and timeout stay as they are. The election starts only if a quorum grants its pre-vote.
        tracker.resetVotes()
        leader = .none
        role = .preCandidate
        info("\(id) became pre-candidate at term \(term)")
        trace(.becamePreCandidate(term: term))
    }

    mutating func becomeCandidate() {
        precondition(role != .leader, "invalid transition [leader -> candidate]")
        reset(has(.reuseTerm) && term > .zero ? term : term.next())
        vote = id
        role = .candidate
        info("\(id) became candidate at term \(term)")
        trace(.becameCandidate(term: term))
    }

    mutating func becomeLeader() {
        precondition(role != .follower, "invalid transition [follower -> leader]")
        precondition(role != .preCandidate, "invalid transition [pre-candidate -> leader]")
        precondition(hasFault || vote == id, "a leader must have voted for itself")
        assert(hasFault || log.last.term <= term, "the log has entries of a later term than the new leader's")
        reset(term)
        leader = id
        role = .leader
        guard let own = tracker.progress.position(id) else { preconditionFailure("a leader must be a member") }
        assert(!tracker.progress[at: own].isLearner, "a learner cannot lead")
        tracker.progress[at: own].becomeReplicate()
        tracker.progress[at: own].recentActive = true
        // The log's tail may hold an unapplied configuration change, so new changes are refused until the whole log is
        // applied.
        pendingConfIndex = log.lastIndex
        trace(.becameLeader(term: term, lastIndex: log.lastIndex))
        appendEntry(Entry(term: term, index: .zero))
        info("\(id) became leader at term \(term)")
    }

    // MARK: Ticks

    mutating func tick(afterMissing missed: Int = 0) {
        // Ignore `missed` at the first tick after the election timer was reset: those ticks may have been missed before
        // the leader's last message arrived.
        missedTicks = electionElapsed == 0 ? 0 : min(missedTicks + missed, config.electionTicks)
        if role == .leader { tickHeartbeat() } else { tickElection() }
    }

    private mutating func tickElection() {
        electionElapsed += 1
        if backoffTicks > 0 {
            backoffTicks -= 1
        } else if isPromotable && electionElapsed >= electionTimeout {
            electionElapsed = 0
            if config.ordersCampaigns { countPreVoteRetries() }
            hup(config.preVote ? .preElection : .election)
        } else if config.learnerForgetsSilentLeader && leader != .none && isLearner
            && electionElapsed >= electionTimeout
        {
            forgetLeader()
        }
    }

    private mutating func tickHeartbeat() {
        heartbeatElapsed += 1
        electionElapsed += 1
        if config.checksQuorumEachTick { checkQuorumEachTick() }
        if electionElapsed >= config.electionTicks {
            electionElapsed = 0
            if config.checkQuorum && !config.checksQuorumEachTick { checkQuorum() }
            // A transfer that takes longer than an election timeout is aborted, and proposals are accepted again.
            if role == .leader { transferee = .none }
        }
        if role == .leader && heartbeatElapsed >= config.heartbeatTicks {
            heartbeatElapsed = 0
            broadcastHeartbeat()
        }
    }

    mutating func checkQuorum() {
        precondition(role == .leader, "only a leader checks its quorum")
        if !tracker.quorumActive {
            warn("\(id) stepped down to follower since quorum is not active")
            becomeFollower(term, leader: .none)
        }
        for p in 0..<tracker.progress.count where tracker.progress.ids[p] != id {
            tracker.progress[at: p].recentActive = false
        }
    }

    // MARK: Observation

    @inline(__always) func debug(_ text: @autoclosure () -> String) { write(.debug, text) }
    @inline(__always) func info(_ text: @autoclosure () -> String) { write(.info, text) }
    @inline(__always) func warn(_ text: @autoclosure () -> String) { write(.warning, text) }
    @inline(__always) func error(_ text: @autoclosure () -> String) { write(.error, text) }

    @inline(__always) private func write(_ level: LogLevel, _ text: () -> String) {
        if let sink = config.log, level >= sink.level { sink.write(level, text()) }
    }

    @inline(__always) func trace(_ event: @autoclosure () -> TraceEvent) {
        if let sink = config.trace { sink.record(id, event()) }
    }

    /// Checks the node's invariants after every event. It costs a few comparisons in a release build, and O(members) in
    /// a debug build.
    func checkInvariants() {
        // Skip the assertions when a fault is injected: the checkers of the property tests must be the ones to find it.
        if hasFault { return }
        precondition(role != .leader || leader == id)
        precondition(role != .candidate || vote == id)
        assert(role == .leader || role == .follower || leader == .none, "a candidate has a leader")
        assert(role == .leader || transferee == .none, "only a leader transfers leadership")
        assert(transferee != id, "a leader transfers leadership to itself")
        assert(role == .leader || (readOnly.isEmpty && pendingReads.isEmpty), "only a leader keeps read requests")
        assert(role != .leader || tracker.progressIsWithin(log.lastIndex), "a peer has entries that the leader lacks")
        log.checkInvariants()
    }
}
