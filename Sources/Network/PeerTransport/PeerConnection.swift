internal import Base
internal import MartletConnections
internal import MartletMembership
internal import MartletTLS
package import NIOCore
package import NIOHTTP1
internal import NIOPosix

/// Receives the responses on a connection to a peer. Called on the event loop.
package protocol ResponseReceiver: AnyObject {
    func received(_ head: HTTPResponseHead)
    func received(_ body: inout ByteBuffer)
    /// The response is complete; the connection may be used again.
    func completed()
    /// Called when the connection has closed, which fails any request in progress. This is the last call, and is made
    /// once.
    func closed(_ error: (any Error)?)
    /// The socket is writable again.
    func writable()
}

extension ResponseReceiver {
    package func writable() {}
}

/// Opens connections to peers and passes their responses to a receiver. Used on its event loop only.
struct PeerConnector: Sendable {
    let eventLoop: any EventLoop
    let dialTimeout: TimeAmount
    /// The TLS configuration for `https` URLs. If it is nil, such URLs cannot be dialled.
    let tls: ClientTLS?
    /// The local address of TCP connections, or nil to let the system choose.
    let source: SocketAddress?
    /// An address to dial in place of the URL's host, which saves the DNS lookup. It is not used with a forward proxy.
    var knownAddress: SocketAddress?

    /// - Parameters:
    ///   - silence: the read timeout, after which a silent connection is closed; nil for none.
    ///   - bodyDecoder: the handler to install if the response may become a raft stream.
    ///   - connected: gets the channel or the error. Called once, on the event loop.
    func connect(
        to address: PeerAddress, receiver: any ResponseReceiver, silence: TimeAmount? = nil,
        bodyDecoder: ChunkedBodyDecoder? = nil, connected: @escaping (Result<any Channel, any Error>) -> Void
    ) {
        let handler = NIOLoopBound(ResponseHandler(receiver), eventLoop: eventLoop)
        let bodyDecoder = NIOLoopBound(bodyDecoder, eventLoop: eventLoop)
        let done = NIOLoopBound(connected, eventLoop: eventLoop)
        let bootstrap = ClientBootstrap(group: eventLoop)
            .connectTimeout(dialTimeout)
            .channelOption(.tcpOption(.tcp_nodelay), value: 1)
            .channelOption(.socketOption(.so_keepalive), value: 1)
            .channelOption(
                .writeBufferWaterMark,
                value: .init(low: PeerLimits.streamBufferBytes / 2, high: PeerLimits.streamBufferBytes)
            )
        let prepare: @Sendable (any Channel) -> EventLoopFuture<Void> = { [tls] channel in
            channel.closeOnExec()
            let ready = address.isSecure ? tls?.ready(on: channel.eventLoop) : nil
            return (ready ?? channel.eventLoop.makeSucceededVoidFuture()).flatMapThrowing {
                if case .tls(let host, _) = address {
                    guard let tls else { throw PeerFailure.noTLS }
                    try tls.install(on: channel, host: host)
                }
                let pipeline = channel.pipeline.syncOperations
                if let silence { try pipeline.addHandler(IdleStateHandler(readTimeout: silence)) }
                if let bodyDecoder = bodyDecoder.value { try pipeline.addHandler(bodyDecoder) }
                try pipeline.addHTTPClientHandlers()
                try pipeline.addHandler(handler.value)
            }
        }
        let future: EventLoopFuture<any Channel> =
            switch address {
            case .tcp(let host, let port), .tls(let host, let port):
                if let knownAddress, !address.needsProxy {
                    (source.map { bootstrap.bind(to: $0) } ?? bootstrap).channelInitializer(prepare)
                        .connect(to: knownAddress)
                } else {
                    (source.map { bootstrap.bind(to: $0) } ?? bootstrap)
                        .dial(host, port: port, on: eventLoop, for: address.isSecure ? .https : nil, prepare: prepare)
                }
            case .unix(let path): bootstrap.channelInitializer(prepare).connect(unixDomainSocketPath: path)
            }
        future.whenComplete { done.value($0) }
    }
}

extension PeerAddress {
    fileprivate var needsProxy: Bool {
        guard case .tls(let host, let port) = self, let proxy = ForwardProxy.fromEnvironment else { return false }
        return (try? proxy.carries(.https, to: host, port: port)) ?? true
    }
}

