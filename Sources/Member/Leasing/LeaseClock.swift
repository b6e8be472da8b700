internal import Base
internal import MartletMVCC
internal import Platform

/// The leader's timers for all leases: when each lease expires, and when its next lease checkpoint is due. `Lessor`
/// owns one while its member leads.
///
/// Each lease with a timer occupies a *slot*, an element of `slots`. Invariants: (1) a slot is in use exactly if
/// `slotOfLease` refers to it; (2) it is then in one of `ends` and `revocations`.
struct LeaseClock: Sendable {
    private struct Slot: Sendable {
        var id: LeaseID
        /// The granted TTL in seconds.
        var timeToLive: Int64
        /// The seconds that were left at the last lease checkpoint, or 0 if there is none.
        var checkpoint: Int64
        var end: Instant
        /// The number of lease checkpoints for this lease that are in the leader's log but not yet applied.
        var pendingCheckpoints: Int32 = 0
        /// Whether the lease existed before this member became the leader, so that the former leader knows it too.
        var isInherited: Bool
    }

    private let settings: LessorSettings
    private var slots: [Slot] = []
    private var freeSlots: [Int] = []
    private var slotOfLease: [LeaseID: Int] = [:]
    /// The expiry time of each lease, keyed by the lease's index in `slots`.
    private var ends = IndexedPriorityQueue<Instant>()
    /// When to propose each unapplied revocation again, keyed by the lease's index in `slots`.
    private var revocations = IndexedPriorityQueue<Instant>()
    /// When each lease's next checkpoint is due, keyed by the lease's index in `slots`.
    private var checkpoints = IndexedPriorityQueue<Instant>()
    /// The leases from before this member's election whose timers have not been started yet, or nil once all run.
    private var inherited: InheritedLeases?
    private var nextPass: Instant
    /// The number of leases granted since the last check for expired leases, if that check had to leave some of the
    /// expired ones for later. Otherwise nil.
    private var grantsWhileBehind: Int?
    /// The limit on the rate of revocations that the last call of `takeDue` has set, or nil if there is none.
    private var revocationsPerPass: Int?
    /// Until this time the former leader may still acknowledge renewals.
    private let graceEnd: Instant
    /// Until this time leases get extra time before they expire, because the member was too busy to read all renewals.
    /// See ``Lessor/renewalsAreDelayed(at:)``.
    var lenientUntil: Instant

    init(_ settings: LessorSettings, inheriting leases: [LeaseID: LeaseRecord], at now: Instant, grace: Duration) {
        self.settings = settings
        inherited = InheritedLeases(leases)
        slots.reserveCapacity(leases.count)
        slotOfLease.reserveCapacity(leases.count)
        graceEnd = now + grace
        nextPass = now
        lenientUntil = now
    }

    // MARK: Times

    private func granted(_ seconds: Int64) -> Int64 {
        min(max(seconds, settings.minimumTTL), LessorLimits.maximumTTL)
    }

    /// Returns the time that a lease has left if its timer starts now: the remainder at its last lease checkpoint, or
    /// else its TTL.
    func timeLeft(_ lease: LeaseRecord) -> Duration {
        .seconds(lease.remaining > 0 ? min(lease.remaining, LessorLimits.maximumTTL) : granted(lease.timeToLive))
    }

    /// Returns the extra time that leases get while the member is too busy to read all renewals. It is two election
    /// timeouts, which is longer than a leader lasts without a quorum. It is bounded so that leases expire even under a
    /// lasting overload.
    private func lateness(at now: Instant) -> Duration { now < lenientUntil ? settings.grace * 2 : .zero }

    private func isAlive(_ slot: Int, at now: Instant) -> Bool {
        now < slots[slot].end + lateness(at: now) && !revocations.contains(slot)
    }

    // MARK: Inherited leases

    var isInheriting: Bool { inherited != nil }

