internal import Base

// MARK: Proposals

extension Raft {
    /// Checks that this leader accepts proposals now.
    func checkProposable() throws(ProposalError) {
        // A removed leader's entries would not count towards any quorum.
        if !tracker.progress.contains(id) { throw .removed }
        if transferee != .none {
            debug("\(id) [term \(term)] transfer leadership to \(transferee) is in progress; dropping proposal")
            throw .transferInProgress(to: transferee)
        }
    }

    /// Appends entries to the leader's log and replicates them.
    mutating func propose(_ entries: inout [Entry]) throws(ProposalError) {
        assert(role == .leader, "only a leader appends proposals")
        try checkProposable()
        let formerConfIndex = pendingConfIndex
        do throws(ProposalError) { try admit(&entries) } catch {
            // Do not count a refused configuration change as pending. Otherwise its retry would look like a second
            // change, and be replaced by an empty entry.
            pendingConfIndex = formerConfIndex
            throw error
        }
        let previous = log.lastIndex
        for i in entries.indices {
            entries[i].term = term
            entries[i].index = previous + i + 1
        }
        append(entries)
        assert(log.lastIndex == previous + entries.count, "the log does not end with the proposal")
        acknowledgeAppend(log.lastIndex, to: id)
        broadcastAppend()
    }

    /// Prepares proposed entries for the log. A configuration change that is not allowed now becomes an empty entry,
    /// and the payload is counted against the limit on uncommitted size.
    private mutating func admit(_ entries: inout [Entry]) throws(ProposalError) {
        for i in entries.indices where entries[i].type != .normal {
            let change: ConfChangeV2?
            do { change = try ConfChangeV2.carried(by: entries[i]) } catch { throw .malformedConfChange(error) }
            guard let change else { continue }
            if let reason = refusal(of: change), !config.disableConfChangeValidation {
                info(
                    "\(id) ignoring conf change \(describe(proposed: entries[i], change)) at config \(tracker.configuration): \(reason)"
                )
                entries[i] = Entry(term: .zero, index: .zero)
            } else {
                pendingConfIndex = log.lastIndex + i + 1
            }
        }
        try admit(payload: entries.payloadSize())
    }

    /// Proposes one normal entry, without allocating a message or an array.
    mutating func propose(_ data: [UInt8]) throws(ProposalError) {
        try checkProposable()
        try admit(payload: UInt64(data.count))
        appendEntry(Entry(term: term, index: .zero, data: data))
        broadcastAppend()
    }

    /// Counts a payload against the limit on uncommitted size. If nothing is uncommitted, any size is admitted.
    private mutating func admit(payload: UInt64) throws(ProposalError) {
        if config.maxUncommittedSize != 0 && uncommittedSize > 0 && payload > 0
            && uncommittedSize + payload > config.maxUncommittedSize
        {
            warn("\(id) appending new entries to log would exceed uncommitted entry size limit; dropping proposal")
            throw .uncommittedSizeExceeded(limit: config.maxUncommittedSize)
        }
        uncommittedSize += payload
    }

    /// Appends one entry of this leader's term.
    mutating func appendEntry(_ entry: Entry) {
        assert(role == .leader, "only a leader appends entries of its own")
        var entry = entry
        let previous = log.lastIndex
        entry.term = term
        entry.index = previous.next()
        _ = log.prepare(from: entry.index)
        log.append(entry)
        trace(.appended(previous: previous, last: entry.index, term: term))
        acknowledgeAppend(entry.index, to: id)
    }

    /// Appends entries whose index and term are set, after removing conflicting ones.
    /// - Parameter skipped: the number of leading entries that the log already has.
    private mutating func append(_ entries: [Entry], skipping skipped: Int = 0) {
        guard skipped < entries.count, let last = entries.last else { return }
        let first = entries[skipped]
        assert(
            hasFault || log.term(at: first.index.previous()).map { $0 <= first.term } ?? false,
            "the term at \(first.index) is lower than the one before, or a gap is before it")
        switch log.prepare(from: first.index) {
        case .appended: break
        case .replaced: info("replace the unstable entries from index \(first.index)")
        case .truncated: info("truncate the unstable entries before index \(first.index)")
        }
        if skipped == 0 { log.append(contentsOf: entries) } else { log.append(contentsOf: entries[skipped...]) }
        assert(log.lastIndex == last.index, "the log ends at \(log.lastIndex), not at \(last.index)")
        trace(.appended(previous: first.index.previous(), last: last.index, term: last.term))
    }
}

