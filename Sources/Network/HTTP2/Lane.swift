internal import Base
internal import MartletConnections

/// The unary calls of one connection and one class of size, from their admission until the service has finished them.
/// Small and large calls have a lane each, so that a flood of one kind does not keep the other kind out.
struct Lane {
    enum Kind: Int, CaseIterable {
        case small
        case large

        init(requestBytes: Int) { self = requestBytes <= AdmissionLimits.smallRequestBytes ? .small : .large }
    }

    static func budgets(within limit: Int) -> [MemoryBudget] {
        Kind.allCases.map { _ in MemoryBudget(limit: AdmissionLimits.laneBytes(of: limit)) }
    }

    /// The event loop's part of the lane's budget, which all connections share.
    let share: MemoryShare
    /// What the connection's admitted calls count as.
    private(set) var bytes: Int = 0
    /// The calls that wait for admission, oldest first. It may still name calls that have ended.
    var queue: ArraySlice<StreamID> = []

    init(share: MemoryShare) { self.share = share }

    mutating func add(_ more: Int) {
        bytes += more
        share.add(more)
    }

    /// A connection gets another call while it has less than is still free. The call's size plays no part, or smaller
    /// calls could keep it out for ever.
    var hasRoom: Bool { bytes < share.left }
}

/// Where a unary call stands with its ``Lane``.
enum LanePlace {
    case none
    case queued
    /// Its request is still arriving, and counts in full.
    case admitted
    /// The same, since before the connection last looked for stalled requests.
    case overdue
    /// Its request has stalled. It asks again when it is complete.
    case lapsed

    var isCounted: Bool { self == .admitted || self == .overdue }
}
