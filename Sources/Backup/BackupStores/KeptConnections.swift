internal import NIOCore
internal import Synchronization

/// Keeps HTTP connections open between requests, by their origin. Usable from any thread.
final class KeptConnections: Sendable {
    struct Connection: Sendable {
        let channel: any Channel
        let opened: ContinuousClock.Instant = .now
    }

    private struct Entry {
        let connection: Connection
        let origin: String
        let expiry: NIODeadline
    }

    /// AWS closes a connection after about 20 idle seconds, which could coincide with a request.
    private static let longestPause: TimeAmount = .seconds(10)
    /// An older connection is not used again, so that a change of the host's addresses takes effect.
    private static let longestUse: Duration = .seconds(60)

    private let entries: Mutex<[Entry]> = Mutex([])

    /// Removes and returns the open connection to `origin` that was used last.
    func take(to origin: String) -> Connection? {
        entries.withLock { entries in
            entries.lastIndex { $0.origin == origin && $0.connection.channel.isActive }
                .map { entries.remove(at: $0).connection }
        }
    }

    /// Keeps a connection for the next request, or closes it if it is too old.
    func keep(_ connection: Connection, to origin: String) {
        guard .now - connection.opened < Self.longestUse else { return connection.channel.close(promise: nil) }
        let expiry: NIODeadline = .now() + Self.longestPause
        entries.withLock { $0.append(Entry(connection: connection, origin: origin, expiry: expiry)) }
        connection.channel.eventLoop.scheduleTask(deadline: expiry) { self.close { $0.expiry <= expiry } }
    }

    func closeAll(to origin: String) { close { $0.origin == origin } }

    private func close(where isClosed: (Entry) -> Bool) {
        let closed: [Entry] = entries.withLock { entries in
            defer { entries.removeAll(where: isClosed) }
            return entries.filter(isClosed)
        }
        for entry in closed { entry.connection.channel.close(promise: nil) }
    }
}