// MARK: The leader's side

extension Raft {
    /// Sends every other member its missing entries and the commit index.
    mutating func broadcastAppend() {
        var shared = SharedEntries()
        for p in 0..<tracker.progress.count where tracker.progress.ids[p] != id {
            sendAppend(p, &shared)
        }
    }

    /// A cache of the entries in the last append message, which the next peer reuses if it needs the same entries.
    struct SharedEntries {
        var from: LogIndex = .zero
        var entries: [Entry] = []
    }

    mutating func sendAppend(_ p: Int) {
        var shared = SharedEntries()
        sendAppend(p, &shared)
    }

    /// Sends one append to a peer, or a snapshot if the entries that the peer needs are compacted. Sends nothing while
    /// replication to the peer is paused.
    /// - Parameters:
    ///   - p: the peer's position in `tracker.progress`.
    ///   - shared: the entries last sent to another peer, which are reused if this peer needs the same ones.
    ///   - sendIfEmpty: whether to send an append that has no entries and only conveys the commit index.
    /// - Returns: whether a message was sent.
    @discardableResult
    mutating func sendAppend(_ p: Int, _ shared: inout SharedEntries, sendIfEmpty: Bool = true) -> Bool {
        assert(role == .leader, "only a leader sends appends")
        if tracker.progress[at: p].isPaused { return false }
        let next = tracker.progress[at: p].next
        guard let previousTerm = log.term(at: next.previous()) else { return sendSnapshot(p) }

        var entries: [Entry] = []
        // At the in-flight limit only empty appends are sent. The response to one unblocks replication even if all
        // appends in flight were lost.
        if tracker.progress[at: p].state != .replicate || !tracker.progress[at: p].inflights.isFull {
            if shared.from == next {
                entries = shared.entries
            } else {
                guard let found = try? log.entries(from: next, maxSize: config.maxSizePerMessage) else {
                    return sendSnapshot(p)
                }
                entries = found
                shared = SharedEntries(from: next, entries: found)
            }
        }
        if entries.isEmpty && !sendIfEmpty { return false }
        assert(entries.first.map { $0.index == next } ?? true, "an append does not start at the peer's next index")
        tracker.progress[at: p].sentEntries(entries.count, bytes: entries.payloadSize())
        tracker.progress[at: p].sentCommit = log.committed
        send(
            Message(
                type: .append, to: tracker.progress.ids[p], logTerm: previousTerm, index: next.previous(),
                entries: entries, commit: log.committed))
        return true
    }

    /// Sends the storage's snapshot to a peer whose next entry is compacted.
    private mutating func sendSnapshot(_ p: Int) -> Bool {
        let to = tracker.progress.ids[p]
        if !tracker.progress[at: p].recentActive {
            debug("ignore sending snapshot to \(to) since it is not recently active")
            return false
        }
        let snapshot: Snapshot
        do {
            snapshot = try log.snapshot()
        } catch {
            precondition(error == .snapshotTemporarilyUnavailable, "storage: \(error)")
            debug("\(id) failed to send snapshot to \(to) because snapshot is temporarily unavailable")
            return false
        }
        precondition(!snapshot.isEmpty, "need non-empty snapshot")
        let meta = snapshot.metadata
        assert(meta.index <= log.committed, "the snapshot at \(meta.index) has uncommitted entries")
        debug(
            "\(id) [firstindex: \(log.firstIndex), commit: \(log.committed)] sent snapshot[index: \(meta.index), term: \(meta.term)] to \(to) [\(tracker.progress[at: p])]"
        )
        tracker.progress[at: p].becomeSnapshot(meta.index)
        debug("\(id) paused sending replication messages to \(to) [\(tracker.progress[at: p])]")
        send(Message(type: .snapshot, to: to, snapshot: snapshot))
        return true
    }

    /// Sends a heartbeat to each peer. It carries the sequence number of the newest unconfirmed read request, if any.
    mutating func broadcastHeartbeat() {
        assert(role == .leader, "only a leader sends heartbeats")
        let context = readOnly.isEmpty ? [] : ReadOnly.context(readOnly.counter)
        for p in 0..<tracker.progress.count where tracker.progress.ids[p] != id {
            // Cap the commit index at the peer's match index, because the peer's later entries may be from another
            // leader.
            let match = has(.heartbeatCommitUnclamped) ? log.committed : tracker.progress[at: p].match
            let commit = min(match, log.committed)
            tracker.progress[at: p].sentCommit = commit
            send(Message(type: .heartbeat, to: tracker.progress.ids[p], commit: commit, context: context))
        }
    }

