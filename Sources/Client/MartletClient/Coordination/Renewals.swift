internal import Synchronization

/// Schedules the renewals of all leases that a client holds, and batches those that are due at about the same time.
///
/// Only this class knows which leases are still held. The task that sends a batch asks it before each attempt. So a
/// released lease is never renewed again, however long its batch waits for a member.
package final class Renewals: Sendable {
    package struct Holder: Sendable {
        let leaseLifetime: LeaseLifetime
        /// Runs the closure that was passed to `withLease`, and cancels that closure if the lease turns out to have
        /// ended.
        let race: Race
        /// The timeout of the first renewal, which the holder's body may be waiting for.
        let timeout: Duration
        /// The endpoint that the holder's client is pinned to, if any.
        let pinned: ObjectIdentifier?
        /// Starts renewing a batch of leases, and reports the results with `record` and `fail`. This closure is called
        /// on only one holder in each batch, and renews the leases of all of them.
        let send: @Sendable (Batch) -> Void

        package init(
            _ leaseLifetime: LeaseLifetime, race: Race, timeout: Duration, pinned: ObjectIdentifier?,
            send: @escaping @Sendable (Batch) -> Void
        ) {
            self.leaseLifetime = leaseLifetime
            self.race = race
            self.timeout = timeout
            self.pinned = pinned
            self.send = send
        }
    }

    /// A group of leases that are renewed together on one stream.
    package struct Batch: Sendable {
        fileprivate let number: Int
        /// The leases of the batch when it began. `openLeases(of:)` returns those that still need to be renewed.
        let leaseLifetimes: [LeaseLifetime]
        /// The timeout for all attempts of the batch together.
        package let limit: Duration
    }

    private enum Phase: Equatable {
        case waiting(until: ContinuousClock.Instant)
        case renewing(batch: Int)
        /// The lease's last renewal has been answered, and no further renewal is scheduled.
        case idle
    }

    private struct Entry {
        let holder: Holder
        var phase: Phase = .idle
        /// Whether the lease's next renewal gets a stream of its own. A refused renewal ends the whole stream, so a
        /// lease that may have been refused is kept apart from the others.
        var isAlone: Bool = false

        var due: ContinuousClock.Instant? { if case .waiting(let due) = phase { due } else { nil } }
    }

    /// The key by which due leases are grouped into batches.
    private struct Kind: Hashable {
        let timeToLive: Duration
        let pinned: ObjectIdentifier?
        let alone: ObjectIdentifier?
    }

    private struct State {
        var entries: [ObjectIdentifier: Entry] = [:]
        var next: (due: ContinuousClock.Instant, timer: ClockTimer)?
        var batches: Int = 0

        subscript(leaseLifetime: LeaseLifetime) -> Entry? {
            get { entries[ObjectIdentifier(leaseLifetime)] }
            set { entries[ObjectIdentifier(leaseLifetime)] = newValue }
        }

        /// Returns the holders that are still waiting for an answer from this batch.
        func holders(in batch: Batch) -> [Holder] {
            batch.leaseLifetimes.compactMap { self[$0] }.filter { $0.phase == .renewing(batch: batch.number) }.map(
                \.holder)
        }
    }

    /// The most leases in one batch. etcd renews the leases of a stream sequentially, each with a round trip to the
    /// leader.
    package static let maxBatch: Int = 32

    private let clock: any ClientClock
    private let state: Mutex<State> = Mutex(State())

    package init(clock: any ClientClock) { self.clock = clock }

    // MARK: Holders

    package func add(_ holder: Holder) {
        let leaseLifetime: LeaseLifetime = holder.leaseLifetime
        state.withLock { $0[leaseLifetime] = Entry(holder: holder) }
        // A lease that is already due waits a moment, so that it can be batched with others.
        schedule(leaseLifetime, at: max(leaseLifetime.nextRenewal, clock.now + leaseLifetime.lease.timeToLive / 100))
    }

    package func remove(_ leaseLifetime: LeaseLifetime) {
        state.withLock { state in
            state[leaseLifetime] = nil
            return state.entries.isEmpty ? state.next.take() : nil
        }?.timer.cancel()
    }

    /// Returns the lifetime of a lease, or nil if the client does not hold that lease. O(leases).
    func lifetime(of lease: LeaseID) -> LeaseLifetime? {
        state.withLock { $0.entries.values.map(\.holder.leaseLifetime) }.first { $0.lease.id == lease }
    }

    // MARK: Batches

    /// The leases of a batch that are still held, and have had no answer.
    package func openLeases(of batch: Batch) -> [LeaseID] {
        state.withLock { $0.holders(in: batch) }.map(\.leaseLifetime.lease.id)
    }

    /// Records a member's answer to the renewal of one lease.
    /// - Parameter sent: the start time of the attempt that got the answer.
    package func record(_ lease: LeaseID, exists: Bool, asOf sent: ContinuousClock.Instant, in batch: Batch) {
        for holder in settle(in: batch, where: { $0 == lease }) {
            guard exists else {
                holder.race.lose(ClientError(.lost, "lease \(lease) has been revoked, or has expired"))
                holder.leaseLifetime.hasFailed(EtcdClient.leaseNotFound, isRefusal: true)
                continue
            }
            holder.leaseLifetime.wasRenewed(asOf: sent)
            schedule(holder.leaseLifetime, at: holder.leaseLifetime.nextRenewal)
        }
    }

    /// Records the error of one attempt to renew a batch of leases. The renewal is still retried, and the tasks that
    /// hold the leases may give up before it ends.
    func note(_ error: ClientError, in batch: Batch) {
        for holder in state.withLock({ $0.holders(in: batch) }) {
            holder.leaseLifetime.hasFailed(error, isRefusal: false)
        }
    }

    /// Ends a batch that has failed, and schedules a retry for its unanswered leases.
    package func fail(_ batch: Batch, with error: ClientError) {
        // A refusal does not name the lease that caused it, so it is conclusive only for a batch of one lease.
        let isRefusal: Bool = !error.isTransient && batch.leaseLifetimes.count == 1
        for holder in settle(in: batch, where: { _ in true }) {
            holder.leaseLifetime.hasFailed(error, isRefusal: isRefusal)
            let pause: Duration = isRefusal ? holder.leaseLifetime.lease.timeToLive / 10 : .milliseconds(20)
            schedule(holder.leaseLifetime, at: clock.now + pause, isAlone: !error.isTransient)
        }
    }

    /// Takes the leases that match `isMeant` out of a batch of renewals, and returns their holders. Leases whose
    /// renewal has already been answered are skipped.
    private func settle(in batch: Batch, where isMeant: (LeaseID) -> Bool) -> [Holder] {
        state.withLock { state in
            let holders: [Holder] = state.holders(in: batch).filter { isMeant($0.leaseLifetime.lease.id) }
            for holder in holders { state[holder.leaseLifetime]?.phase = .idle }
            return holders
        }
    }

    // MARK: The timer

    private func schedule(_ leaseLifetime: LeaseLifetime, at due: ContinuousClock.Instant, isAlone: Bool = false) {
        state.withLock { state in
            guard state[leaseLifetime] != nil else { return }
            state[leaseLifetime]?.phase = .waiting(until: due)
            state[leaseLifetime]?.isAlone = isAlone
            setTimer(due, &state)
        }
    }

    private func setTimer(_ due: ContinuousClock.Instant, _ state: inout State) {
        guard state.next.map({ due < $0.due }) ?? true else { return }
        state.next?.timer.cancel()
        state.next = (due, clock.schedule(at: due) { self.renewDue() })
    }

    private func renewDue() {
        let now: ContinuousClock.Instant = clock.now
        var begun: [(batch: Batch, sender: Holder)] = []
        state.withLock { state in
            state.next.take()?.timer.cancel()
            var kinds: [Kind: [Holder]] = [:]
            for (id, entry) in state.entries {
                let timeToLive: Duration = entry.holder.leaseLifetime.lease.timeToLive
                // A lease that is almost due is renewed early with those that are due. From then on they share a batch.
                guard let due = entry.due, due <= now + (entry.isAlone ? .zero : timeToLive / 8) else { continue }
                let kind: Kind = Kind(
                    timeToLive: timeToLive, pinned: entry.holder.pinned, alone: entry.isAlone ? id : nil)
                kinds[kind, default: []].append(entry.holder)
            }
            for holders in kinds.values {
                for start in stride(from: 0, to: holders.count, by: Self.maxBatch) {
                    let part: [Holder] = Array(holders[start...].prefix(Self.maxBatch))
                    begun.append((Self.begin(part, at: now, &state), part[0]))
                }
            }
            if let next = state.entries.values.compactMap(\.due).min() { setTimer(next, &state) }
        }
        for (batch, sender) in begun { sender.send(batch) }
    }

    private static func begin(_ holders: [Holder], at now: ContinuousClock.Instant, _ state: inout State) -> Batch {
        state.batches += 1
        let number: Int = state.batches
        for holder in holders { state[holder.leaseLifetime]?.phase = .renewing(batch: number) }
        let limit: Duration = holders.reduce(holders[0].leaseLifetime.lease.timeToLive / 5) { limit, holder in
            max(limit, holder.leaseLifetime.hasBeenRenewed ? holder.leaseLifetime.end - now : holder.timeout)
        }
        return Batch(number: number, leaseLifetimes: holders.map(\.leaseLifetime), limit: limit)
    }
}
