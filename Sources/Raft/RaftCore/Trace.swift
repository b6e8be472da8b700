public import Base

/// The severity of a log line.
public enum LogLevel: Int, Sendable, Hashable, Comparable {
    /// Details for developers, such as flow control and refused messages.
    case debug
    /// Changes of leader, term and configuration.
    case info
    /// Conditions that an operator should check.
    case warning
    /// Conditions that a correct cluster does not have.
    case error

    public static func < (a: LogLevel, b: LogLevel) -> Bool { a.rawValue < b.rawValue }
}

/// The destination of log lines. Lines below `level` are not created.
public struct LogSink: Sendable {
    /// The lowest level that is written.
    public var level: LogLevel
    /// Writes one line. It is called on the thread that drives the node, in the middle of a step, so it must not call
    /// back into the node.
    public var write: @Sendable (LogLevel, String) -> Void

    /// Creates a sink for lines of this level and above.
    public init(level: LogLevel = .info, write: @escaping @Sendable (LogLevel, String) -> Void) {
        self.level = level
        self.write = write
    }
}

/// A state transition of one node. The sequence of events determines the node's state, so a run can be checked against
/// a specification of Raft.
public enum TraceEvent: Sendable, Hashable {
    /// The node starts from its storage. `applied` is the application's value; `last` is the last index of the log.
    case started(HardState, applied: LogIndex, last: LogIndex, configuration: ConfState)
    /// The node has become a follower. If the term is new, its vote is cleared.
    case becameFollower(term: Term, leader: MemberID)
    /// The node has become a pre-candidate. Its term and vote are unchanged.
    case becamePreCandidate(term: Term)
    /// The node has become a candidate, and has voted for itself.
    case becameCandidate(term: Term)
    /// The node has become the leader. `lastIndex` is the last index of the log before the first entry of the new term.
    case becameLeader(term: Term, lastIndex: LogIndex)
    /// A follower has received a message from a new leader, or has cleared its leader.
    case leaderChanged(MemberID)
    /// A vote was granted. It counts once the hard state is durable.
    case voted(term: Term, candidate: MemberID)
    /// Entries after `previous` up to `last` were appended, after conflicting ones were removed. `term` is the term of
    /// the last entry.
    case appended(previous: LogIndex, last: LogIndex, term: Term)
    /// The log is durable up to an index. Sent for every report of the storage.
    case stable(LogIndex)
    /// The commit index has increased.
    case committed(LogIndex)
    /// The application has reported its applied index, which may be unchanged.
    case applied(LogIndex)
    /// A snapshot has replaced the log. It is committed, but not applied yet.
    case restoredSnapshot(index: LogIndex, term: Term)
    /// A configuration change was applied, or restored with a snapshot.
    case configurationChanged(ConfState)
    /// A message to a peer, or a vote or acknowledgement to this node itself, was queued. It may be sent later.
    case sent(Message)
    /// A message arrived from a peer, from this node itself, or from its storage.
    case received(Message)
}

/// The destination of state transitions. Without one, events are not created.
public struct TraceSink: Sendable {
    /// Records one event. It is called on the thread that drives the node, in the middle of a step, so it must not call
    /// back into the node.
    public var record: @Sendable (MemberID, TraceEvent) -> Void

    /// Creates a sink that calls `record` with the node's ID and the event.
    public init(record: @escaping @Sendable (MemberID, TraceEvent) -> Void) { self.record = record }
}
