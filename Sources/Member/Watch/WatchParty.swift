internal import Base
internal import MartletMVCC
package import MartletTenancy

/// The tenants of the cluster, as the member announces them to a ``WatchHub``.
public struct WatchTenants: Sendable {
    let table: TenantTable

    package init(_ table: TenantTable) { self.table = table }

    /// Returns the tenant within whose prefix a whole range lies.
    func owner(of range: KeyRange) -> Tenant? {
        guard let tenant = table.owner(of: range.start), let end = range.end else { return nil }
        return precedes(tenant.prefixEnd, end) ? nil : tenant
    }
}

/// The watches of one tenant on one event loop, or all watches that belong to no tenant. Parties share the loop's time
/// equally.
struct WatchParty: Sendable {
    /// A piece of a party's work that waits for its turn.
    enum Turn: Sendable {
        /// The delivery of a ``GroupBacklog``.
        case backlog(group: Int)
        /// The catching up of a stream's `parked` watches.
        case catchUp(stream: Int)
        /// The handling of a stream's `heldRequests`.
        case requests(stream: Int)
    }

    /// The number of the party whose watches belong to no tenant.
    static let others: Int = 0

    var watches: Int = 0
    var eventBytes: Int = 0
    /// The work that waits, in the order in which it is served.
    var turns: ArraySlice<Turn> = []
    /// The watches that need changes from the store, and do not take part in its reads yet.
    var unadmitted: WatcherQueue = WatcherQueue()
    /// The work that was done for this party without waiting for a turn, and the number of the step that did it.
    var immediateWork: (step: Int, amount: Int) = (0, 0)
}

/// The new events that the `synced` watches of a postponed group have yet to receive.
struct GroupBacklog: Sendable {
    /// The next revision that those watches need.
    let cursor: Int64
    /// All their events from `cursor` to the end of the log. If it is nil, each watch catches up on its own.
    var events: EventEncoder?
}

/// The estimated costs of a hub's work. The unit is the time to examine one event, which is about 50 ns.
enum WatchWork {
    /// The cost of moving a watch from one collection to another.
    static let visit: Int = 4
    static let response: Int = 6
    static let bytesPerUnit: Int = 64
    /// The cost of a stream's first response in a step, which causes a write to a socket.
    static let write: Int = 200
    /// The cost of a request, including its decoding and the member's answer.
    static let request: Int = 40
    static let removal: Int = 16
}

/// The bytes of events that a stream was given for the watches of one key or range.
public struct SentEvents: Sendable {
    public let stream: Int
    /// The first key of the watched range.
    public let key: [UInt8]
    public internal(set) var bytes: Int
}
