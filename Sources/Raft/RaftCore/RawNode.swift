public import Base

/// A node of a Raft cluster, without threads, clock, network or disk.
///
/// One owner drives it: it passes in ticks, proposals and messages, and whenever `hasReady` is true, it takes a `Ready`
/// and processes it. The node is deterministic: the same calls in the same order give the same results.
///
/// ```swift
/// var node = try RawNode(Config(id: MemberID(1)), storage: MemoryStorage())
/// ```
public struct RawNode<S: Storage>: Sendable {
    private var previousSoftState: SoftState
    private var previousHardState: HardState
    /// Messages that `advance(_:)` processes for the outstanding `Ready`.
    private var onAdvance: [Message] = []
    private var readySequence: UInt64 = 0
    private var advanced: UInt64 = 0
    private var appendSequence: UInt64 = 0
    private var appendsDone: UInt64 = 0
    private var applySequence: UInt64 = 0
    private var appliesDone: UInt64 = 0
    /// The term of the last write completion (`AppendReceipt`) that was logged as ignored for being from an older term.
    /// Only one per term is logged, because a disk that recovers from a hang completes thousands of writes.
    private var ignoredTerm: Term = .zero
    /// Whether, with `Config.asyncStorageWrites`, committed entries may be applied before they are durable on this
    /// node. The application must then make an entry durable before it stores the entry's effects.
    public var appliesUnstableEntries = false
    @usableFromInline var raft: Raft<S>

    /// Creates a node that continues from the state in `storage`. A node with an empty storage waits until a leader
    /// adds it to the cluster.
    @_specialize(where S == MemoryStorage)
    public init(_ config: Config, storage: S) throws(ConfigError) {
        raft = try Raft(config, storage: storage)
        previousSoftState = raft.softState
        previousHardState = raft.hardState
        raft.checkInvariants()
    }

    /// The ID of this node.
    public var id: MemberID { raft.id }

    /// The node's log storage. The application writes the content of each `Ready` to it, and compacts it.
    public var storage: S {
        _read { yield raft.log.storage }
        _modify { yield &raft.log.storage }
    }

    /// Whether this follower's heartbeat responses report the entries that it has in memory, so that the leader sends
    /// more before those are durable. A leader that runs etcd ignores the report. The application must limit how many
    /// entries wait for the disk.
    public var reportsReceivedEntries: Bool {
        @_specialize(where S == MemoryStorage) get { raft.reportsReceivedEntries }
        @_specialize(where S == MemoryStorage) set { raft.reportsReceivedEntries = newValue }
    }

    /// The index of a committed configuration change that the application is deliberately not applying yet. Unlike
    /// other unapplied changes, this one does not prevent a campaign. That is as safe as not knowing that it is
    /// committed: the node is only one change behind, and a second committed change still prevents a campaign.
    package var deferredConfChange: LogIndex? {
        @_specialize(where S == MemoryStorage) get { raft.deferredConfChange }
        @_specialize(where S == MemoryStorage) set { raft.deferredConfChange = newValue }
    }

    /// Whether this node would append a configuration change now: it leads, has applied every earlier change, and is
    /// not transferring its leadership.
    package var acceptsConfChange: Bool {
        @_specialize(where S == MemoryStorage) get {
            raft.role == .leader && raft.pendingConfIndex <= raft.log.applied && raft.transferee == .none
        }
    }

    // MARK: Events

    /// Advances the node's time by one tick.
    @_specialize(where S == MemoryStorage)
    public mutating func tick() {
        raft.tick()
        raft.checkInvariants()
    }

    /// Advances the node's time by one tick, after the node has not run for `missed` ticks. The missed ticks only
    /// shorten the extra wait that ``Config/outlastsShortPauses`` adds before a campaign.
    @_specialize(where S == MemoryStorage)
    package mutating func tick(afterMissing missed: Int) {
        raft.tick(afterMissing: missed)
        raft.checkInvariants()
    }

    /// Starts an election now. Has no effect on a leader, a learner or a removed node.
    @_specialize(where S == MemoryStorage)
    public mutating func campaign() {
        raft.hup(raft.config.preVote ? .preElection : .election)
        raft.checkInvariants()
    }

    /// Makes a leader a follower, without sending a message: the others elect a new leader when its heartbeats stop.
    /// Has no effect on a node that is not the leader.
    @_specialize(where S == MemoryStorage)
    public mutating func stepDown() {
        guard raft.role == .leader else { return }
        raft.becomeFollower(raft.term, leader: .none)
        raft.checkInvariants()
    }

