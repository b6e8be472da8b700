internal import NIOCore
internal import NIOHTTP1
internal import RaftCore

/// Open and mostly idle connections to a peer, for urgent messages while its streams are stuck: when acknowledgements
/// are missing, the kernel holds back data on a connection that has sent something lately, but not the first bytes on
/// an idle one. Used on its event loop only.
///
/// Probes keep them open, one after the other.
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
        /// Open, without a request in progress.
        var isReady: Bool { connection.isReady(for: url) }
    }

    init(_ core: TransportCore, urls: PeerURLs) {
        self.core = core
        standbys = (0..<Self.count).map { _ in Standby(PersistentConnection(core.connector), urls: urls) }
    }

    /// To be called when the peer can be reached, without waiting for the next probe.
    func open() {
        for standby in standbys { standby.connection.open(to: standby.url) }
    }

    /// - Parameter index: the round-robin index of the connection to use if all are open; a closed one comes first.
    ///   While all others await responses no request is sent: the last one stays free, and is only opened.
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
            case .failure: standby.urls.moveOn()
            }
            finish(result)
        }
    }

    /// Posts a message at once, if a connection is ready. The message is also sent over a stream, so the outcome is
    /// ignored.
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