extension Channel {
    /// Enlarges the channel's reads for receiving a database. Called on the event loop.
    func widenForDatabase() {
        guard let options = syncOptions else { return }
        let allocator = FixedSizeRecvByteBufferAllocator(capacity: PeerLimits.databaseReadBytes)
        // Ignore errors: a channel that lacks these options still works.
        try? options.setOption(.recvAllocator, value: allocator)
        try? options.setOption(.maxMessagesPerRead, value: PeerLimits.databaseReadsPerIteration)
    }

    /// Pauses or resumes reading. While it is paused, data stays in the socket's buffer and the sender waits.
    func pauseReading(_ pauses: Bool) {
        setOption(.autoRead, value: !pauses).whenFailure { _ in }
    }
}

/// Passes the parts of each response to a ``ResponseReceiver``. Requests do not go through this handler: write them to
/// the channel as `HTTPClientRequestPart`s.
private final class ResponseHandler: ChannelInboundHandler {
    typealias InboundIn = HTTPClientResponsePart

    /// The receiver of the responses. It is nil once it has been notified that the connection has closed.
    private var receiver: (any ResponseReceiver)?
    private var failure: (any Error)?

    init(_ receiver: any ResponseReceiver) { self.receiver = receiver }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch unwrapInboundIn(data) {
        case .head(let head): receiver?.received(head)
        case .body(var body): receiver?.received(&body)
        case .end: receiver?.completed()
        }
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        if context.channel.isWritable { receiver?.writable() }
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        guard event is IdleStateHandler.IdleStateEvent else { return context.fireUserInboundEventTriggered(event) }
        failure = failure ?? PeerFailure.silent
        context.close(promise: nil)
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        failure = failure ?? error
        context.close(promise: nil)
    }

    func channelInactive(context: ChannelHandlerContext) {
        let receiver = self.receiver.take()
        receiver?.closed(failure)
    }
}

/// The reasons why a request or a stream to a peer can fail, other than socket errors.
enum PeerFailure: Error, CustomStringConvertible {
    case silent
    case noAddress(String)
    case noTLS
    case status(Int, String)
    case responseTooLarge
    case timeout
    case closed
    /// The stream comes from another cluster, with this ID. The ID is empty if the peer sent none.
    case otherCluster(String)
    /// The stream comes from a peer whose version is older than this member supports.
    case oldVersion(String)

    /// Whether the peer's cluster or version rules out a connection, so that a retry is useless until the configuration
    /// changes.
    var isLasting: Bool {
        switch self {
        case .otherCluster, .oldVersion: true
        case .status(let status, _): status == PeerRefusal.clusterIDMismatch.status
        case .silent, .noAddress, .noTLS, .responseTooLarge, .timeout, .closed: false
        }
    }

    /// The value of `ECONNREFUSED` on Linux.
    private static let connectionRefused: Int32 = 111

    /// Whether the peer's machine has refused the connection, because no process listens there.
    static func isRefusal(_ error: any Error) -> Bool {
        switch error {
        case let error as IOError: error.errnoCode == connectionRefused
        case let error as NIOConnectionError:
            !error.connectionErrors.isEmpty && error.connectionErrors.allSatisfy { isRefusal($0.error) }
        default: false
        }
    }

    var description: String {
        switch self {
        case .silent: "i/o timeout"
        case .noTLS: "TLS is not set up"
        case .noAddress(let url): "no address in the URL \"\(url)\""
        case .status(let status, let text): "unexpected http status \(status): \(text)"
        case .responseTooLarge: "response of more than \(PeerLimits.responseBytes) bytes"
        case .timeout: "no response in time"
        case .closed: "connection closed"
        case .otherCluster(let id): "the stream is of cluster \"\(id)\""
        case .oldVersion(let version): "the stream is of version \"\(version)\""
        }
    }
}

extension PeerIdentity {
    /// The headers that name this member's cluster, by its ID and its identity.
    var clusterHeaders: HTTPHeaders {
        var headers = HTTPHeaders([(PeerHeader.clusterID, clusterID.description)])
        if let header { headers.add(name: PeerHeader.identity, value: header.text) }
        return headers
    }

    /// The headers that introduce this member to a peer.
    var headers: HTTPHeaders {
        var headers = clusterHeaders
        headers.add(contentsOf: [
            ("User-Agent", "martlet"),
            (PeerHeader.oldestVersion, oldestVersion.description),
            (PeerHeader.peerURLs, peerURLs.joined(separator: ",")),
            (PeerHeader.from, localID.description),
            (PeerHeader.version, version.description),
        ])
        return headers
    }

    func headers(host: String) -> HTTPHeaders {
        var headers = HTTPHeaders([("Host", host)])
        headers.add(contentsOf: self.headers)
        return headers
    }
}
