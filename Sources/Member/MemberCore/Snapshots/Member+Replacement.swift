package import Base
package import MartletApply
internal import MartletAuth
internal import MartletBackend
internal import MartletEtcdProto
internal import MartletMVCC
internal import MartletMembership
internal import MartletWatch
internal import Platform
internal import RaftCore

/// The state of another member's database, opened and read on the backend thread.
package struct InstalledSnapshot: @unchecked Sendable {
    // SAFETY: The backend thread creates `applier` and keeps no reference; afterwards only the member's loop uses it.
    package let applier: Applier
    let index: LogIndex

    package init(applier: Applier, index: LogIndex) {
        self.applier = applier
        self.index = index
    }
}

// These methods replace the whole applied state, with a leader's snapshot or with the database of a healthy member.
extension Member {
    /// Replaces this member's state with that of a leader's snapshot.
    func adopt(_ installed: InstalledSnapshot) {
        let snapshot = snapshots.installed(installed.index)
        finishApplying()
        precondition(
            context.appliedIndex <= snapshot.metadata.index,
            "the snapshot at \(snapshot.metadata.index) undoes entries up to \(context.appliedIndex)")
        let former = context.applier.cluster
        ranges.storeReplaced(context.applier.store)
        context.replaceApplier(by: installed.applier)
        context.applier.v2 = V2Usage(hasKeys: RaftCluster.hasClientKeys(inV2StoreSnapshot: snapshot.data))
        context.applier.v2.hasNewKeys = context.applier.v2.hasKeys
        context.confState = snapshot.metadata.confState
        entries.bytesSinceSnapshot = 0
        if context.applier.backend.consistentIndex <= snapshot.metadata.index {
            context.applier.backend.setConsistentIndex(snapshot.metadata.index, term: snapshot.metadata.term)
        }
        storeReplaced(installed, former)
        context.quarantine = nil
        integrity.abandonResync(context)
        integrity.restoreQuarantine(context)
        send(context.node.snapshotInstalled(snapshot.metadata.index))
        context.appliedIndex = context.node.applied
        precondition(
            context.appliedIndex >= snapshot.metadata.index, "raft would apply entries that the snapshot holds")
        context.log(
            .info, "applied snapshot",
            [
                "incoming-leader-snapshot-index": "\(snapshot.metadata.index)",
                "current-rev": "\(context.applier.store.currentRevision)",
            ])
    }

    /// Replaces this member's bad data with a database fetched from a healthy member. That database may be older, so
    /// the entries after its index are applied again.
    func adopt(fetched installed: InstalledSnapshot) {
        // If a leader's snapshot has arrived meanwhile, it is about to replace the database fetched from a peer anyway.
        guard !snapshots.isInstalling else { return }
        finishApplying()
        let former = context.applier.cluster
        let applied = context.node.applied
        precondition(installed.index <= applied, "the database at \(installed.index) is ahead of raft at \(applied)")
        do {
            let missing = try context.node.entries(after: installed.index, through: applied)
            context.replaceApplier(by: installed.applier)
            for entry in missing { try reapply(entry) }
        } catch let error as MemberError {
            return context.fail(error)
        } catch {
            return context.fail(
                MemberError(.corruption, "the log does not hold the entries behind \(installed.index): \(error)"))
        }
        precondition(context.applier.backend.consistentIndex == applied, "entries behind the database are missing")
        context.applier.backend.setConfState(context.confState)
        storeReplaced(installed, former)
        context.log(
            .info, "took another member's database and brought it up to date",
            [
                "local-member-id": "\(context.localID)", "database-index": "\(installed.index)",
                "applied-index": "\(applied)", "current-rev": "\(context.applier.store.currentRevision)",
            ])
        leases.storeReplaced(context)
        integrity.resynchronised(context)
    }

    private func storeReplaced(_ installed: InstalledSnapshot, _ former: RaftCluster) {
        releasePublications()
        accessOfWatches = nil
        adoptTenants(isNewStore: true)
        for sink in watches.storeReplaced(by: context.applier.store) {
            context.responses.report(.ended(.leaderChanged), to: sink)
        }
        integrity.restartHashes(context)
        commits.isAbandoned = false
        defragmentation.storeReplaced(context)
        compaction.abandon(.timeout, context)
        membershipReplaced(former)
        integrity.storeReplaced(origin: installed.index, context)
    }

    /// Replays an entry on a database fetched from another member. The entry's client has already been answered.
    private func reapply(_ entry: Entry) throws(MemberError) {
        guard entry.type == .normal else { return Reconfiguration.reapply(entry, context) }
        context.scratch.removeAll(keepingCapacity: true)
        let applied: AppliedEntry
        var budget = ReadBudget(units: .max)
        do {
            applied = try context.applier.apply(
                entry, header: context.header, &budget, isAwaited: { _ in false }, into: &context.scratch)
        } catch {
            throw context.cannotApply(entry, error)
        }
        precondition(!applied.isUnfinished, "entry \(entry.index) has had no effect, and the next one follows")
        if applied.isSkipped { throw context.cannotApply(entry, EtcdError.damagedPage) }
        if let former = applied.loweredClusterVersion { versions.lowered(from: former, at: entry.index, context) }
    }
}

extension MemberContext {
    /// Switches to the applied state of a new database. It carries over what no database holds, such as simple tokens.
    fileprivate func replaceApplier(by new: Applier) {
        new.auth.inheritTokens(of: applier.auth)
        new.tokenForm = applier.tokenForm
        new.v2 = applier.v2
        applier = new
    }
}