    /// Starts the timers of some more of the leases that existed before this member became the leader.
    /// - Parameter limit: the number of steps. Each lease takes two: one to sort it and one to add it.
    mutating func inherit(limit: Int, at now: Instant) {
        guard var rest = inherited.take() else { return }
        for _ in 0..<limit {
            if rest.isEmpty { break }
            guard let (lease, end) = rest.step(end: { graceEnd + timeLeft($0) }) else { continue }
            add(lease, endingAt: end, isInherited: true, at: now)
        }
        if !rest.isEmpty { inherited = rest }
    }

    /// Returns a lease's index in `slots`, or nil for an unknown lease. If the lease predates this member's election
    /// and has no timer yet, its timer is started now.
    private mutating func slot(of id: LeaseID, at now: Instant) -> Int? {
        if let slot = slotOfLease[id] { return slot }
        guard let lease = inherited?[id] else { return nil }
        inherited?.remove(id)
        add(lease, endingAt: graceEnd + timeLeft(lease), isInherited: true, at: now)
        return slotOfLease[id]
    }

    // MARK: Changes

    mutating func add(_ lease: LeaseRecord, endingAt end: Instant, isInherited: Bool, at now: Instant) {
        precondition(slotOfLease[lease.id] == nil, "lease \(lease.id) exists")
        let made = Slot(
            id: lease.id, timeToLive: granted(lease.timeToLive), checkpoint: max(lease.remaining, 0), end: end,
            isInherited: isInherited)
        let slot: Int
        if let free = freeSlots.popLast() {
            slot = free
            slots[slot] = made
        } else {
            slot = slots.count
            slots.append(made)
        }
        slotOfLease[lease.id] = slot
        ends.set(slot, end)
        scheduleCheckpoint(slot, at: now)
        if !isInherited { grantsWhileBehind? += 1 }
    }

    mutating func remove(_ id: LeaseID) {
        inherited?.remove(id)
        guard let slot = slotOfLease.removeValue(forKey: id) else { return }
        ends.remove(slot)
        revocations.remove(slot)
        checkpoints.remove(slot)
        freeSlots.append(slot)
    }

    mutating func noteProposed(_ id: LeaseID) {
        if let slot = slotOfLease[id] { slots[slot].pendingCheckpoints += 1 }
    }

    mutating func note(_ checkpoint: LeaseCheckpoint, at now: Instant) {
        guard let slot = slot(of: checkpoint.id, at: now) else { return }
        if checkpoint.remaining > 0, slots[slot].pendingCheckpoints > 0 { slots[slot].pendingCheckpoints -= 1 }
        // A lease checkpoint of 0 seconds stands for a renewal, which a former leader may have acknowledged.
        if checkpoint.remaining <= 0, slots[slot].checkpoint > 0, !revocations.contains(slot) { restart(slot, at: now) }
        slots[slot].checkpoint = max(checkpoint.remaining, 0)
        scheduleCheckpoint(slot, at: now)
    }

    /// Schedules a lease's next checkpoint. None is needed if a new leader would give the lease at most one checkpoint
    /// interval anyway.
    private mutating func scheduleCheckpoint(_ slot: Int, at now: Instant) {
        guard let interval = settings.checkpointInterval else { return }
        let known = slots[slot].checkpoint > 0 ? slots[slot].checkpoint : slots[slot].timeToLive
        if known > interval.components.seconds {
            checkpoints.set(slot, now + interval)
        } else {
            checkpoints.remove(slot)
        }
    }

    mutating func extend(_ id: LeaseID, at now: Instant) {
        guard let slot = slot(of: id, at: now), isAlive(slot, at: now) else { return }
        restart(slot, at: now)
    }

    /// Gives the lease its full time to live, unless more is left.
    private mutating func restart(_ slot: Int, at now: Instant) {
        slots[slot].end = max(slots[slot].end, now + .seconds(slots[slot].timeToLive))
        ends.set(slot, slots[slot].end)
    }

