internal import Base
internal import MartletApply
internal import MartletAuth
internal import MartletEtcdProto
internal import MartletMVCC
internal import MartletMembership
internal import MartletWatch
internal import Platform

// These methods handle watch requests, and publish changes to the watches. See `EventFeed`.
extension Member {
    func accept(_ feed: FeedRequest, _ request: ClientRequest, from sink: SinkID) {
        if case .confirmRevision = feed { return sinksAwaitingRevision.append((sink, rounds.requestRound())) }
        if case .revision(let id, let range, _) = feed, let refusal = refusal(of: range, request) {
            return context.responses.report(.answer(refusal, to: id, context.header), to: sink)
        }
        reportAccessChange()
        releasePublications(to: sink)
        quietSinks.note(feed, from: sink)
        var floor: Int64 = 0
        if context.applier.auth.isEnabled, case .revision(let id, let range?, _) = feed {
            // Use the current auth revision, because a signed token may name a revision that this member has not
            // reached.
            let reader = ClientIdentity(user: request.identity.user, revision: context.applier.auth.revision)
            context.responses.report(.permitted(reader, id), to: sink)
            floor = context.historyFloor(of: range, for: reader.user, above: context.applier.store.compactRevision) ?? 0
        }
        let report: FeedMessage? = watches.receive(
            feed, from: sink, context.applier.store, header: context.header, floor: floor)
        reportTenants()
        if let report { context.responses.report(report, to: sink) }
    }

    /// Tells the store's revision to the event loops whose read index has been applied.
    func reportConfirmedRevision() {
        while let (sink, round) = sinksAwaitingRevision.first, round <= rounds.appliedRound {
            sinksAwaitingRevision.removeFirst()
            releasePublications(to: sink)
            context.responses.report(.confirmedRevision(context.applier.store.currentRevision), to: sink)
        }
    }

    /// Tells the event loops with watches the tenants, unless they know them.
    private func reportTenants() {
        guard let (sinks, message) = watches.announce(context.applier.store.tenants) else { return }
        for sink in sinks {
            releasePublications(to: sink)
            context.responses.report(message, to: sink)
        }
    }

    private func refusal(of range: KeyRange?, _ request: ClientRequest) -> FeedResponse? {
        guard let range else { return nil }
        do throws(EtcdError) { try context.applier.auth.checkRead(request.identity, range) } catch {
            return context.watchRefusal(error)
        }
        return nil
    }

    /// Notifies the watches if users or roles have changed. The notice must precede every event of a later revision.
    private func reportAccessChange() {
        let current: (revision: UInt64, isEnabled: Bool) = (
            context.applier.auth.revision, context.applier.auth.isEnabled
        )
        let former: (revision: UInt64, isEnabled: Bool)? = exchange(&accessOfWatches, with: current)
        if let former, former == current || !former.isEnabled && !current.isEnabled { return }
        for sink in watches.subscribedSinks {
            releasePublications(to: sink)
            context.responses.report(.accessChanged(context.applier.auth.withoutTokens), to: sink)
        }
    }

    /// Ends the streams that require a leader when there has been none for three election timeouts. Called once a
    /// tick.
    func checkLeaderOfWatches() {
        let electionTicks = context.configuration.electionTimeout / context.configuration.heartbeatInterval
        let hasLeader = context.leader.id != .none
        for sink in watches.tick(hasLeader: hasLeader, electionTicks: max(1, Int(electionTicks))) {
            context.responses.report(.leaderLost, to: sink)
        }
    }

    /// Publishes the newest changes, and reads older ones for the watches that are behind.
    func publishEvents() {
        guard watches.hasSubscribers || watches.hasReads else { return }
        reportAccessChange()
        reportTenants()
        let store = context.applier.store
        do throws(StoreError) {
            // Publishing a row costs its own bytes and those of its previous value, and every second slice may do no
            // more than finish a revision. The six units per row allow for both.
            let further: Int = pace.slices(of: KeyValueStore.eventSlice, unitsPerRow: 6)
            for _ in 0...further where watches.isBehind(store) {
                guard let (sinks, batch) = try watches.publish(store) else { continue }
                assert(batch.last <= store.currentRevision, "changes are published before they are made")
                if watchesMoveOnForDamage() { return }
                let message = FeedMessage.published(batch, context.header)
                for sink in quietSinks.route(message, to: sinks) {
                    releasePublications(to: sink)
                    context.responses.report(message, to: sink)
                }
            }
            if let (sink, report) = try watches.read(store) {
                if watchesMoveOnForDamage() { return }
                releasePublications(to: sink)
                context.responses.report(report, to: sink)
            }
        } catch {
            _ = context.clientError(error)
        }
    }

    /// Returns whether the member has stopped serving because its file is damaged, so that its watches move to a
    /// healthy member. Events read from a damaged file may lack previous values or history, so they are not sent if a
    /// healthy member can send them.
    private func watchesMoveOnForDamage() -> Bool {
        guard context.hasDamagedPage else { return false }
        integrity.checkForDamage(context)
        return context.quarantine != nil
    }

    private func releasePublications(to sink: SinkID) {
        for message in quietSinks.release(sink) { context.responses.report(message, to: sink) }
    }

    /// Sends the changes that were held back from event loops because none of their watches matched. The member calls
    /// this once a tick, and before the store is replaced.
    func releasePublications() { for sink in quietSinks.waiting { releasePublications(to: sink) } }

    /// Whether an event loop may sync the WAL itself, instead of the WAL thread. It may not if there are other members,
    /// because they could continue while this disk hangs. Nor may it if there are watches. The WAL thread wakes the
    /// watchers' loops together with the writer's, so that no event arrives after the write's response.
    package var maySyncOnEventLoop: Bool { !watches.hasSubscribers && context.applier.cluster.members.count == 1 }

    /// Whether some applied changes have not been published to the watches yet.
    var hasUnpublishedEvents: Bool { watches.isBehind(context.applier.store) }

    /// Whether the member should run again at once, because watches still wait for new or past events.
    var hasWorkForWatches: Bool { hasUnpublishedEvents || watches.hasReads }
}