    mutating func handleAppendResponse(_ m: Message, _ p: Int) {
        tracker.progress[at: p].noteResponse()
        if !m.reject { return acknowledged(p, to: m.index) }
        debug(
            "\(id) received MsgAppResp(rejected, hint: (index \(m.rejectHint), term \(m.logTerm))) from \(m.from) for index \(m.index)"
        )
        var probe = m.rejectHint
        // `m.logTerm` is the term of the peer's entry at `m.rejectHint`. The leader's entries with higher terms cannot
        // match the peer's log up to there, so skip them all.
        if m.logTerm > .zero { probe = log.findConflict(from: probe, term: m.logTerm).index }
        guard tracker.progress[at: p].reject(m.index, hint: probe) else { return }
        debug("\(id) decreased progress of \(m.from) to [\(tracker.progress[at: p])]")
        if tracker.progress[at: p].state == .replicate { tracker.progress[at: p].becomeProbe() }
        sendAppend(p)
    }

    /// Handles a member's acknowledgement that its log is durable up to `index`.
    mutating func acknowledged(_ p: Int, to index: LogIndex) {
        assert(index <= log.lastIndex, "an acknowledgement of \(index) is beyond the log's end")
        let member = tracker.progress.ids[p]
        let advanced = tracker.progress[at: p].acknowledge(index)
        // A response to a probe shows that the peer is reachable again, even if its match index is unchanged.
        let found = tracker.progress[at: p].match == index && tracker.progress[at: p].state == .probe
        guard advanced || found else { return }
        switch tracker.progress[at: p].state {
        case .probe: tracker.progress[at: p].becomeReplicate()
        case .snapshot:
            // If the peer's next entry is still in the log, resume appends, whatever becomes of the snapshot being
            // sent.
            if tracker.progress[at: p].match.next() >= log.firstIndex {
                debug(
                    "\(id) recovered from needing snapshot, resumed sending replication messages to \(member) [\(tracker.progress[at: p])]"
                )
                tracker.progress[at: p].becomeProbe()
                tracker.progress[at: p].becomeReplicate()
            }
        case .replicate: tracker.progress[at: p].inflights.free(through: index)
        }
        if maybeCommit() {
            releasePendingReads()
            broadcastAppend()
        } else if member != id && tracker.progress[at: p].canBumpCommit(log.committed) {
            sendAppend(p)
        }
        if member != id {
            // The acknowledgement may have freed in-flight capacity for several messages.
            var shared = SharedEntries()
            while sendAppend(p, &shared, sendIfEmpty: false) {}
        }
        if member == transferee && tracker.progress[at: p].match == log.lastIndex {
            info("\(id) sent MsgTimeoutNow to \(member) after received MsgAppResp")
            send(Message(type: .timeoutNow, to: member))
        }
    }

    mutating func handleHeartbeatResponse(_ m: Message, _ p: Int) {
        tracker.progress[at: p].noteResponse()
        if handleReceived(m, p) { return confirmReads(m) }
        if config.repeatsProbesEmpty && tracker.progress[at: p].state == .probe && tracker.progress[at: p].isPaused {
            retryProbe(p)
            return confirmReads(m)
        }
        tracker.progress[at: p].flowPaused = false
        if tracker.progress[at: p].match < log.lastIndex || tracker.progress[at: p].state == .probe {
            sendAppend(p)
        }
        confirmReads(m)
    }

    /// Repeats the last probing append to a peer, but without entries, because those may still be in transit. If the
    /// first append was lost, the response to this empty one moves the peer to the `replicate` state.
    private mutating func retryProbe(_ p: Int) {
        let previous = tracker.progress[at: p].next.previous()
        guard let previousTerm = log.term(at: previous) else {
            tracker.progress[at: p].flowPaused = false
            return sendAppend(p)
        }
        tracker.progress[at: p].sentCommit = log.committed
        send(
            Message(
                type: .append, to: tracker.progress.ids[p], logTerm: previousTerm, index: previous,
                commit: log.committed))
    }

    private var committedIndex: LogIndex {
        if has(.ignoreOutgoingVoters) {
            return tracker.configuration.voters.incoming.committedIndex { tracker.progress[$0]?.match }
        }
        if has(.countOwnUndurable) {
            return tracker.configuration.voters.committedIndex {
                $0 == id ? log.lastIndex : tracker.progress[$0]?.match
            }
        }
        return tracker.committedIndex()
    }

