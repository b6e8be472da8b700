internal import Base
internal import MartletMVCC
internal import Platform

/// The leases that a new leader has yet to put on its clock. Millions take seconds to sort, so it takes them in steps,
/// in the order of their ends, and out of turn when a client names one.
struct InheritedLeases: Sendable {
    private struct End: Comparable {
        let time: Instant
        let lease: LeaseID

        static func < (a: End, b: End) -> Bool { a.time == b.time ? a.lease < b.lease : a.time < b.time }
    }

    private let leases: [LeaseID: LeaseRecord]
    private var unsorted: Dictionary<LeaseID, LeaseRecord>.Index
    private var sorted: MinHeap<End> = MinHeap()
    /// Those that were taken out of turn, or revoked.
    private var taken: Set<LeaseID> = []
    /// The earliest end of the next lease. Many leases must not all be revoked at the same time.
    private var earliest: Instant = Instant(nanoseconds: 0)

    init(_ leases: [LeaseID: LeaseRecord]) {
        self.leases = leases
        unsorted = leases.startIndex
    }

    var isEmpty: Bool { unsorted == leases.endIndex && sorted.isEmpty }

    /// The caller must know that the lease has not been taken in turn.
    subscript(id: LeaseID) -> LeaseRecord? { taken.contains(id) ? nil : leases[id] }

    mutating func remove(_ id: LeaseID) { taken.insert(id) }

    /// Sorts one lease, or takes the next one once all are sorted.
    /// - Parameter end: of a lease that is not spread out.
    mutating func step(end: (LeaseRecord) -> Instant) -> (lease: LeaseRecord, end: Instant)? {
        guard unsorted == leases.endIndex else {
            sorted.insert(End(time: end(leases[unsorted].value), lease: leases[unsorted].key))
            leases.formIndex(after: &unsorted)
            return nil
        }
        guard let next = sorted.popMin(), let lease = self[next.lease] else { return nil }
        let time: Instant = max(next.time, earliest)
        if leases.count >= LessorLimits.crowd { earliest = time + Duration.seconds(1) / LessorLimits.endsPerSecond }
        return (lease, time)
    }
}
