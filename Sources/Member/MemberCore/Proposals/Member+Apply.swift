internal import Base
internal import MartletAdmission
internal import MartletApply
internal import MartletBackend
internal import MartletEtcdProto
internal import MartletMVCC
internal import MartletMembership
internal import Platform
internal import RaftCore

// These methods apply committed entries and answer the clients that wait for them.
extension Member {
    func applyCommitted(isBounded: Bool = true) {
        while context.failure == nil, let entry = entries.next, !(isBounded && mustWait(entry)) {
            precondition(
                entry.index == context.appliedIndex.next(),
                "entry \(entry.index) is applied after entry \(context.appliedIndex)")
            entries.yieldsToCommit = context.applier.store.isWriting
            do throws(MemberError) {
                guard try apply(entry) else { return }
            } catch {
                return context.fail(error)
            }
            precondition(
                context.applier.backend.consistentIndex >= entry.index,
                "entry \(entry.index) would be applied again after a restart")
            context.appliedIndex = entry.index
            if let work = entries.advance() { context.node.applied(work) }
        }
    }

    /// Whether applying must pause before `entry`, the next committed one.
    private func mustWait(_ entry: Entry) -> Bool {
        isBackendAtBound || entries.yieldsToCommit || entries.isSliceOver
            || entry.type == .confChange && isMembershipChangeHeld
    }

    /// Applies all committed entries, however long that takes. The store is about to be replaced, and its replacement
    /// must continue from the same entry.
    func finishApplying() {
        guard !entries.isEmpty else { return }
        entries.liftBudget()
        applyCommitted(isBounded: false)
        precondition(entries.isEmpty || context.failure != nil, "an entry would be applied to the new store alone")
    }

    /// Finishes a large deletion that is half applied, so that the backend can commit.
    func finishWrite() {
        guard context.applier.store.isWriting else { return }
        entries.liftBudget()
        applyCommitted()
    }

    /// Applies one committed entry.
    /// - Returns: False if the entry has no visible effect yet, and has to be continued by a later call.
    private func apply(_ entry: Entry) throws(MemberError) -> Bool {
        switch entry.type {
        case .normal: return try applyCommand(entry)
        case .confChange:
            if let change = try reconfiguration.apply(entry, context) { membershipChanged(change) }
            return true
        case .confChangeV2:
            throw MemberError(
                .unsupported,
                "entry \(entry.index) is a configuration change of the second form, which etcd never writes")
        }
    }

    private func applyCommand(_ entry: Entry) throws(MemberError) -> Bool {
        context.scratch.removeAll(keepingCapacity: true)
        let applied: AppliedEntry
        do {
            applied = try context.applier.apply(
                entry, header: context.header, &entries.budget,
                isAwaited: { context.proposals.awaitingApply.contains($0) }, into: &context.scratch)
        } catch {
            throw context.cannotApply(entry, error)
        }
        if applied.isUnfinished {
            precondition(
                context.applier.backend.consistentIndex < entry.index, "the rest of the entry would be skipped")
            return false
        }
        if applied.isSkipped {
            integrity.entrySkipped(entry.index, context)
            // This member has skipped the entry, so its data now differ from the other members'. Refuse the waiting
            // clients before the next entry is applied.
            refuseClientsInQuarantine()
        }
        // The write counts as in flight until now, even if its client has given up, because it has delayed other writes
        // until now.
        let flight: TenantFlights.Flight? = admission.writeApplied(applied.requestID, at: context.now)
        followTenants()
        if applied.exceedsQuota { space.raise(context) }
        leases.applied(applied.leases, context)
        if let former = applied.loweredClusterVersion { versions.lowered(from: former, at: entry.index, context) }
        if let request = context.resume(proposal: applied.requestID, type: .normal) {
            complete(request, flight, applied, at: entry.index)
        } else if let proposal = context.proposals.awaitingApply.removeOwn(applied.requestID) {
            if proposal == .alarm { space.proposalEnded() } else { versions.applied(proposal, context) }
        }
        return true
    }

    /// Continues the request of a client whose entry has been applied.
    private func complete(
        _ request: PendingRequest, _ flight: TenantFlights.Flight?, _ applied: AppliedEntry, at index: LogIndex
    ) {
        let address = request.address
        switch request.stage {
        case .write(_, let since, let isNested):
            if let reads = applied.reads {
                // The transaction's remaining reads get a new deadline, because the request timeout covers only the
                // wait for the quorum. A client that gives up cancels them.
                return ranges.finish(
                    reads, for: address, of: flight?.party ?? .outside, until: context.latestEndOfRead,
                    isNested: isNested, context)
            }
            answer(applied, address, isNested: isNested)
            if let flight { attachReceipt(for: flight, to: address) }
            // The response to a physical compaction is sent later, and without the timing of its log entry.
            if !isNested, !applied.waitsForCompaction { reportStages(of: index, since: since, to: address) }
        case .leaseCheckpoint: leases.answer(LeaseWaiter(request), context)
        case .downgrade:
            if case .failure(let error) = applied.outcome { return context.refuse(request, error) }
            versions.answerDowngrade(to: address, context)
        default: preconditionFailure("request \(applied.requestID) waits in \(request.stage), not for a command")
        }
    }

    /// Answers the client whose write has been applied. The response to a physical compaction is held until the history
    /// is gone from the backend file.
    private func answer(_ applied: AppliedEntry, _ address: RequestToken, isNested: Bool) {
        assert(applied.reads == nil, "the response lacks the reads that are left")
        switch applied.outcome {
        case .response(let range):
            if isNested {
                context.responses.answer(address, taking: NestedTxn.innerResponse(of: context.scratch[range]))
            } else if applied.waitsForCompaction {
                compaction.applied(answering: address, with: Array(context.scratch[range]), context)
            } else {
                context.responses.answer(address, with: context.scratch[range])
            }
        case .failure(let error): context.responses.refuse(address, error)
        case .none: context.responses.answer(address, with: [])
        }
    }

    /// Attaches to a write's response the times at which its entry was appended, synced and committed. This is done for
    /// slow writes, or for all if `reportsStages` is set.
    private func reportStages(of index: LogIndex, since: Instant, to address: RequestToken) {
        guard
            context.configuration.reportsStages || context.now - since >= context.configuration.slowRequest,
            let stages = entries.timeline.stages(of: index)
        else { return }
        context.responses.add(
            RequestStages(
                callID: address.callID, appended: stages.appended, synced: stages.synced, committed: stages.committed),
            for: address.sink)
    }
}

extension MemberContext {
    func cannotApply(_ entry: Entry, _ error: any Error) -> MemberError {
        MemberError(.corruption, "entry \(entry.index) cannot be applied to \(configuration.backendPath): \(error)")
    }
}

extension NestedTxn {
    /// Extracts the response to the client's transaction from the response to the transaction that wraps it.
    static func innerResponse(of response: ArraySlice<UInt8>) -> [UInt8] {
        do throws(WireError) { return try Self.response(response) } catch {
            preconditionFailure("the store has written a malformed response: \(error)")
        }
    }
}