    /// Advances the commit index to the last entry that a quorum has, if that entry is of this term. Entries of older
    /// terms are committed only together with a later one of this term (Raft thesis, figure 3.7).
    mutating func maybeCommit() -> Bool {
        assert(role == .leader, "only a leader counts copies")
        let index = committedIndex
        guard index > log.committed, index <= log.lastIndex, log.term(at: index) == term || has(.commitOlderTerm)
        else { return false }
        log.commit(to: index)
        trace(.committed(index))
        return true
    }

    /// Handles a transport failure: appends in flight to the peer may be lost.
    mutating func reportUnreachable(_ peer: MemberID) {
        guard role == .leader else { return }
        guard let p = tracker.progress.position(peer) else {
            return debug("\(id) no progress available for \(peer)")
        }
        if tracker.progress[at: p].state == .replicate { tracker.progress[at: p].becomeProbe() }
        debug("\(id) failed to send message to \(peer) because it is unreachable [\(tracker.progress[at: p])]")
    }

    /// Handles the outcome of a snapshot transfer.
    mutating func reportSnapshot(_ peer: MemberID, failed: Bool) {
        guard role == .leader else { return }
        guard let p = tracker.progress.position(peer) else {
            return debug("\(id) no progress available for \(peer)")
        }
        guard tracker.progress[at: p].state == .snapshot else { return }
        if failed { tracker.progress[at: p].pendingSnapshot = .zero }
        tracker.progress[at: p].becomeProbe()
        debug(
            "\(id) snapshot \(failed ? "failed" : "succeeded"), resumed sending replication messages to \(peer) [\(tracker.progress[at: p])]"
        )
        // The peer may not have applied the snapshot yet: the next append waits for its next response.
        tracker.progress[at: p].flowPaused = true
    }
}

// MARK: The follower's side

extension Raft {
    mutating func handleAppend(_ m: Message) throws(StepError) {
        assert(role == .follower && m.term == term, "only a follower takes an append, and only of its own term")
        if m.index < log.committed { return acknowledgeAppend(log.committed, to: m.from) }
        let matches = log.matches(EntryID(term: m.logTerm, index: m.index))
        hasRejectedAppend = !matches
        guard matches || (has(.skipPreviousCheck) && m.index <= log.lastIndex) else { return rejectAppend(m) }
        let last = m.index + m.entries.count
        let conflict = m.entries.firstIndex { entry in
            if has(.keepConflicts) { return entry.index > log.lastIndex }
            return !log.matches(EntryID(term: entry.term, index: entry.index))
        }
        if let conflict {
            let entry = m.entries[conflict]
            if entry.index <= log.committed {
                throw .conflictWithCommitted(index: entry.index, committed: log.committed)
            }
            if entry.index <= log.lastIndex {
                info(
                    "found conflict at index \(entry.index) [existing term: \(log.term(at: entry.index) ?? .zero), conflicting term: \(entry.term)]"
                )
            }
            append(m.entries, skipping: conflict)
        }
        assert(
            hasFault || m.entries.last.map { log.matches(EntryID(term: $0.term, index: $0.index)) } ?? true,
            "the log differs from the append that it accepted")
        let onlyCommits = m.entries.isEmpty && last == acknowledgedIndex && min(m.commit, last) > log.committed
        commit(to: min(m.commit, last))
        if onlyCommits && config.omitsRepeatedAcknowledgements { return }
        acknowledgedIndex = last
        acknowledgeAppend(last, to: m.from)
    }

    private mutating func rejectAppend(_ m: Message) {
        debug(
            "\(id) [logterm: \(log.term(at: m.index) ?? .zero), index: \(m.index)] rejected MsgApp [logterm: \(m.logTerm), index: \(m.index)] from \(m.from)"
        )
        // Tell the leader where to retry: at the last entry that may match its log. This skips whole terms.
        let hint = log.findConflict(from: min(m.index, log.lastIndex), term: m.logTerm)
        sendAfterAppend(
            Message(
                type: .appendResponse, to: m.from, term: term, logTerm: hint.term, index: m.index, reject: true,
                rejectHint: hint.index))
    }

