internal import Base
internal import MartletAdmission
internal import MartletEtcdProto
internal import MartletMVCC
internal import Platform
internal import RaftCore

// These methods process raft's `Ready`s: they send messages, hand work to the WAL thread and apply committed entries.
extension Member {
    /// Processes raft's `Ready`s until there are no more.
    func runRaft(_ output: inout MemberOutput) {
        entries.beginSlice(units: context.configuration.applySlice)
        applyCommitted()
        limitBacklog()
        while context.failure == nil, let ready = context.node.next() {
            if let softState = ready.softState { leadershipChanged(softState) }
            for state in ready.readStates {
                let id = RaftNode.readID(state)
                rounds.confirm(id, at: state.index)
                integrity.leadershipConfirmed(id, at: state.index)
            }
            send(ready.messages)
            if let work = ready.log {
                if case .received(_, let snapshot, _, _) = work { snapshots.expect(snapshot, context) }
                output.log.append(work)
            }
            if let work = ready.committed {
                precondition(!snapshots.isInstalling, "entries are applied to a store that is about to be replaced")
                assert(
                    work.entries.allSatisfy { $0.index <= context.node.committed }, "an entry that is not committed")
                entries.timeline.committed(through: context.node.committed, at: context.now)
                entries.append(work)
                applyCommitted()
            }
        }
        prepareMembershipChange(&output)
    }

    private func leadershipChanged(_ state: SoftState) {
        let former = context.leader
        guard former.id != state.leader else { return }
        let id = context.localID
        let term = context.node.term
        assert(term >= context.leader.term, "the term fell from \(context.leader.term) to \(term)")
        if former.id == .none {
            context.log(.info, "raft.node: \(id) elected leader \(state.leader) at term \(term)")
        } else if state.leader == .none {
            context.log(.info, "raft.node: \(id) lost leader \(former.id) at term \(term)")
        } else {
            context.log(.info, "raft.node: \(id) changed leader from \(former.id) to \(state.leader) at term \(term)")
        }
        context.leader.id = state.leader
        context.leader.term = term
        messages.leaderChanged()
        admission.leaderChanged(context.configuration, at: context.now)
        context.health.leaderChanged()
        leases.leadershipChanged(context)
        if state.leader != .none {
            context.metrics.leaderChanges += 1
            context.leader.knownSince = context.now
        }
        let hasSteppedDown = former.id == id && state.leader == .none && former.term == term
        context.leader.expectedUntil =
            hasSteppedDown ? context.now : context.now + context.configuration.electionTimeout
        // The former leader will not answer the pending read index requests, so their reads are queued again.
        guard former.id != .none else { return }
        if state.leader == .none { context.leader.lostAt = context.now }
        for id in rounds.takeUnconfirmed() {
            guard let read = context.pending[id] else { continue }
            guard read.needsLeaseLeader else {
                rounds.requeue(id)
                continue
            }
            // The next leader answers this lease request without checking the client's rights, so this member checks
            // them before it forwards the request. Its users may be outdated, so a refused client is told to retry.
            guard let request = context.resume(id, denial: .leaderChanged) else { continue }
            do throws(EtcdError) { try leases.accept(LeaseWaiter(request), context) } catch {
                context.refuse(request, .leaderChanged)
            }
        }
    }

    /// Handles the WAL thread's report that work has become durable.
    func logged(_ completion: WALCompletion) {
        precondition(completion.snapshot == nil || completion.received == nil, "an own snapshot is also a leader's")
        log.finished(completion, context)
        if let seconds = completion.syncSeconds { health.delays.note(.seconds(seconds), at: context.now) }
        entries.timeline.synced(through: completion.sequence, at: context.now)
        send(context.node.appended(through: completion.sequence))
        rounds.logged(through: completion.sequence, context)
        if let snapshot = completion.snapshot {
            snapshots.saved(snapshot, v2Entry: versions.v2Entry, context)
            versions.snapshotSaved(context)
        }
        if let snapshot = completion.received { snapshots.received(snapshot, context) }
    }
}

extension PendingRequest {
    /// Whether this is a lease request that no leader has answered yet.
    fileprivate var needsLeaseLeader: Bool {
        if case .rightsToLeaseKeys = stage { return false }
        if case .lease? = body { return true }
        return false
    }
}
