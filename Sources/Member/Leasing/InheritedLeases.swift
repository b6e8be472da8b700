internal import Base
internal import HeapModule
internal import MartletMVCC
internal import Platform

/// The existing leases whose timers a new leader has not started yet. Sorting millions of leases takes seconds, so the
/// leader calls `step` repeatedly to get them in order of expiry. A lease that a client asks about is taken out of
/// order.
struct InheritedLeases: Sendable {
    private struct End: Comparable {
        let time: Instant
        let lease: LeaseID

        static func < (a: End, b: End) -> Bool { a.time == b.time ? a.lease < b.lease : a.time < b.time }
    }

    private let leases: [LeaseID: LeaseRecord]
    private var unsorted: Dictionary<LeaseID, LeaseRecord>.Index
    private var sorted: Heap<End> = Heap()
    /// The leases that `step` must skip, because they were revoked or their timers were started out of order.
    private var taken: Set<LeaseID> = []
    /// The earliest expiry time that the next lease may get. It spreads out the expiry of many leases, so that they are
    /// not all revoked at once.
    private var earliest: Instant = Instant(nanoseconds: 0)

    init(_ leases: [LeaseID: LeaseRecord]) {
        self.leases = leases
        unsorted = leases.startIndex
    }

    var isEmpty: Bool { unsorted == leases.endIndex && sorted.isEmpty }

    /// Returns the lease with this ID, or nil if it is unknown or was removed. Do not ask for a lease that `step` has
    /// already returned.
    subscript(id: LeaseID) -> LeaseRecord? { taken.contains(id) ? nil : leases[id] }

    mutating func remove(_ id: LeaseID) { taken.insert(id) }

    /// Sorts one more lease and returns nil. Once all are sorted, returns the next lease with its expiry time.
    /// - Parameter end: returns the expiry time that a lease would have if expiry times were not spread out.
    mutating func step(end: (LeaseRecord) -> Instant) -> (lease: LeaseRecord, end: Instant)? {
        guard unsorted == leases.endIndex else {
            sorted.insert(End(time: end(leases[unsorted].value), lease: leases[unsorted].key))
            leases.formIndex(after: &unsorted)
            return nil
        }
        guard let next = sorted.popMin(), let lease = self[next.lease] else { return nil }
        let time: Instant = max(next.time, earliest)
        if leases.count >= LessorLimits.spreadThreshold {
            earliest = time + Duration.seconds(1) / LessorLimits.expiriesPerSecond
        }
        return (lease, time)
    }
}
