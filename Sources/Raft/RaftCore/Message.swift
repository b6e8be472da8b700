public import Base

/// The type of a message. The raw values are raftpb's.
public enum MessageType: UInt8, Sendable, Hashable, CaseIterable {
    /// Local: start an election.
    case hup = 0
    /// Local: send heartbeats.
    case beat = 1
    /// Entries for the leader to append.
    case propose = 2
    /// The leader's entries after `index`, and its commit index.
    case append = 3
    /// Acknowledges that the log is durable up to `index`, or rejects an append whose previous entry does not match.
    case appendResponse = 4
    /// A candidate's vote request.
    case vote = 5
    /// Grants or rejects a vote.
    case voteResponse = 6
    /// The leader's snapshot, for a peer whose next entry is compacted.
    case snapshot = 7
    /// The leader's heartbeat. Its commit index is at most the peer's match index.
    case heartbeat = 8
    /// The response to a heartbeat, with the same context.
    case heartbeatResponse = 9
    /// Local: messages to a peer were lost.
    case unreachable = 10
    /// Local: the outcome of sending a snapshot.
    case snapshotStatus = 11
    /// Local: step down unless a quorum has responded recently.
    case checkQuorum = 12
    /// Requests a leadership transfer to the sender.
    case transferLeader = 13
    /// The leader's request that a follower start an election at once.
    case timeoutNow = 14
    /// Requests from the leader an index at which a read may be served.
    case readIndex = 15
    /// The response to `readIndex`.
    case readIndexResponse = 16
    /// Requests a pre-vote: whether the peer would grant a vote.
    case preVote = 17
    /// Grants or rejects a pre-vote.
    case preVoteResponse = 18
    /// Local: write to the storage.
    case storageAppend = 19
    /// Local: the storage has completed a `storageAppend`.
    case storageAppendResponse = 20
    /// Local: apply to the state machine.
    case storageApply = 21
    /// Local: the state machine has applied the entries of a `storageApply`.
    case storageApplyResponse = 22
    /// Local: make a follower forget its current leader.
    case forgetLeader = 23

    /// Whether only the node itself may create the message. From a peer it is refused.
    @inlinable public var isLocal: Bool {
        switch self {
        case .hup, .beat, .unreachable, .snapshotStatus, .checkQuorum, .forgetLeader, .storageAppend,
            .storageAppendResponse, .storageApply, .storageApplyResponse:
            true
        case .propose, .append, .appendResponse, .vote, .voteResponse, .snapshot, .heartbeat, .heartbeatResponse,
            .transferLeader, .timeoutNow, .readIndex, .readIndexResponse, .preVote, .preVoteResponse:
            false
        }
    }

    /// Whether the message is a response. Its sender must be a member of the configuration.
    @inlinable public var isResponse: Bool {
        switch self {
        case .appendResponse, .voteResponse, .heartbeatResponse, .unreachable, .readIndexResponse, .preVoteResponse,
            .storageAppendResponse, .storageApplyResponse:
            true
        default:
            false
        }
    }

    /// Whether the message must wait until the sender's term, vote and log are durable, as they were when the message
    /// was created.
    ///
    /// A message must wait if it makes a promise that the sender must keep after a crash:
    /// - `vote`: the sender has voted for itself in this term, and cannot win the term a second time.
    /// - `voteResponse`: the sender grants no other vote in this term.
    /// - `appendResponse`: the sender has the log up to `index`, and accepts no messages of older terms.
    /// - `preVoteResponse` promises nothing, and waits only because it does in etcd.
    ///
    /// All other messages may be sent while the state is being written:
    /// - `append`, `heartbeat`, `snapshot` and `timeoutNow` come from a leader, whose term was durable before it
    ///   requested votes. Its own copy of an entry counts only once durable, so a commit index rests on a quorum of
    ///   durable copies.
    /// - `heartbeatResponse` says that the sender has entered no later term so far, which a crash does not change.
    /// - `readIndexResponse` names a committed index.
    /// - `propose`, `readIndex`, `transferLeader` and `preVote` are requests that promise nothing.
    @inlinable public var waitsForAppend: Bool {
        self == .appendResponse || self == .vote || self == .voteResponse || self == .preVoteResponse
    }

    /// Whether messages of this type carry no term, which is true only of proposals and read requests.
    @inlinable var isTermless: Bool { self == .propose || self == .readIndex }
}

extension MemberID {
    /// The reserved ID that addresses this node's own log-writing thread.
    @inlinable public static var localAppendThread: MemberID { MemberID(.max) }
    /// The reserved ID that addresses this node's own thread for applying entries.
    @inlinable public static var localApplyThread: MemberID { MemberID(.max - 1) }
    /// Whether this ID is `localAppendThread` or `localApplyThread`. No node may have such an ID.
    @inlinable public var isLocalThread: Bool { rawValue >= .max - 1 }
}

/// A message between two nodes, or between a node and its storage: the fields of raftpb's `Message`.
///
/// Each type uses some of the fields; the others have their zero values.
public struct Message: Sendable, Hashable {
    /// The type, which determines the fields in use.
    public var type: MessageType
    /// The recipient.
    public var to: MemberID
    /// The sender; on `transferLeader`, the target of the transfer.
    public var from: MemberID
    /// The sender's term; zero on local messages, proposals and read requests.
    public var term: Term
    /// The term of the entry at `index`; on a rejection, of the entry at `rejectHint`.
    public var logTerm: Term
    /// Depending on the type, the index before the first of `entries`, the last index of a log, or the acknowledged
    /// index.
    public var index: LogIndex
    /// The sender's commit index.
    public var commit: LogIndex
    /// The vote to store, on `storageAppend` only.
    public var vote: MemberID
    /// Whether a response is a rejection.
    public var reject: Bool
    /// On a rejected append: the highest index at which the logs may match.
    public var rejectHint: LogIndex
    /// The entries to append, propose, write or apply; on read requests and responses, one entry with the context.
    public var entries: [Entry]
    /// The snapshot, on `snapshot` and on local storage work.
    public var snapshot: Snapshot?
    /// On heartbeats and their responses, the sequence number of the read request to confirm. On vote requests, the
    /// kind of campaign.
    public var context: [UInt8]
    /// Messages to deliver once the local storage work is done.
    public var responses: [Message]

    /// Creates a message. Omitted fields have their zero values.
    @inlinable public init(
        type: MessageType, to: MemberID = .none, from: MemberID = .none, term: Term = .zero, logTerm: Term = .zero,
        index: LogIndex = .zero, entries: [Entry] = [], commit: LogIndex = .zero, vote: MemberID = .none,
        snapshot: Snapshot? = nil, reject: Bool = false, rejectHint: LogIndex = .zero, context: [UInt8] = [],
        responses: [Message] = []
    ) {
        self.type = type
        self.to = to
        self.from = from
        self.term = term
        self.logTerm = logTerm
        self.index = index
        self.entries = entries
        self.commit = commit
        self.vote = vote
        self.snapshot = snapshot
        self.reject = reject
        self.rejectHint = rejectHint
        self.context = context
        self.responses = responses
    }
}