    /// Proposes an entry with this data. A follower forwards it to the leader and gets no response.
    @_specialize(where S == MemoryStorage)
    public mutating func propose(_ data: [UInt8]) throws(ProposalError) {
        defer { raft.checkInvariants() }
        if raft.role == .leader { return try raft.propose(data) }
        try raft.proposeAsNonLeader([Entry(term: .zero, index: .zero, data: data)])
    }

    /// Proposes one entry for each element: all or none of them, in one message to each peer.
    @_specialize(where S == MemoryStorage, Batch == [[UInt8]])
    public mutating func propose<Batch: Sequence<[UInt8]>>(contentsOf batch: Batch) throws(ProposalError) {
        try propose(entries: batch.map { Entry(term: .zero, index: .zero, data: $0) })
    }

    /// Proposes a single-node configuration change. If the change is not allowed now, it becomes an empty entry.
    public mutating func proposeConfChange(_ change: ConfChange) throws(ProposalError) {
        try propose(entries: [change.entry])
    }

    /// Proposes a configuration change of any number of nodes. If the change is not allowed now, it becomes an empty
    /// entry.
    public mutating func proposeConfChange(_ change: ConfChangeV2) throws(ProposalError) {
        try propose(entries: [change.entry])
    }

    @_specialize(where S == MemoryStorage)
    private mutating func propose(entries: [Entry]) throws(ProposalError) {
        defer { raft.checkInvariants() }
        if entries.isEmpty { throw .empty }
        if raft.role != .leader { return try raft.proposeAsNonLeader(entries) }
        var entries = entries
        try raft.propose(&entries)
    }

    /// Applies a committed configuration change. Changes must be applied in log order.
    /// - Returns: the new membership, for the next snapshot.
    /// - Throws: if the change is invalid for the current configuration. The configuration is then unchanged, on this
    ///   node and on every other that applies the same log.
    public mutating func applyConfChange(_ change: ConfChange) throws(ConfChangeError) -> ConfState {
        try applyConfChange(ConfChangeV2(change))
    }

    /// Applies a committed configuration change. Changes must be applied in log order.
    @_specialize(where S == MemoryStorage)
    public mutating func applyConfChange(_ change: ConfChangeV2) throws(ConfChangeError) -> ConfState {
        defer { raft.checkInvariants() }
        return try raft.apply(change)
    }

    /// Processes a message from a peer.
    /// - Throws: the reason why the message was refused. The node remains usable; log the error and drop the message.
    @_specialize(where S == MemoryStorage)
    public mutating func step(_ message: Message) throws(StepError) {
        if message.type.isLocal { throw .localMessage(message.type) }
        // A peer may not send in the name of this node or its storage. There are two exceptions: a transfer request
        // names the target as its sender, and a former leader forwards this node's own proposals and reads back to it.
        if message.from.isLocalThread
            || (message.from == raft.id && !message.type.isTermless && message.type != .transferLeader)
        {
            throw .malformed(message.type, from: message.from, .address)
        }
        if message.type.isResponse && !raft.tracker.progress.contains(message.from) {
            throw .peerNotFound(message.from)
        }
        defer { raft.checkInvariants() }
        try raft.step(message)
    }

    /// Processes a message that reports a finished write or apply, as etcd's storage threads send it. Test scripts that
    /// print such messages call this instead of `appended(_:)` and `applied(_:)`. Do not mix the two styles on one
    /// node.
    package mutating func stepLocal(_ message: Message) throws(StepError) {
        guard message.to == raft.id, message.from == raft.id || message.from.isLocalThread else {
            throw .malformed(message.type, from: message.from, .address)
        }
        if message.from == raft.id && message.type.isResponse && !raft.tracker.progress.contains(raft.id) {
            throw .peerNotFound(message.from)
        }
        defer { raft.checkInvariants() }
        try raft.process(message)
    }

    /// Requests an index at which a linearizable read may be served. The response is a `ReadState` with the same
    /// context. There is none if the leader is unknown or changes, or if a message is lost: the caller must retry.
    @_specialize(where S == MemoryStorage)
    public mutating func readIndex(context: [UInt8]) {
        let entry = Entry(term: .zero, index: .zero, data: context)
        switch raft.role {
        case .leader: raft.readIndex(ReadOnly.Request(from: .none, entries: [entry], index: .zero))
        case .follower:
            if raft.leader == .none {
                raft.info("\(raft.id) no leader at term \(raft.term); dropping index reading msg")
            } else {
                raft.send(Message(type: .readIndex, to: raft.leader, entries: [entry]))
            }
        case .candidate, .preCandidate: break
        }
        raft.checkInvariants()
    }