    mutating func renew(_ id: LeaseID, at now: Instant) -> Lessor.Renewal {
        guard let slot = slot(of: id, at: now) else { return .notFound }
        guard isAlive(slot, at: now) else { return .ended }
        // A renewal must first reset any checkpoint of the lease, because the next leader would count down from that
        // checkpoint. This holds even if this leader writes no checkpoints itself.
        if slots[slot].checkpoint > 0 || slots[slot].pendingCheckpoints > 0 { return .checkpointed }
        slots[slot].end = (slots[slot].isInherited ? max(now, graceEnd) : now) + .seconds(slots[slot].timeToLive)
        ends.set(slot, slots[slot].end)
        return .renewed(slots[slot].timeToLive)
    }

    func timeToLive(of id: LeaseID, at now: Instant) -> (granted: Int64, left: Duration)? {
        slotOfLease[id].map { (slots[$0].timeToLive, slots[$0].end - now) }
            ?? inherited?[id].map { (granted($0.timeToLive), graceEnd + timeLeft($0) - now) }
    }

    // MARK: What is due

    /// Whether more expired leases can be revoked at once: some were left waiting, and all revocations proposed so far
    /// have been applied.
    var mayRevokeMore: Bool { grantsWhileBehind != nil && revocations.count == 0 && revocationsPerPass == nil }

    mutating func takeDue(at now: Instant, revocationsPerPass: Int?) -> DueLeases {
        self.revocationsPerPass = revocationsPerPass
        var due = DueLeases()
        if now >= nextPass || mayRevokeMore { due.ended = takeExpired(at: now) }
        guard now >= nextPass else { return due }
        nextPass = now + LessorLimits.passInterval
        while due.checkpoints.count < LessorLimits.checkpointRequestsPerPass {
            let request = takeCheckpoints(at: now)
            if request.isEmpty { break }
            due.checkpoints.append(request)
        }
        return due
    }

    /// Returns the expired leases to revoke next, up to a limit. While there is a backlog, each newly granted lease
    /// raises that limit by two, so that the backlog shrinks however fast clients grant leases. Grants then slow down,
    /// because they share the raft log with the revocations.
    private mutating func takeExpired(at now: Instant) -> [LeaseID] {
        let limit: Int = min(settings.revocationsAtOnce, revocationsPerPass ?? .max) + 2 * (grantsWhileBehind ?? 0)
        grantsWhileBehind = nil
        var expired: [LeaseID] = []
        // First retry the revocations whose proposals were lost. They count as in flight until they are applied, and so
        // hold up new revocations.
        while expired.count < limit, let (slot, again) = revocations.first, again <= now {
            revocations.set(slot, now + LessorLimits.revocationRetry)
            expired.append(slots[slot].id)
        }
        while let (slot, end) = ends.first, end + lateness(at: now) <= now {
            guard revocations.count < limit else {
                grantsWhileBehind = 0
                break
            }
            ends.remove(slot)
            revocations.set(slot, now + LessorLimits.revocationRetry)
            expired.append(slots[slot].id)
        }
        return expired
    }

    private mutating func takeCheckpoints(at now: Instant) -> [LeaseCheckpoint] {
        guard let interval = settings.checkpointInterval else { return [] }
        var request: [LeaseCheckpoint] = []
        while request.count < LessorLimits.checkpointsPerRequest, let (slot, due) = checkpoints.first, due <= now {
            // Applying a lease checkpoint schedules the next one. The time set here matters only if the proposal is
            // lost.
            checkpoints.set(slot, now + interval)
            let left = slots[slot].end - now
            let seconds = left.components.seconds + (left.components.attoseconds > 0 ? 1 : 0)
            // An expired lease is revoked instead, and a lease that was just renewed needs no lease checkpoint.
            guard left > .zero, seconds < slots[slot].timeToLive else { continue }
            request.append(LeaseCheckpoint(id: slots[slot].id, remaining: seconds))
        }
        return request
    }

    var isConsistent: Bool {
        ends.isConsistent && revocations.isConsistent && checkpoints.isConsistent
            && ends.count + revocations.count == slotOfLease.count
            && slots.count == slotOfLease.count + freeSlots.count
    }
}
