public import Base

/// The volatile state of a node: its role and leader. It is not persisted.
public struct SoftState: Sendable, Hashable {
    /// The current leader, or `.none` if it is unknown.
    public var leader: MemberID
    /// The node's role.
    public var role: Role

    /// Creates a soft state. The defaults are those of a follower without a leader.
    @inlinable public init(leader: MemberID = .none, role: Role = .follower) {
        self.leader = leader
        self.role = role
    }
}

/// The outstanding work of a node.
///
/// In synchronous mode, persist `hardState`, `entries` and `snapshot`, then send `messages`, apply `committedEntries`,
/// and pass the value to `RawNode.advance(_:)`.
///
/// With asynchronous storage writes, send `messages` at once, and queue `append` for the thread that writes and `apply`
/// for the thread that applies, each in order. When the work is done, pass its receipt to `RawNode.appended(_:)` or
/// `RawNode.applied(_:)`. If a receipt is skipped, the next one traps. Messages that depend on durable state, such as
/// votes and vote requests, are in `AppendWork.responses`; see `MessageType.waitsForAppend`.
public struct Ready: Sendable {
    /// The soft state; nil if unchanged.
    public internal(set) var softState: SoftState?
    /// The hard state; nil if unchanged. In synchronous mode it must be durable before `messages` are sent. With
    /// asynchronous writes it is part of `append`.
    public internal(set) var hardState: HardState?
    /// Reads that may be served once their index is applied.
    public internal(set) var readStates: [ReadState] = []
    /// Entries to append to the storage and make durable.
    public internal(set) var entries: [Entry] = []
    /// A snapshot that replaces the content of the storage.
    public internal(set) var snapshot: Snapshot?
    /// Entries to apply to the state machine, in order. With asynchronous storage writes they are already durable on
    /// this node, unless `RawNode.appliesUnstableEntries` is set.
    public internal(set) var committedEntries: [Entry] = []
    /// Messages to send. With asynchronous storage writes, send them at once. Otherwise, first make `hardState`,
    /// `entries` and `snapshot` durable.
    public internal(set) var messages: [Message] = []
    /// Whether the storage must be synced before the next step. False if only the commit index has changed.
    public internal(set) var mustSync = false
    /// The write to perform, with asynchronous storage writes.
    public internal(set) var append: AppendWork?
    /// The entries to apply, with asynchronous storage writes.
    public internal(set) var apply: ApplyWork?

    /// The sequence number of this `Ready`, so that `advance(_:)` accepts only the outstanding one.
    var sequence: UInt64 = 0

    init() {}

    /// Returns the messages as etcd's `Ready` would list them, for test scripts that compare output with etcd's.
    /// Messages to peers come first, then the messages to the local storage threads. Vote requests are in the first
    /// group, because etcd sends them without waiting for the storage.
    package func allMessages(from id: MemberID) -> [Message] {
        var all = messages
        if let append { all += append.responses.filter { $0.type == .vote } }
        if let append { all.append(append.message(from: id)) }
        if let apply { all.append(apply.message(from: id)) }
        return all
    }
}

/// One write to the storage: hard state, snapshot or entries, and the messages to send once it is durable.
public struct AppendWork: Sendable {
    /// The hard state to store; nil if unchanged.
    public let hardState: HardState?
    /// Entries to append. They replace stored entries from the first index on.
    public let entries: [Entry]
    /// A snapshot that replaces the content of the storage, before the entries are appended.
    public let snapshot: Snapshot?
    /// Whether the write must be synced before `responses` are sent and the receipt is returned.
    public let mustSync: Bool
    /// The token to pass to `RawNode.appended(_:)` once the write is done and `responses` are sent.
    public let receipt: AppendReceipt

    /// Whether this write stores only a new commit index, needs no sync, and holds back no message. It may then be
    /// merged into a later write, and counts as done as soon as the previous write is done.
    public var isCommitOnly: Bool { entries.isEmpty && snapshot == nil && !mustSync && receipt.deferred.isEmpty }

