package import Base
package import RaftCore

/// The bridge between raft and the server. It drives the raft core with asynchronous storage writes, converts each
/// `Ready` into work for the WAL thread, entries to apply and messages to send, and tracks the work in flight.
///
/// Invariants:
/// 1. Append work is acknowledged in the order in which it was handed out, and its entries are in the storage before
///    raft is notified that they are stable.
/// 2. `heldState` differs from the last hard state handed to the WAL thread only in the commit index.
package struct RaftNode {
    private var raw: RawNode<MemoryStorage>
    /// The append work that the WAL thread has not finished, oldest first.
    private var appending: [Appending] = []
    private var lastSequence: UInt64 = 0
    /// Work for the WAL thread is numbered in sequence. This is the last number that the thread has reported as
    /// durable.
    private var durable: UInt64 = 0
    /// The index of the last snapshot from a leader that has been installed.
    private var installed = LogIndex.zero
    /// A hard state whose new commit index is not in the WAL yet. To save a write per batch, it waits for the next WAL
    /// write, the next backend commit, or an idle WAL. This is safe because a restarted member learns the commit index
    /// from a quorum. Only a member without a quorum depends on the stored index.
    private var heldState: HardState?
    /// The last hard state that was written to the WAL but not yet synced.
    private var unsyncedState: HardState?
    /// A commit index that is certain to survive a restart. Only ``secureCommitIndex()`` raises it.
    private(set) var securedCommit: LogIndex
    /// The commit index that becomes `securedCommit` once the WAL work with this sequence number is durable.
    private var securing: (commit: LogIndex, sequence: UInt64)?
    /// The approximate memory of the append work that is not durable yet.
    private(set) var backlogBytes = 0
    /// The WAL holds all entries that were handed out for applying once the WAL work with this sequence number is
    /// durable.
    private(set) var sequenceOfApplied: UInt64 = 0

    private struct Appending {
        var sequence: UInt64
        var work: AppendWork
        var bytes: Int
    }

    /// The bytes of memory that one pending WAL append takes in addition to its entries. They cover its response
    /// message and the bookkeeping in raft and in the WAL thread.
    private static let workBytes = 512

    /// What the member has to do for one raft `Ready`. The fields are in the order in which they are processed.
    package struct Output {
        package var softState: SoftState?
        package var readStates: [ReadState] = []
        /// The messages that may be sent at once, before anything is durable.
        package var messages: [Message] = []
        package var log: WALWork?
        package var committed: ApplyWork?
    }

    package init(_ raw: RawNode<MemoryStorage>) {
        self.raw = raw
        // This commit index survives a restart: start-up read it from the WAL, or derived it from settings that the
        // next start has too.
        securedCommit = raw.committed
    }

    // MARK: Observation

    package var isLeader: Bool { raw.isLeader }
    package var leader: MemberID { raw.leader }
    package var term: Term { raw.term }
    package var committed: LogIndex { raw.committed }
    package var applied: LogIndex { raw.applied }
    package var firstIndex: LogIndex { raw.storage.firstIndex }
    package var lastIndex: LogIndex { raw.lastIndex }
    var stableIndex: LogIndex { raw.stableIndex }
    package var configuration: MembershipConfig { raw.configuration }
    package var status: Status { raw.status }
    var acceptsConfChange: Bool { raw.acceptsConfChange }

    /// Whether the WAL thread has finished the work with this number.
    func isDurable(_ sequence: UInt64) -> Bool { sequence <= durable }

    var appliesUnstableEntries: Bool {
        get { raw.appliesUnstableEntries }
        set { raw.appliesUnstableEntries = newValue }
    }

    var reportsReceivedEntries: Bool {
        get { raw.reportsReceivedEntries }
        set { raw.reportsReceivedEntries = newValue }
    }

    var deferredConfChange: LogIndex? {
        get { raw.deferredConfChange }
        set { raw.deferredConfChange = newValue }
    }

    // MARK: Events

    package mutating func tick(afterMissing missed: Int = 0) { raw.tick(afterMissing: missed) }
    package mutating func step(_ message: Message) throws(StepError) { try raw.step(message) }
    package mutating func reportUnreachable(_ peer: MemberID) { raw.reportUnreachable(peer) }
    package mutating func reportSnapshot(to peer: MemberID, failed: Bool) {
        raw.reportSnapshot(to: peer, failed: failed)
    }
    package mutating func transferLeadership(to target: MemberID) { raw.transferLeadership(to: target) }
    package mutating func campaign() { raw.campaign() }
    package mutating func leaderHasEnded() { raw.leaderHasEnded() }
    package mutating func stepDown() { raw.stepDown() }

    /// Proposes all entries in one step, or none.
    package mutating func propose(_ entries: [[UInt8]]) throws(ProposalError) {
        assert(!entries.isEmpty, "raft is given no entry to append")
        try raw.propose(contentsOf: entries)
    }

    package mutating func propose(_ change: ConfChange) throws(ProposalError) { try raw.proposeConfChange(change) }

    /// Starts a read-index round; the result is a read state with the same ID.
    package mutating func readIndex(_ id: UInt64) {
        raw.readIndex(context: id.bigEndianBytes)
    }

    /// The ID that was passed to `readIndex`.
    package static func readID(_ state: ReadState) -> UInt64 {
        UInt64(bigEndianBytes: state.context)
    }

    package mutating func applyConfChange(_ change: ConfChange) throws(ConfChangeError) -> ConfState {
        try raw.applyConfChange(change)
    }

    // MARK: Work

    /// Converts raft's next `Ready` into work, or returns nil if raft has nothing ready.
    package mutating func next() -> Output? {
        guard raw.hasReady else { return nil }
        let ready = raw.ready()
        var output = Output(
            softState: ready.softState, readStates: ready.readStates, messages: ready.messages, committed: ready.apply)
        defer {
            if let last = ready.apply?.receipt.index, !appending.isEmpty, last > raw.stableIndex {
                sequenceOfApplied = lastSequence
            }
        }
        guard let work = ready.append else { return output }
        if work.isCommitOnly, let state = work.hardState, !(appending.isEmpty && work.reportsEntries) {
            precondition(heldState.map { $0.commit <= state.commit } ?? true, "the held commit index falls")
            heldState = state
            if let last = appending.last {
                enqueue(work, as: last.sequence)
            } else {
                raw.storage.setHardState(state)
                raw.appended(work.receipt)
            }
        } else {
            lastSequence += 1
            output.log =
                if let snapshot = work.snapshot {
                    .received(
                        sequence: lastSequence, snapshot, hardState: work.hardState ?? heldState,
                        entries: work.entries)
                } else {
                    .append(
                        sequence: lastSequence, hardState: work.hardState ?? heldState, entries: work.entries,
                        sync: work.mustSync)
                }
            unsyncedState = work.mustSync || work.snapshot != nil ? nil : work.hardState ?? heldState ?? unsyncedState
            heldState = nil
            enqueue(work, as: lastSequence)
        }
        checkInvariants()
        return output
    }

    private mutating func enqueue(_ work: AppendWork, as sequence: UInt64) {
        let bytes = work.entries.reduce(Self.workBytes) { $0 + $1.memoryBytes }
        assert(appending.last.map { $0.sequence <= sequence } ?? true, "append work is acknowledged out of order")
        appending.append(Appending(sequence: sequence, work: work, bytes: bytes))
        backlogBytes += bytes
    }

    /// Returns WAL work that writes the commit index, if that write has been put off. The member calls this with each
    /// backend commit. It thus precedes any snapshot, which must not be ahead of the commit index in the WAL.
    package mutating func releaseHeldState() -> WALWork? {
        guard let state = heldState else { return nil }
        precondition(state.commit <= raw.committed, "the log would get a commit index that raft does not have")
        heldState = nil
        unsyncedState = state
        lastSequence += 1
        // The write needs no sync: no request waits for it, and raft already has its acknowledgement.
        return .append(sequence: lastSequence, hardState: state, entries: [], sync: false)
    }

    /// Returns WAL work that makes the commit index durable, or nil if it already is.
    mutating func syncCommitIndex() -> WALWork? {
        guard let state = heldState ?? unsyncedState else { return nil }
        heldState = nil
        unsyncedState = nil
        lastSequence += 1
        return .append(sequence: lastSequence, hardState: state, entries: [], sync: true)
    }

    /// Begins to make the current commit index durable; ``securedCommit`` rises when it is. Does nothing while an
    /// earlier call still waits for the disk.
    /// - Returns: The WAL work to submit, or nil if no further write is needed.
    mutating func secureCommitIndex() -> WALWork? {
        assert(!raw.hasReady, "the log has not been given the commit index")
        guard securing == nil else { return nil }
        let work: WALWork? = syncCommitIndex()
        securing = (raw.committed, lastSequence)
        finishSecuring()
        return work
    }

    private mutating func finishSecuring() {
        guard let (commit, sequence) = securing, isDurable(sequence) else { return }
        securedCommit = commit
        securing = nil
    }

    /// Returns WAL work that writes and syncs the hard state, whether it has changed or not.
    mutating func rewriteHardState() -> WALWork {
        assert(!raw.hasReady, "the hard state would overtake the entries that it commits")
        heldState = nil
        unsyncedState = nil
        lastSequence += 1
        return .append(sequence: lastSequence, hardState: raw.basicStatus.hardState, entries: [], sync: true)
    }

    /// Returns WAL work that writes nothing. It only wakes the WAL thread, which can then free disk space for the
    /// backend.
    mutating func emptyAppend() -> WALWork {
        lastSequence += 1
        return .append(sequence: lastSequence, hardState: nil, entries: [], sync: false)
    }

    /// Records that the WAL thread has made all work up to `sequence` durable. A leader's snapshot, and any work after
    /// it, is acknowledged only once the snapshot is installed. The leader can thus rely on this member having the
    /// snapshot's state.
    /// - Returns: The messages that may be sent now.
    package mutating func appended(through sequence: UInt64) -> [Message] {
        precondition(sequence <= lastSequence, "the WAL thread reports work \(sequence), which it was not given")
        assert(sequence >= durable, "the WAL thread reports work \(sequence) after \(durable)")
        durable = max(durable, sequence)
        finishSecuring()
        var messages: [Message] = []
        var done = 0
        for item in appending {
            guard item.sequence <= durable else { break }
            if let snapshot = item.work.snapshot {
                guard installed >= snapshot.metadata.index else { break }
                do { try raw.storage.apply(snapshot) } catch {
                    preconditionFailure("raft took an old snapshot at \(snapshot.metadata.index): \(error)")
                }
            }
            if let hardState = item.work.hardState { raw.storage.setHardState(hardState) }
            raw.storage.append(item.work.entries)
            messages.append(contentsOf: item.work.responses)
            raw.appended(item.work.receipt)
            backlogBytes -= item.bytes
            done += 1
        }
        appending.removeFirst(done)
        checkInvariants()
        return messages
    }

    /// Records that the snapshot at `index`, which the WAL thread has made durable, is installed.
    /// - Returns: The messages that may be sent now.
    package mutating func snapshotInstalled(_ index: LogIndex) -> [Message] {
        precondition(index > installed, "the snapshot at \(index) is installed after the one at \(installed)")
        assert(
            appending.contains { $0.work.snapshot?.metadata.index == index }, "raft awaits no snapshot at \(index)")
        installed = index
        let messages = appended(through: durable)
        assert(
            !appending.contains { $0.work.snapshot?.metadata.index == index },
            "the leader gets no acknowledgement of the snapshot at \(index)")
        return messages
    }

    /// Tells raft that the entries of `work` have been applied.
    package mutating func applied(_ work: ApplyWork) {
        assert(work.entries.last.map { $0.index > raw.applied } ?? true, "raft is notified twice of applied entries")
        raw.applied(work.receipt)
    }

    /// Returns a sequence number for other work on the WAL thread, from the same sequence as the appends.
    package mutating func nextSequence() -> UInt64 {
        lastSequence += 1
        return lastSequence
    }

    /// Drops log entries from memory once the state up to `index` is durable elsewhere. Of the entries up to `index`,
    /// it keeps the newest for slow followers: at most `catchUp` entries and at most `bytes` bytes.
    package mutating func compact(
        at index: LogIndex, confState: ConfState, catchUp: UInt64, bytes: Int
    ) throws(StorageError) {
        precondition(index <= raw.applied, "entries up to \(index) are dropped, \(raw.applied) is the last applied one")
        try markSnapshot(at: index, confState: confState)
        let first = raw.storage.firstIndex
        var target = LogIndex(index.rawValue - min(catchUp, index.rawValue))
        if bytes < .max { target = try lastEntry(before: bytes, in: max(target, LogIndex(first.rawValue - 1))...index) }
        // As in etcd, the log's very first entry is always dropped. A new member then gets a snapshot instead of the
        // early entries, which its release may be unable to read.
        if target > first || first == LogIndex(1) { try raw.storage.compact(to: max(target, first)) }
        precondition(raw.storage.firstIndex <= index.next(), "entries are dropped that are not durable elsewhere")
    }

    /// Drops the oldest applied entries from memory until the rest takes at most `bytes`. Entries after `limit` are
    /// always kept.
    /// - Returns: False if `limit` has prevented the log from shrinking to `bytes`.
    package mutating func trim(
        to bytes: Int, notBeyond limit: LogIndex, confState: ConfState
    ) throws(StorageError) -> Bool {
        let base = LogIndex(raw.storage.firstIndex.rawValue - 1)
        // Entries may be applied before they are durable, and only durable ones are in raft's storage.
        let applied = min(raw.applied, raw.stableIndex)
        guard limit > base, applied > base else { return false }
        let target = try lastEntry(before: bytes, in: base...applied)
        guard target > base else { return true }
        try markSnapshot(at: applied, confState: confState)
        try raw.storage.compact(to: min(target, limit))
        return target <= limit
    }

    /// Records in raft's storage the snapshot to offer to a follower that needs a dropped entry. This is only metadata:
    /// the member actually sends the backend file.
    private mutating func markSnapshot(at index: LogIndex, confState: ConfState) throws(StorageError) {
        guard try raw.storage.snapshot().metadata.index < index else { return }
        _ = try raw.storage.createSnapshot(at: index, confState: confState)
    }

    /// Returns the index up to which the entries in `range` must be dropped so that the rest fits into `bytes`. Returns
    /// the lower bound if all entries after it fit.
    private func lastEntry(before bytes: Int, in range: ClosedRange<LogIndex>) throws(StorageError) -> LogIndex {
        var left = bytes
        for entry in try entries(after: range.lowerBound, through: range.upperBound).reversed() {
            left -= entry.data.count
            if left < 0 { return entry.index }
        }
        return range.lowerBound
    }

    /// Returns the durable entries after `index` and up to `last`, which must still be in memory.
    package func entries(after index: LogIndex, through last: LogIndex) throws(StorageError) -> [Entry] {
        guard last > index else { return [] }
        let entries = try raw.storage.entries(from: index.next(), to: last.next(), maxSize: .max)
        assert(entries.count == last - index, "\(entries.count) entries between \(index) and \(last)")
        return entries
    }

    /// The term of an entry that is still in memory.
    package func term(at index: LogIndex) throws(StorageError) -> Term { try raw.term(at: index) }

    private func checkInvariants() {
        assert(appending.isEmpty == (backlogBytes == 0), "\(backlogBytes) bytes for \(appending.count) works")
        assert(appending.last.map { $0.sequence <= lastSequence } ?? true, "append work has a number of the future")
        precondition(
            raw.storage.initialState.hardState.commit <= raw.storage.lastIndex,
            "the stored log ends before its commit index")
        assert(
            heldState.map { held in
                let written = appending.last { $0.work.hardState != nil }?.work.hardState
                let last = written ?? raw.storage.initialState.hardState
                return held.term == last.term && held.vote == last.vote
            } ?? true, "a new term or vote is held back from the log")
    }
}

extension Entry {
    /// The approximate memory that the entry takes.
    var memoryBytes: Int { data.count + 96 }
}
