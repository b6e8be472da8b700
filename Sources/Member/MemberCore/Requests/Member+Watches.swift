internal import Base
internal import MartletApply
internal import MartletAuth
internal import MartletEtcdProto
internal import MartletMVCC
internal import MartletMembership
internal import MartletWatch
internal import Platform

// Requests of watches, and the publication of changes to them. See `EventFeed`.
extension Member {
    func accept(_ feed: FeedRequest, _ request: ClientRequest, from sink: SinkID) {
        if case .revision(let id, let range, _) = feed, let refusal = refusal(of: range, request) {
            return context.responses.report(.answer(refusal, to: id, context.header), to: sink)
        }
        reportAccessChange()
        releasePublications(to: sink)
        quietSinks.note(feed, from: sink)
        if context.applier.auth.isEnabled, case .revision(let id, .some, _) = feed {
            // A signed token may name a revision that is yet to come.
            let reader = ClientIdentity(user: request.identity.user, revision: context.applier.auth.revision)
            context.responses.report(.permitted(reader, id), to: sink)
        }
        if let report = watches.receive(feed, from: sink, context.applier.store, header: context.header) {
            context.responses.report(report, to: sink)
        }
    }

    private func refusal(of range: KeyRange?, _ request: ClientRequest) -> FeedResponse? {
        guard let range else { return nil }
        do throws(EtcdError) { try context.applier.auth.checkRead(request.identity, range) } catch {
            return context.watchRefusal(error)
        }
        return nil
    }

    /// Tells the watches of a change of users and roles. It must precede every event of a later revision.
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
        let store = context.applier.store
        do throws(StoreError) {
            // A row costs its own bytes and those of its previous value. Every second slice may only finish a revision.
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

    /// Events that were read from a damaged file may lack previous values or history. If a healthy member has them,
    /// this one goes into quarantine instead of sending them, and the watches move there.
    private func watchesMoveOnForDamage() -> Bool {
        guard context.hasDamagedPage else { return false }
        integrity.checkForDamage(context)
        return context.quarantine != nil
    }

    private func releasePublications(to sink: SinkID) {
        for message in quietSinks.release(sink) { context.responses.report(message, to: sink) }
    }

    /// Called once a tick, and before the store is replaced.
    func releasePublications() { for sink in quietSinks.waiting { releasePublications(to: sink) } }

    /// Whether an event loop may sync the log. Not with other members, which could go on if the disk hangs. Not with
    /// watches: the WAL thread wakes their loops and the writer's at once, so that no event trails the response.
    package var maySyncOnEventLoop: Bool { !watches.hasSubscribers && context.applier.cluster.members.count == 1 }

    /// Whether changes are left that one slice could not publish.
    var hasUnpublishedEvents: Bool { watches.isBehind(context.applier.store) }

    /// Whether the next iteration is due at once on behalf of watches.
    var hasWorkForWatches: Bool { hasUnpublishedEvents || watches.hasReads }
}