    /// Whether completing this write tells the node that entries are durable. Those entries may be from earlier writes.
    public var reportsEntries: Bool { receipt.last != nil }

    /// The messages to send to peers once this write is done. Allocates only if messages to this node itself must be
    /// filtered out.
    public var responses: [Message] { receipt.deferred.toOthers(than: receipt.id) }

    /// Returns this write as etcd's `MsgStorageAppend`, including the responses that etcd sends after the write.
    package func message(from id: MemberID) -> Message {
        assert(id == receipt.id, "the work is that of node \(receipt.id)")
        var message = Message(
            type: .storageAppend, to: .localAppendThread, from: id, entries: entries, snapshot: snapshot)
        if let hardState {
            message.term = hardState.term
            message.vote = hardState.vote
            message.commit = hardState.commit
        }
        message.responses = receipt.deferred.all.filter { $0.type != .vote }
        if let response = receipt.storageResponse { message.responses.append(response) }
        return message
    }
}

/// The token that reports an `AppendWork` as done when it is passed to `RawNode.appended(_:)`. It carries the node's
/// own acknowledgement or vote, and the index up to which the log is then durable.
public struct AppendReceipt: Sendable {
    let id: MemberID
    let sequence: UInt64
    /// The node's term when it issued the write. In a later term, the written entries may have been replaced.
    let term: Term
    /// The log's last entry when the node issued the write; nil if all entries were already durable.
    let last: EntryID?
    let snapshot: Snapshot?
    let deferred: DeferredMessages

    /// This receipt as etcd's `MsgStorageAppendResp`; nil if it reports neither entries nor a snapshot.
    var storageResponse: Message? {
        if last == nil && snapshot == nil { return nil }
        return Message(
            type: .storageAppendResponse, to: id, from: .localAppendThread, term: term, logTerm: last?.term ?? .zero,
            index: last?.index ?? .zero, snapshot: snapshot)
    }
}

/// Committed entries to apply to the state machine.
public struct ApplyWork: Sendable {
    /// The entries to apply, in log order.
    public let entries: [Entry]
    /// The token to pass to `RawNode.applied(_:)` once the entries are applied.
    public let receipt: ApplyReceipt

    /// Returns these entries as etcd's `MsgStorageApply`, with the response that reports them as applied.
    package func message(from id: MemberID) -> Message {
        let response = Message(type: .storageApplyResponse, to: id, from: .localApplyThread, entries: entries)
        return Message(
            type: .storageApply, to: .localApplyThread, from: id, entries: entries, responses: [response])
    }
}

/// The token that reports an `ApplyWork` as done when it is passed to `RawNode.applied(_:)`.
public struct ApplyReceipt: Sendable {
    let sequence: UInt64
    /// The index of the last entry to apply.
    public let index: LogIndex
    let size: UInt64
    let payload: UInt64
}

extension SoftState: CustomStringConvertible {
    public var description: String { "Lead:\(leader.rawValue) State:\(role.name)" }
}

extension Ready {
    /// Formats this `Ready` as etcd's test transcripts do.
    package func text(from id: MemberID) -> String {
        var lines: [String] = []
        if let softState { lines.append(softState.description) }
        if let hardState { lines.append("HardState \(hardState)") }
        if !readStates.isEmpty {
            let reads = readStates.map { read in
                "{\(read.index) [\(read.context.map(String.init).joined(separator: " "))]}"
            }
            lines.append("ReadStates [\(reads.joined(separator: " "))]")
        }
        if !entries.isEmpty { lines += ["Entries:"] + entries.map(\.text) }
        if let snapshot { lines.append("Snapshot \(snapshot.text)") }
        if !committedEntries.isEmpty { lines += ["CommittedEntries:"] + committedEntries.map(\.text) }
        let all = allMessages(from: id)
        if !all.isEmpty { lines += ["Messages:"] + all.map { $0.text() } }
        if lines.isEmpty { return "<empty Ready>" }
        return "Ready MustSync=\(mustSync):\n" + lines.joined(separator: "\n") + "\n"
    }
}
