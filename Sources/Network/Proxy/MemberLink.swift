internal import Base
internal import MartletHTTP2
internal import NIOCore

/// One event loop's connections to one member: as many as its calls need. Used on that loop.
final class MemberLink {
    private struct Entry {
        let probe: MemberProbe
        /// Resets that are so long ago that the member no longer counts them.
        var expiredResets: Int = 0

        var connection: GRPCClientConnection { probe.connection }
    }

    /// Open calls and recent resets of a connection. Clients can make the proxy reset all open calls at once, and a
    /// member ends a connection, with the calls of all others, after 10,000 resets plus 1,000 a second.
    private static let resetBudget: Int = 5_000
    private static let resetsPerSecond: Int = 500
    private static let connectionLimit: Int = 1_000

    let url: ServerURL
    private var entries: [Entry] = []
    /// Whether a timer runs that looks for an answer.
    var isAwaitingAnswer: Bool = false

    init(_ url: ServerURL) { self.url = url }

    func add(_ probe: MemberProbe) { entries.append(Entry(probe: probe)) }

    var isOpen: Bool { entries.contains { $0.connection.takesCalls } }
    var isFull: Bool { entries.count >= Self.connectionLimit }
    var isIdle: Bool { entries.allSatisfy { $0.connection.load.openCalls == 0 } }

    func isSilent(since time: NIODeadline) -> Bool { entries.allSatisfy { $0.connection.load.lastRead < time } }

    /// One stream of each connection stays free for probes.
    var connectionWithCapacity: GRPCClientConnection? {
        entries.first { entry in
            let load: ConnectionLoad = entry.connection.load
            return entry.connection.takesCalls && load.openCalls < max(1, load.callLimit - 1)
                && load.openCalls + load.resets - entry.expiredResets < Self.resetBudget
        }?.connection
    }

    /// Nil unless it is open.
    var probe: MemberProbe? { entries.first { $0.connection.takesCalls }?.probe }

    /// To be called at most once a second. Closes the connections that are not needed.
    func tidy() {
        let kept: GRPCClientConnection? = connectionWithCapacity
        for index in entries.indices {
            let load: ConnectionLoad = entries[index].connection.load
            entries[index].expiredResets = min(load.resets, entries[index].expiredResets + Self.resetsPerSecond)
        }
        let isSpare: (Entry) -> Bool = { entry in
            entry.connection.load.openCalls == 0
                && (!entry.connection.takesCalls || kept != nil && entry.connection !== kept)
        }
        let spare: [Entry] = entries.filter(isSpare)
        entries.removeAll(where: isSpare)
        for entry in spare { _ = entry.connection.close() }
    }

    /// Fails the open calls.
    func close() { for entry in exchange(&entries, with: []) { _ = entry.connection.close() } }
}