    /// Requests a leadership transfer to a voter. The leader aborts it after an election timeout.
    @_specialize(where S == MemoryStorage)
    public mutating func transferLeadership(to target: MemberID) {
        switch raft.role {
        case .leader: raft.transferLeadership(to: target)
        case .follower:
            if raft.leader == .none {
                raft.info("\(raft.id) no leader at term \(raft.term); dropping leader transfer msg")
            } else {
                raft.send(Message(type: .transferLeader, to: raft.leader, from: target))
            }
        case .candidate, .preCandidate: break
        }
        raft.checkInvariants()
    }

    /// Clears a follower's leader, so that it grants votes to other candidates at once.
    @_specialize(where S == MemoryStorage)
    public mutating func forgetLeader() {
        raft.forgetLeader()
        raft.checkInvariants()
    }

    /// Reports that the leader's process has ended. A follower then campaigns within a few ticks, unless another node
    /// does so first. With pre-vote enabled a false report is harmless, because peers that still have a leader refuse
    /// the pre-vote.
    @_specialize(where S == MemoryStorage)
    public mutating func leaderHasEnded() {
        raft.leaderHasEnded()
        raft.checkInvariants()
    }

    /// Reports that the last messages to a peer were lost.
    @_specialize(where S == MemoryStorage)
    public mutating func reportUnreachable(_ peer: MemberID) {
        raft.reportUnreachable(peer)
        raft.checkInvariants()
    }

    /// Reports the outcome of sending a snapshot to a peer. The leader sends that peer no appends until this is called
    /// or the peer acknowledges the snapshot.
    @_specialize(where S == MemoryStorage)
    public mutating func reportSnapshot(to peer: MemberID, failed: Bool) {
        raft.reportSnapshot(peer, failed: failed)
        raft.checkInvariants()
    }

    /// Starts the log of a new cluster. Every initial member calls this once, with the same list, on an empty storage
    /// and before its first `Ready`.
    @_specialize(where S == MemoryStorage)
    public mutating func bootstrap(_ peers: [FoundingPeer]) throws(ConfigError) {
        defer { raft.checkInvariants() }
        precondition(readySequence == 0, "a cluster is bootstrapped after the first Ready")
        try raft.bootstrap(peers)
        // Reset the previous hard state, so that the first `Ready` includes the new term and commit index.
        previousHardState = HardState()
    }

    // MARK: Ready

    private var applyUnstable: Bool { appliesUnstableEntries || !raft.config.asyncStorageWrites }

    /// Whether `ready()` would return any work. O(1).
    public var hasReady: Bool {
        @_specialize(where S == MemoryStorage) get { hasWork }
    }

    private var hasWork: Bool {
        if raft.softState != previousSoftState { return true }
        let hardState = raft.hardState
        if hardState != previousHardState && !hardState.isEmpty { return true }
        return raft.log.unstable.hasSnapshotToWrite || !raft.messages.isEmpty || !raft.afterAppend.isEmpty
            || raft.log.unstable.hasEntriesToWrite
            || raft.log.hasEntriesToApply(allowUnstable: applyUnstable) || !raft.readStates.isEmpty
    }

    /// Returns all outstanding work. Without `Config.asyncStorageWrites`, pass the result to `advance(_:)` before
    /// calling this again.
    @_specialize(where S == MemoryStorage)
    public mutating func ready() -> Ready {
        var ready = Ready()
        ready.entries = raft.log.entriesToWrite()
        ready.committedEntries = raft.log.entriesToApply(allowUnstable: applyUnstable)
        swap(&ready.messages, &raft.messages)
        swap(&ready.readStates, &raft.readStates)
        if raft.softState != previousSoftState {
            previousSoftState = raft.softState
            ready.softState = previousSoftState
        }
        let hardState = raft.hardState
        precondition(hardState.term >= previousHardState.term, "the term has decreased")
        precondition(hardState.commit >= previousHardState.commit, "the commit index has decreased")
        assert(
            raft.hasFault || hardState.term > previousHardState.term || previousHardState.vote == .none
                || hardState.vote == previousHardState.vote, "the vote has changed within term \(hardState.term)")
        ready.mustSync =
            !ready.entries.isEmpty || hardState.term != previousHardState.term
            || hardState.vote != previousHardState.vote
        if hardState != previousHardState {
            if !hardState.isEmpty { previousHardState = hardState }
            ready.hardState = hardState
        }
        if raft.log.unstable.hasSnapshotToWrite { ready.snapshot = raft.log.unstable.snapshot }
        let appliedSize = ready.committedEntries.encodedSize()
        if raft.config.asyncStorageWrites {
            addWork(&ready, appliedSize: appliedSize)
        } else {
            precondition(advanced == readySequence, "two accepted Ready structs without call to Advance")
            prepareAdvance(&ready)
        }
        raft.afterAppend.removeAll()
        raft.log.unstable.acceptInProgress()
        if let last = ready.committedEntries.last {
            assert(last.index - raft.log.applying == ready.committedEntries.count, "entries to apply are missing")
            raft.log.acceptApplying(to: last.index, size: appliedSize, allowUnstable: applyUnstable)
        }
        readySequence += 1
        ready.sequence = readySequence
        raft.checkInvariants()
        return ready
    }

