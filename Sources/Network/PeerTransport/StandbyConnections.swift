internal import NIOCore
internal import NIOHTTP1
internal import RaftCore

/// Keeps spare connections to a peer open, for urgent messages while the raft streams are stuck. When TCP
/// acknowledgements are missing, the kernel holds back data on a recently used connection, but not the first bytes on
/// an idle one. Used on its event loop only.
///
/// The health probes to the peer use these connections in turn, which keeps them open.
final class StandbyConnections {
    static let count = 2

    private let core: TransportCore
    private let standbys: [Standby]

    private final class Standby {
        let connection: PersistentConnection
        var urls: PeerURLs

        init(_ connection: PersistentConnection, urls: PeerURLs) {
            self.connection = connection
            self.urls = urls
        }

        var url: String { urls.current ?? "" }
        /// Whether the connection is open and has no request in progress.
        var isReady: Bool { connection.isReady(for: url) }
    }

    init(_ core: TransportCore, urls: PeerURLs) {
        self.core = core
        standbys = (0..<Self.count).map { _ in Standby(PersistentConnection(core.connector), urls: urls) }
    }

    /// Dials the spare connections that are closed. Call this when the peer has become reachable, so that they are
    /// ready before the next health probe would open them.
    func open() {
        for standby in standbys { standby.connection.open(to: standby.url) }
    }

    /// Sends a health probe over one of the spare connections, preferring one that has to be reopened. If only one
    /// connection is free, it is opened if necessary but no probe is sent, so that it stays free for urgent messages.
    /// - Parameter index: the round-robin index of the connection to use if all are open.
    func send(
        _ request: PeerRequest, roundRobinIndex index: Int,
        finish: @escaping (Result<ReceivedResponse, any Error>) -> Void
    ) {
        let free = standbys.filter { !$0.connection.isBusy }
        guard free.count > 1 else {
            for standby in free { standby.connection.open(to: standby.url) }
            return
        }
        let standby = free.first { !$0.isReady } ?? free[index % free.count]
        standby.connection.send(request, to: standby.url) { [weak self] result in
            switch result {
            case .success: self?.open()
            case .failure: standby.urls.advance()
            }
            finish(result)
        }
    }

    /// Posts an urgent raft message at once, if a spare connection is ready. The outcome is ignored, because the
    /// message is also sent over a raft stream.
    func post(_ message: Message) {
        guard let standby = standbys.first(where: \.isReady) else { return }
        standby.connection.send(core.request(posting: message), to: standby.url) { _ in }
    }

    func update(_ urls: [String]) {
        for standby in standbys { standby.urls.replace(with: urls) }
    }

    func close() {
        for standby in standbys { standby.connection.close() }
    }
}
