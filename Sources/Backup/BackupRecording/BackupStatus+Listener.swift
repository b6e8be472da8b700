internal import MartletConnections
internal import MartletPrometheus
internal import NIOCore
internal import NIOHTTP1
internal import NIOPosix

extension BackupStatus {
    /// Serves `/metrics` until the process ends, with one request per connection. `/metrics?ready` is a readiness
    /// probe, which fails until the remote store has accepted a snapshot.
    package func listen(host: String, port: Int) async throws {
        let bootstrap: ServerBootstrap = ServerBootstrap(group: .singletonMultiThreadedEventLoopGroup)
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.configureHTTPServerPipeline()
                    let pages = PageHandler { uri, respond in self.answer(uri, respond: respond) }
                    try channel.pipeline.syncOperations.addHandler(pages)
                }
            }
        // glibc's resolver rejects an address whose family is configured only on the loopback interface.
        let address: SocketAddress =
            try (try? SocketAddress(ipAddress: host, port: port)) ?? .makeAddressResolvingHost(host, port: port)
        _ = try await bootstrap.bind(to: address).get()
    }

    private func answer(_ uri: String, respond: PageHandler.Respond) {
        let type: String = MetricsText.contentType
        if uri == "/metrics?ready", !figures.isReady {
            respond(.serviceUnavailable, type, "the store has not taken a snapshot yet\n")
        } else if uri.prefix(while: { $0 != "?" }) == "/metrics" {
            respond(.ok, type, metrics)
        } else {
            respond(.notFound, type, "see /metrics\n")
        }
    }
}
