internal import NIOCore

/// Connections for requests that come often and many at a time. Used on its event loop only.
final class ConnectionPool {
    /// A burst opens as many connections as it needs; so many are kept. Those of all followers must leave room at the
    /// leader's listener.
    private static let idleLimit: Int = 64
    /// Too short for a firewall to forget a connection, which would cost a renewal its whole timeout.
    private static let idleTime: TimeAmount = .seconds(3)

    private var idle: [PersistentConnection] = []
    private var isClosed: Bool = false

    /// - Parameter finish: called once, on the event loop.
    func send(
        _ request: PeerRequest, to url: String, through connector: PeerConnector,
        finish: @escaping (Result<ReceivedResponse, any Error>) -> Void
    ) {
        // The peer has closed these, or they lead to a former leader.
        while let last = idle.last, !last.isReady(for: url) { idle.removeLast().close() }
        let connection: PersistentConnection = idle.popLast() ?? PersistentConnection(connector)
        connection.send(request, to: url) { [weak self] result in
            if case .failure = result {
                // The others have likely met the same fate, and each would cost a retry.
                self?.closeIdle()
            } else if let self, !isClosed, idle.count < Self.idleLimit {
                idle.append(connection)
                connection.close(unlessUsedWithin: Self.idleTime)
            } else {
                connection.close()
            }
            finish(result)
        }
    }

    /// Closes the idle connections, and the others when their requests end.
    func close() {
        isClosed = true
        closeIdle()
    }

    private func closeIdle() {
        while let connection = idle.popLast() { connection.close() }
    }
}