    private mutating func addWork(_ ready: inout Ready, appliedSize: UInt64) {
        if !ready.entries.isEmpty || ready.hardState != nil || ready.snapshot != nil || !raft.afterAppend.isEmpty {
            appendSequence += 1
            ready.append = AppendWork(
                hardState: ready.hardState, entries: ready.entries, snapshot: ready.snapshot,
                mustSync: ready.mustSync || ready.snapshot != nil,
                receipt: receipt(for: ready, sequence: appendSequence))
        }
        if let last = ready.committedEntries.last {
            assert(applyUnstable || last.index <= stableIndex, "entry \(last.index) is applied before it is durable")
            applySequence += 1
            ready.apply = ApplyWork(
                entries: ready.committedEntries,
                receipt: ApplyReceipt(
                    sequence: applySequence, index: last.index, size: appliedSize,
                    payload: ready.committedEntries.payloadSize()))
        }
    }

    private func receipt(for ready: Ready, sequence: UInt64) -> AppendReceipt {
        // While any entry is not yet durable, put the log's last entry ID into every write's receipt, even if that
        // write has no entries. An earlier receipt for those entries may have been ignored because the term had
        // changed.
        AppendReceipt(
            id: raft.id, sequence: sequence, term: raft.term,
            last: raft.log.unstable.entries.isEmpty ? nil : raft.log.last, snapshot: ready.snapshot,
            deferred: raft.afterAppend)
    }

    private mutating func prepareAdvance(_ ready: inout Ready) {
        ready.messages += raft.afterAppend.toOthers(than: raft.id)
        let receipt = receipt(for: ready, sequence: 0)
        onAdvance = receipt.deferred.all.filter { $0.to == raft.id }
        if let response = receipt.storageResponse { onAdvance.append(response) }
        if !ready.committedEntries.isEmpty {
            onAdvance.append(
                Message(
                    type: .storageApplyResponse, to: raft.id, from: .localApplyThread,
                    entries: ready.committedEntries))
        }
    }

    /// Reports that a `Ready` is processed completely. Must not be called with `Config.asyncStorageWrites`.
    @_specialize(where S == MemoryStorage)
    public mutating func advance(_ ready: Ready) {
        precondition(!raft.config.asyncStorageWrites, "Advance must not be called when using AsyncStorageWrites")
        precondition(ready.sequence == readySequence && advanced < readySequence, "not the outstanding Ready")
        advanced = readySequence
        let messages = onAdvance
        onAdvance = []
        for message in messages {
            do {
                try raft.process(message)
            } catch {
                preconditionFailure("the node refused its own message: \(error)")
            }
        }
        raft.checkInvariants()
    }

