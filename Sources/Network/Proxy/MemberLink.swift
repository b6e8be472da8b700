internal import Base
internal import MartletHTTP2
internal import NIOCore

/// The pool of one event loop's connections to one member, which grows to as many connections as the calls need. It is
/// used only on that loop.
final class MemberLink {
    private struct Entry {
        let probe: MemberProbe
        /// How many of this connection's HTTP/2 stream resets are too old to count against the member's rate limit on
        /// resets.
        var expiredResets: Int = 0

        var connection: GRPCClientConnection { probe.connection }
    }

    /// The limit on a connection's open calls plus its recent HTTP/2 stream resets. Open calls count because clients
    /// can make the proxy reset them all at once. A member allows 10,000 resets plus 1,000 a second. Beyond that it
    /// closes the connection, which fails the calls of all other clients too.
    private static let resetBudget: Int = 5_000
    private static let resetsPerSecond: Int = 500
    private static let connectionLimit: Int = 1_000

    let url: ServerURL
    private var entries: [Entry] = []
    /// Whether a timer is already running to check that this member responds.
    var isAwaitingAnswer: Bool = false

    init(_ url: ServerURL) { self.url = url }

    func add(_ probe: MemberProbe) { entries.append(Entry(probe: probe)) }

    var isOpen: Bool { entries.contains { $0.connection.takesCalls } }
    var isFull: Bool { entries.count >= Self.connectionLimit }
    var isIdle: Bool { entries.allSatisfy { $0.connection.load.openCalls == 0 } }

    func isSilent(since time: NIODeadline) -> Bool { entries.allSatisfy { $0.connection.load.lastRead < time } }

    /// A connection that can take another call, if there is one. One stream of each connection stays free for probes.
    var connectionWithCapacity: GRPCClientConnection? {
        entries.first { entry in
            let load: ConnectionLoad = entry.connection.load
            return entry.connection.takesCalls && load.openCalls < max(1, load.callLimit - 1)
                && load.openCalls + load.resets - entry.expiredResets < Self.resetBudget
        }?.connection
    }

    /// Makes test calls on one of the connections to the member. It is nil if no connection accepts calls any more.
    var probe: MemberProbe? { entries.first { $0.connection.takesCalls }?.probe }

    /// Closes the connections that are no longer needed, and expires old stream resets. Must be called at most once a
    /// second.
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

    /// Closes all connections to the member, which fails their open calls.
    func close() { for entry in exchange(&entries, with: []) { _ = entry.connection.close() } }
}