    mutating func handleHeartbeat(_ m: Message) throws(StepError) {
        assert(role == .follower && m.term == term, "only a follower takes a heartbeat, and only of its own term")
        if m.commit > log.lastIndex { throw .commitOutOfRange(commit: m.commit, lastIndex: log.lastIndex) }
        commit(to: m.commit)
        var response = Message(type: .heartbeatResponse, to: m.from, context: m.context)
        if reportsReceivedEntries { reportReceived(in: &response) }
        send(response)
    }

    private mutating func commit(to index: LogIndex) {
        if index <= log.committed { return }
        log.commit(to: index)
        trace(.committed(index))
    }

    mutating func handleSnapshot(_ m: Message) throws(StepError) {
        assert(role == .follower && m.term == term, "only a follower takes a snapshot, and only of its own term")
        let snapshot = m.snapshot ?? Snapshot()
        let meta = snapshot.metadata
        let restored: Bool
        do { restored = try restore(snapshot) } catch { throw .malformed(m.type, from: m.from, .confState(error)) }
        info(
            "\(id) [commit: \(log.committed)] \(restored ? "restored" : "ignored") snapshot [index: \(meta.index), term: \(meta.term)]"
        )
        acknowledgeAppend(restored ? log.lastIndex : log.committed, to: m.from)
    }

    /// Replaces the log and the configuration from `snapshot`, unless its index is already committed here.
    private mutating func restore(_ snapshot: Snapshot) throws(ConfChangeError) -> Bool {
        let meta = snapshot.metadata
        if meta.index <= log.committed { return false }
        let state = meta.confState
        // Check that this node is a member. `learnersNext` needs no check, because it is a subset of `votersOutgoing`.
        guard state.voters.contains(id) || state.learners.contains(id) || state.votersOutgoing.contains(id) else {
            warn(
                "\(id) attempted to restore snapshot but it is not in the ConfState \(state.protobufText); should never happen"
            )
            return false
        }
        if log.matches(EntryID(term: meta.term, index: meta.index)) {
            let last = log.last
            info(
                "\(id) [commit: \(log.committed), lastindex: \(last.index), lastterm: \(last.term)] fast-forwarded commit to snapshot [index: \(meta.index), term: \(meta.term)]"
            )
            commit(to: meta.index)
            return false
        }
        let fresh = Tracker(
            maxInflightMessages: config.maxInflightMessages, maxInflightBytes: config.maxInflightBytes)
        let restored = try Changer.restore(state, tracker: fresh, lastIndex: meta.index)
        info("log [\(log)] starts to restore snapshot [index: \(meta.index), term: \(meta.term)]")
        log.restore(snapshot)
        tracker = fresh
        _ = switchConfiguration(restored)
        let last = log.last
        assert(last == EntryID(term: meta.term, index: meta.index), "the log does not end with the restored snapshot")
        info(
            "\(id) [commit: \(log.committed), lastindex: \(last.index), lastterm: \(last.term)] restored snapshot [index: \(meta.index), term: \(meta.term)]"
        )
        trace(.restoredSnapshot(index: meta.index, term: meta.term))
        return true
    }
}

// MARK: Completions of this node's own storage work

extension Raft {
    /// Handles the report that the log is durable up to an entry.
    mutating func stable(_ entry: EntryID) {
        switch log.unstable.stable(to: entry.index, term: entry.term) {
        case nil: trace(.stable(entry.index))
        case .missing: info("entry at index \(entry.index) missing from unstable log; ignoring")
        case .matchesSnapshot: info("entry at index \(entry.index) matched unstable snapshot; ignoring")
        case .mismatch(let own):
            info(
                "entry at (index,term)=(\(entry.index),\(entry.term)) mismatched with entry at (\(entry.index),\(own)) in unstable log; ignoring"
            )
        }
    }

    /// Handles the report that the snapshot at `index` is durable and restored by the application.
    mutating func snapshotApplied(_ index: LogIndex) {
        log.unstable.snapshotStable(at: index)
        applied(to: index, size: 0, payload: 0)
    }

    /// Handles the report that the application has applied the log up to `index`.
    /// - Parameters:
    ///   - size: the encoded bytes of the applied entries.
    ///   - payload: the bytes of their data.
    mutating func applied(to index: LogIndex, size: UInt64, payload: UInt64) {
        let reached = max(index, log.applied)
        log.applied(to: reached, size: size)
        trace(.applied(reached))
        leaveJointIfDue()
        uncommittedSize = uncommittedSize > payload ? uncommittedSize - payload : 0
    }
}
