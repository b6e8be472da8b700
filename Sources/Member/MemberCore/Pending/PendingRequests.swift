internal import MartletAdmission
package import Platform

/// Names a request in ``PendingRequests``. It is never reused, so it may safely outlive its request. IDs compare in the
/// order in which their requests began to wait.
package struct PendingID: Hashable, Comparable, Sendable {
    /// The request's position in the table. A later request may have the same position.
    let slot: Int
    fileprivate let serial: UInt64

    package static func < (a: PendingID, b: PendingID) -> Bool { a.serial < b.serial }
}

/// Owns every client request that waits in a member.
///
/// A component that cannot answer a request yet calls `insert`, and keeps the returned ID in its own queue, in whatever
/// order it needs. When the wait is over, it calls `MemberContext.resume`, which removes the request from this table.
/// Only a request that has been removed may be answered, so none is answered twice.
///
/// The member ends requests by their deadlines, by cancellation and when it stops, without asking the components
/// (`Member+PendingRequests.swift`). A queue is told of that at once, or else skips the IDs of ended requests.
package struct PendingRequests {
    /// A table with more slots than this shrinks when most of them are free.
    private static let keptSlots: Int = 4096

    private var slots: [PendingRequest?] = []
    /// The serial number of the request in each slot, or 0 for a free slot.
    private var serials: [UInt64] = []
    private var freeSlots: [Int] = []
    private var lastSerial: UInt64 = 0
    /// The requests that a cancellation ends at once, by their addresses.
    private var cancellable: [RequestToken: PendingID] = [:]
    /// The cancelled calls that did not end at once. Such a call may still end at its turn, or reach a stage in which
    /// it does, as a long read does after its read index.
    private var earlyCancellations: Set<RequestToken> = []
    /// No request has a deadline before this time.
    private var earliestDeadline: Instant = PendingRequest.noDeadline

    package init() {}

    /// The number of slots, free or not, which a scan has to visit.
    package var capacity: Int { slots.count }
    package var count: Int { slots.count - freeSlots.count }

    /// Returns the number of requests for which `isCounted` is true. Takes O(slots).
    func count(where isCounted: (PendingRequest) -> Bool) -> Int { slots.count { $0.map(isCounted) ?? false } }

    /// Returns whether the request still waits.
    package func contains(_ id: PendingID) -> Bool { id.slot < serials.count && serials[id.slot] == id.serial }

    /// Returns a copy of a request that goes on waiting, or nil if it has ended.
    subscript(id: PendingID) -> PendingRequest? { contains(id) ? slots[id.slot] : nil }

    /// Takes over a request that has to wait. Takes amortised O(1).
    package mutating func insert(_ request: consuming PendingRequest) -> PendingID {
        lastSerial += 1
        let id = PendingID(slot: freeSlots.popLast() ?? slots.count, serial: lastSerial)
        if id.slot == slots.count {
            slots.append(nil)
            serials.append(0)
        }
        if request.cancellation == .atOnce { cancellable[request.address] = id }
        earliestDeadline = min(earliestDeadline, request.deadline)
        serials[id.slot] = id.serial
        slots[id.slot] = request
        return id
    }

    /// Removes and returns a request, or returns nil if it has ended. The caller must answer it or insert it again.
    package mutating func remove(_ id: PendingID) -> PendingRequest? {
        guard contains(id), let request = slots[id.slot].take() else { return nil }
        serials[id.slot] = 0
        freeSlots.append(id.slot)
        if request.cancellation == .atOnce { cancellable[request.address] = nil }
        return request
    }

    /// Moves a request to another stage without changing its ID, or does nothing if it has ended. Both stages must
    /// treat a cancellation alike.
    mutating func move(_ id: PendingID, to stage: PendingRequest.Stage) {
        guard let former = self[id]?.stage else { return }
        assert(former.rules.cancellation == stage.rules.cancellation, "a cancellation would miss the request")
        slots[id.slot]?.stage = stage
    }

    /// Lets a request wait for any length of time, because its work has begun and is not to be given up.
    mutating func liftDeadline(of id: PendingID) {
        if contains(id) { slots[id.slot]?.deadline = PendingRequest.noDeadline }
    }

    /// Shortens the deadlines of the requests in the selected stages to at most `deadline`. Takes O(slots).
    mutating func limitDeadlines(to deadline: Instant, where isSelected: (PendingRequest.Stage) -> Bool) {
        for slot in slots.indices {
            guard var request = slots[slot], request.deadline > deadline, isSelected(request.stage) else { continue }
            request.deadline = deadline
            earliestDeadline = min(earliestDeadline, request.deadline)
            slots[slot] = request
        }
    }

    // MARK: Ending requests

    /// Removes and returns the selected requests, in the order in which they began to wait. Takes O(slots).
    package mutating func removeAll(
        where isSelected: (PendingRequest) -> Bool
    ) -> [(id: PendingID, request: PendingRequest)] {
        var selected: [PendingID] = []
        earliestDeadline = PendingRequest.noDeadline
        for slot in slots.indices {
            guard let request = slots[slot] else { continue }
            if isSelected(request) {
                selected.append(PendingID(slot: slot, serial: serials[slot]))
            } else {
                earliestDeadline = min(earliestDeadline, request.deadline)
            }
        }
        return selected.sorted().compactMap { id in remove(id).map { (id, $0) } }
    }

    /// Removes and returns the requests whose deadline has passed, in the order in which they began to wait. Takes
    /// O(slots) if a deadline may have passed, and otherwise O(1).
    package mutating func removeExpired(at now: Instant) -> [(id: PendingID, request: PendingRequest)] {
        earliestDeadline <= now ? removeAll { $0.deadline <= now } : []
    }

    /// Removes and returns the request of a cancelled call. If no such request ends at once, it remembers the
    /// cancellation for `takeCancellation` and returns nil.
    package mutating func cancel(_ address: RequestToken) -> (id: PendingID, request: PendingRequest)? {
        if let id = cancellable[address] { return remove(id).map { (id, $0) } }
        // Most of these calls have already been answered, so the set is simply cleared when it is full.
        if earlyCancellations.count >= ClientLimits.requests { earlyCancellations = [] }
        earlyCancellations.insert(address)
        return nil
    }

    /// Returns the request of a call if a cancellation would end it at once.
    func cancellableRequest(at address: RequestToken) -> PendingID? { cancellable[address] }

    /// Returns whether a call has been cancelled without ending at once, and forgets that cancellation.
    package mutating func takeCancellation(of address: RequestToken) -> Bool {
        !earlyCancellations.isEmpty && earlyCancellations.remove(address) != nil
    }

    /// Frees the slots that a burst of requests has left behind, so that they cost neither memory nor the time of later
    /// scans. The member calls this once a tick.
    package mutating func shrink() {
        if count == 0 { earlyCancellations = [] }
        guard slots.count > Self.keptSlots, count < slots.count / 4 else { return }
        let end = serials.lastIndex { $0 != 0 }.map { $0 + 1 } ?? 0
        if end <= slots.count / 2 {
            slots = Array(slots[..<end])
            serials = Array(serials[..<end])
            if cancellable.isEmpty { cancellable = [:] }
        }
        // Waiting requests cannot move. New ones take the lowest slots, so the table's end is free at a later tick.
        freeSlots = serials.indices.reversed().filter { serials[$0] == 0 }
    }
}