    /// Reports that a write (`AppendWork`) is done: it is in the storage, durable if `mustSync` is set, and its
    /// responses are sent. Report each write once, in order.
    @_specialize(where S == MemoryStorage)
    public mutating func appended(_ receipt: AppendReceipt) {
        precondition(receipt.sequence == appendsDone + 1, "append work \(appendsDone + 1) was never acknowledged")
        precondition(receipt.id == raft.id, "the receipt is that of node \(receipt.id)")
        assert(receipt.term <= raft.term, "the receipt is of the future term \(receipt.term)")
        appendsDone = receipt.sequence
        if let lone = receipt.deferred.lone {
            // The leader acknowledges its own entries. Doing that directly has the same effect as passing an
            // `appendResponse` to `process`, but creates no message.
            if lone.term == raft.term && raft.role == .leader, let own = raft.tracker.progress.position(raft.id) {
                raft.tracker.progress[at: own].recentActive = true
                raft.acknowledged(own, to: lone.index)
            }
        } else {
            for message in receipt.deferred.toSelf(raft.id) where raft.tracker.progress.contains(raft.id) {
                do {
                    try raft.process(message)
                } catch {
                    preconditionFailure("the node refused its own message: \(error)")
                }
            }
        }
        if receipt.term == raft.term {
            // Mark the log as durable up to the receipt's last entry, unless an earlier receipt has already done so.
            if let last = receipt.last, last.index >= raft.log.unstable.offset { raft.stable(last) }
        } else if receipt.last != nil, exchange(&ignoredTerm, with: receipt.term) != receipt.term {
            raft.info(
                "\(raft.id) [term: \(raft.term)] ignored entry appends from a MsgStorageAppendResp message with lower term [term: \(receipt.term)]"
            )
        }
        if let snapshot = receipt.snapshot { raft.snapshotApplied(snapshot.metadata.index) }
        raft.checkInvariants()
    }

    /// Reports that a batch of committed entries (`ApplyWork`) is applied. Report each batch once, in order.
    @_specialize(where S == MemoryStorage)
    public mutating func applied(_ receipt: ApplyReceipt) {
        precondition(receipt.sequence == appliesDone + 1, "apply work \(appliesDone + 1) was never acknowledged")
        appliesDone = receipt.sequence
        raft.applied(to: receipt.index, size: receipt.size, payload: receipt.payload)
        raft.checkInvariants()
    }

    // MARK: Observation

    // These getters are inlinable, because a caller that keeps the node in an object would otherwise copy the whole
    // node for each call.

    /// Whether this node is the leader of its term. A later term may already have another leader.
    @inlinable public var isLeader: Bool {
        // Use pattern matching: with `==`, another module would call `rawValue` and copy the whole node for that call.
        if case .leader = raft.role { true } else { false }
    }
    /// The leader of the current term, if known.
    @inlinable public var leader: MemberID { raft.leader }
    /// The latest term that this node has seen.
    @inlinable public var term: Term { raft.term }
    /// The commit index.
    @inlinable public var committed: LogIndex { raft.log.committed }
    /// The index up to which the application has reported entries as applied.
    @inlinable public var applied: LogIndex { raft.log.applied }
    /// The last index of the log, durable or not.
    public var lastIndex: LogIndex { raft.log.lastIndex }
    /// The index of the last entry that is known to be durable in this node's storage.
    public var stableIndex: LogIndex { raft.log.unstable.offset.previous() }
    /// The membership that this node currently uses.
    public var configuration: MembershipConfig { raft.tracker.configuration }
    /// The number of `AppendWork` values that were handed out and not yet reported to `appended(_:)`.
    public var outstandingAppends: Int { Int(appendSequence - appendsDone) }

    /// The state of this node without its membership. O(1).
    public var basicStatus: BasicStatus {
        BasicStatus(
            id: raft.id, hardState: raft.hardState, softState: raft.softState, applied: raft.log.applied,
            transferee: raft.transferee)
    }

    /// The state of this node with its membership and, on a leader, the progress of every member. O(members).
    public var status: Status {
        Status(
            basic: basicStatus, configuration: raft.tracker.configuration,
            progress: raft.role == .leader ? raft.tracker.progress : ProgressMap())
    }

    /// The term of an entry in memory, durable or not.
    package func term(at index: LogIndex) throws(StorageError) -> Term {
        // Look in the unstable log first. Until a snapshot from the leader is installed, the storage still holds the
        // outdated entries that the snapshot replaces.
        if let term = raft.log.unstable.term(at: index) { return term }
        return try storage.term(at: index)
    }

    /// Replaces the random election timeout, in ticks, until the next one is chosen: for tests that script an election.
    package mutating func setRandomizedElectionTimeout(_ ticks: Int) {
        precondition(ticks > 0, "an election timeout has at least one tick")
        raft.randomizedElectionTimeout = ticks
    }
}

extension Raft {
    /// Forwards a proposal to the leader, from a node that is not the leader.
    mutating func proposeAsNonLeader(_ entries: [Entry]) throws(ProposalError) {
        guard role == .follower else {
            info("\(id) no leader at term \(term); dropping proposal")
            throw .noLeader(term: term)
        }
        for entry in entries where entry.type != .normal {
            do { _ = try ConfChangeV2.carried(by: entry) } catch { throw .malformedConfChange(error) }
        }
        try forwardProposal(Message(type: .propose, entries: entries))
    }
}
