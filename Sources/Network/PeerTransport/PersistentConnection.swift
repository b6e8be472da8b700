internal import Base
internal import NIOCore
internal import NIOHTTP1

/// An HTTP request to a peer.
struct PeerRequest {
    var method: HTTPMethod
    var path: String
    /// The headers to send in addition to `Host` and `Content-Length`.
    var headers: HTTPHeaders = [:]
    var body: [UInt8] = []
    /// The timeout for the whole request, including the dial if there is no connection yet.
    var timeout: TimeAmount
    /// The maximum size of the response's body, in bytes.
    var responseLimit = PeerLimits.responseBytes
}

/// The complete response to a request.
struct ReceivedResponse: Sendable {
    var status: Int
    var headers: HTTPHeaders
    var body: [UInt8]
    /// The time from writing the request to the end of the response. It excludes the time to connect.
    var roundTrip: Duration
}

/// A connection to a peer that is kept between requests. It carries one request at a time. Used on its event loop only.
final class PersistentConnection {
    private let connector: PeerConnector
    /// The TCP connection that is open or being dialled, or nil if there is none.
    private var connection: SingleConnection?
    private var exchange: Exchange?
    private var deadline: Scheduled<Void>?

    /// A request and the part of the response received so far.
    private struct Exchange {
        var request: PeerRequest
        var finish: (Result<ReceivedResponse, any Error>) -> Void
        /// When the request was written.
        var sent: NIODeadline?
        var head: HTTPResponseHead?
        var body: [UInt8] = []
    }

    init(_ connector: PeerConnector) { self.connector = connector }

    /// Whether a request is in progress.
    var isBusy: Bool { exchange != nil }

    /// Whether a request to `url` would be sent at once.
    func isReady(for url: String) -> Bool {
        guard let connection, connection.channel != nil, exchange == nil else { return false }
        return connection.address == PeerAddress(url: url)
    }

    /// Connects if there is no connection, so that the next request can be sent at once.
    func open(to url: String) {
        guard connection == nil, let address = PeerAddress(url: url) else { return }
        connect(to: address)
    }

    /// Sends a request, connecting first if need be. Not to be called while another one is in progress.
    /// - Parameter finish: called once, on the event loop, unless `close()` is called first.
    func send(_ request: PeerRequest, to url: String, finish: @escaping (Result<ReceivedResponse, any Error>) -> Void) {
        precondition(!isBusy)
        guard let address = PeerAddress(url: url) else { return finish(.failure(PeerFailure.noAddress(url))) }
        if let connection, connection.address != address { close() }
        exchange = Exchange(request: request, finish: finish)
        let bound = NIOLoopBound(self, eventLoop: connector.eventLoop)
        deadline?.cancel()
        deadline = connector.eventLoop.scheduleTask(in: request.timeout) {
            bound.value.end(.failure(PeerFailure.timeout))
        }
        if let connection { write(to: connection) } else { connect(to: address) }
    }

    /// Closes the connection and drops the request in progress.
    func close() {
        deadline?.cancel()
        exchange = nil
        let channel = connection?.channel
        connection = nil
        channel?.close(promise: nil)
    }

    private func connect(to address: PeerAddress) {
        let connection = SingleConnection(to: address, of: self)
        self.connection = connection
        connector.connect(to: address, receiver: connection) { [weak self] result in
            guard let self, self.connection === connection else {
                if case .success(let channel) = result { channel.close(promise: nil) }
                return
            }
            switch result {
            case .failure(let error): end(.failure(error))
            case .success(let channel):
                connection.channel = channel
                write(to: connection)
            }
        }
    }

    private func write(to connection: SingleConnection) {
        guard let channel = connection.channel, let request = exchange?.request else { return }
        exchange?.sent = .now()
        connection.uses += 1
        var headers = HTTPHeaders([("Host", connection.address.host)])
        headers.add(contentsOf: request.headers)
        headers.add(name: "Content-Length", value: String(request.body.count))
        let head = HTTPRequestHead(version: .http1_1, method: request.method, uri: request.path, headers: headers)
        channel.write(HTTPClientRequestPart.head(head), promise: nil)
        if !request.body.isEmpty {
            channel.write(HTTPClientRequestPart.body(.byteBuffer(ByteBuffer(bytes: request.body))), promise: nil)
        }
        channel.writeAndFlush(HTTPClientRequestPart.end(nil), promise: nil)
    }

    /// Finishes the request in progress. The connection is kept only after a complete response.
    private func end(_ result: Result<ReceivedResponse, any Error>) {
        let finish = exchange?.finish
        if case .success = result {
            deadline?.cancel()
            exchange = nil
        } else {
            close()
        }
        finish?(result)
    }

    // MARK: Responses

    fileprivate func isCurrent(_ connection: SingleConnection) -> Bool { self.connection === connection }

    fileprivate func received(_ head: HTTPResponseHead) { exchange?.head = head }

    fileprivate func received(_ part: inout ByteBuffer) {
        guard let count = exchange?.body.count, let limit = exchange?.request.responseLimit else { return }
        guard count + part.readableBytes <= limit else {
            return end(.failure(PeerFailure.responseTooLarge))
        }
        exchange?.body.append(contentsOf: part.readableBytesView)
    }

    fileprivate func completed() {
        guard let exchange, let head = exchange.head, let sent = exchange.sent else { return }
        let roundTrip = Duration.nanoseconds((NIODeadline.now() - sent).nanoseconds)
        let response = ReceivedResponse(
            status: Int(head.status.code), headers: head.headers, body: exchange.body, roundTrip: roundTrip)
        if !head.isKeepAlive {
            let channel = connection?.channel
            connection = nil
            channel?.close(promise: nil)
        }
        end(.success(response))
    }

    fileprivate func closed(_ error: (any Error)?) {
        guard let connection else { return }
        self.connection = nil
        // Retry an unanswered GET on a reused connection: the peer may have closed the connection as idle while the
        // request was in transit.
        if let exchange, exchange.head == nil, exchange.request.method == .GET, connection.uses > 1 {
            return connect(to: connection.address)
        }
        end(.failure(error ?? PeerFailure.closed))
    }
}

/// One TCP connection of a `PersistentConnection`, which may reconnect many times. Data is ignored once a newer
/// connection has replaced this one.
private final class SingleConnection: ResponseReceiver {
    let address: PeerAddress
    private weak var owner: PersistentConnection?
    /// The channel, or nil while the dial is in progress.
    var channel: (any Channel)?
    /// The number of requests that were written to this connection.
    var uses = 0

    init(to address: PeerAddress, of owner: PersistentConnection) {
        self.address = address
        self.owner = owner
    }

    private var currentOwner: PersistentConnection? { owner?.isCurrent(self) == true ? owner : nil }

    func received(_ head: HTTPResponseHead) { currentOwner?.received(head) }
    func received(_ body: inout ByteBuffer) { currentOwner?.received(&body) }
    func completed() { currentOwner?.completed() }
    func closed(_ error: (any Error)?) { currentOwner?.closed(error) }
}
