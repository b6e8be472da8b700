internal import Logging
internal import NIOCore
internal import Synchronization

/// Renews the leases of a client's holders, those that are due at about the same time together. It runs on an event
/// loop ahead of other calls, and needs none of Swift's threads while the renewals succeed.
final class Renewals: Sendable {
    private struct Entry {
        let tenure: Tenure
        let race: Race
        let client: EtcdClient
        /// Nil while it is being renewed.
        var due: ContinuousClock.Instant?
        /// A refusal ends its stream, so a lease that may have caused one gets its own.
        var isAlone: Bool = false
    }

    /// What the leases of a batch have in common.
    private struct Kind: Hashable {
        let timeToLive: Duration
        let pinned: ObjectIdentifier?
        let alone: ObjectIdentifier?
    }

    private struct State {
        var entries: [ObjectIdentifier: Entry] = [:]
        var timer: (due: ContinuousClock.Instant, task: Scheduled<Void>)?
    }

    /// etcd renews those of a stream one after the other, each with a round trip to the leader.
    private static let maxBatch: Int = 32

    private let executor: LoopExecutor
    private let state: Mutex<State> = Mutex(State())

    init(on executor: LoopExecutor) { self.executor = executor }

    /// - Parameter race: is lost if the lease has ended.
    func add(_ tenure: Tenure, of client: EtcdClient, for race: Race) {
        state.withLock { $0.entries[ObjectIdentifier(tenure)] = Entry(tenure: tenure, race: race, client: client) }
        // One that is due already waits a moment for others.
        schedule(tenure, at: max(tenure.nextRenewal, .now + tenure.lease.timeToLive / 100))
    }

    func remove(_ tenure: Tenure) {
        state.withLock { state in
            state.entries[ObjectIdentifier(tenure)] = nil
            return state.entries.isEmpty ? state.timer.take() : nil
        }?.task.cancel()
    }

    private func schedule(_ tenure: Tenure, at due: ContinuousClock.Instant, isAlone: Bool = false) {
        state.withLock { state in
            let id: ObjectIdentifier = ObjectIdentifier(tenure)
            guard state.entries[id] != nil else { return }
            state.entries[id]?.due = due
            if isAlone { state.entries[id]?.isAlone = true }
            setTimer(due, &state)
        }
    }

    private func setTimer(_ due: ContinuousClock.Instant, _ state: inout State) {
        guard state.timer.map({ due < $0.due }) ?? true else { return }
        state.timer?.task.cancel()
        state.timer = (due, executor.loop.scheduleTask(in: TimeAmount((due - .now).bounded)) { self.renewDue() })
    }

    private func renewDue() {
        var batches: [Kind: [Entry]] = [:]
        state.withLock { state in
            state.timer.take()?.task.cancel()
            let now: ContinuousClock.Instant = .now
            for (id, entry) in state.entries {
                let timeToLive: Duration = entry.tenure.lease.timeToLive
                // One that is renewed early stays with the others from then on.
                guard let due = entry.due, due <= now + (entry.isAlone ? .zero : timeToLive / 8) else { continue }
                let kind: Kind = Kind(
                    timeToLive: timeToLive, pinned: entry.client.pinned.map(ObjectIdentifier.init),
                    alone: entry.isAlone ? id : nil)
                batches[kind, default: []].append(entry)
            }
            for entry in batches.values.joined() { state.entries[ObjectIdentifier(entry.tenure)]?.due = nil }
            if let next = state.entries.values.compactMap(\.due).min() { setTimer(next, &state) }
        }
        for entries in batches.values {
            for start in stride(from: 0, to: entries.count, by: Self.maxBatch) {
                let batch: [Entry] = Array(entries[start...].prefix(Self.maxBatch))
                Task.detached(executorPreference: executor.urgent) { await self.renew(batch) }
            }
        }
    }

    private func renew(_ batch: [Entry]) async {
        let (client, timeToLive): (EtcdClient, Duration) = (batch[0].client, batch[0].tenure.lease.timeToLive)
        let open: Mutex<[LeaseID: Entry]> = Mutex(Dictionary(batch.map { ($0.tenure.lease.id, $0) }) { $1 })
        let limit: Duration = batch.reduce(timeToLive / 5) { limit, entry in
            max(limit, entry.tenure.hasBeenRenewed ? entry.tenure.end - .now : entry.client.timeout)
        }
        do {
            try await client.renew(batch.map(\.tenure), within: limit) { id, exists in
                guard let entry = open.withLock({ $0.removeValue(forKey: id) }) else { return }
                if exists { return self.schedule(entry.tenure, at: entry.tenure.nextRenewal) }
                entry.race.lose(ClientError(.lost, "lease \(id) has been revoked, or has expired"))
            }
        } catch {
            client.connections.logger.debug("cannot renew leases", metadata: ["error": "\(error)"])
            let isPassing: Bool = (error as? ClientError)?.isPassing == true
            let pause: Duration = isPassing || batch.count > 1 ? .milliseconds(20) : timeToLive / 10
            for entry in open.withLock({ exchange(&$0, with: [:]) }).values {
                schedule(entry.tenure, at: .now + pause, isAlone: !isPassing)
            }
        }
    }
}
