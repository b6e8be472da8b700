package import Base
package import MartletDialing
package import NIOCore
package import NIOHTTP1
internal import NIOPosix

/// One HTTP/1.1 request on a connection of its own, whose whole response is read into memory. Create the call, set any
/// of its other properties, and then call ``send(to:for:on:prepare:)``.
package struct HTTPCall: Sendable {
    package struct Response: Sendable {
        package var status: Int
        package var body: [UInt8]
    }

    /// The reasons for a failed call, other than an error of the connection or of its TLS.
    package enum Failure: Error, Equatable, CustomStringConvertible {
        case timedOut
        case tooLarge
        /// The server has sent something other than a complete HTTP response.
        case noResponse

        package var description: String {
            switch self {
            case .timedOut: "context deadline exceeded"
            case .tooLarge: "the response is too large"
            case .noResponse: "no response in HTTP"
            }
        }
    }

    package var method: HTTPMethod = .GET
    /// The request's headers, without `Host` and `Content-Length`, which the call adds.
    package var headers: HTTPHeaders = [:]
    package var body: String?
    /// The time limit for connecting. It equals the timeout unless it is set.
    package var connectTimeout: TimeAmount
    /// Whether the timeout starts with the attempt to connect. Otherwise it starts when the connection is open.
    package var timeoutIncludesConnecting: Bool = false

    private let target: String
    private let timeout: TimeAmount
    private let maxBodyBytes: Int

    /// Creates a `GET` request.
    /// - Parameters:
    ///   - target: the path and the query, percent-encoded.
    ///   - timeout: the time within which the whole response must arrive.
    ///   - maxBodyBytes: the limit on the size of the response's body.
    package init(_ target: String, timeout: TimeAmount, maxBodyBytes: Int) {
        self.target = target
        self.timeout = timeout
        self.maxBodyBytes = maxBodyBytes
        connectTimeout = timeout
    }

    /// Connects to `url`, sends the request, and closes the connection after the response or a failure.
    /// - Parameters:
    ///   - traffic: the kind of traffic, or nil if the connection must not use a forward proxy.
    ///   - prepare: adds the handlers that lie below HTTP. The call adds no TLS itself, whatever the URL's scheme is.
    /// - Returns: the response, with any status. The future fails with a ``Failure`` or the connection's error.
    package func send(
        to url: ServerURL, for traffic: ForwardProxy.Traffic?, on loop: any EventLoop,
        prepare: @escaping @Sendable (any Channel) -> EventLoopFuture<Void>
    ) -> EventLoopFuture<Response> {
        let initialize: @Sendable (any Channel) -> EventLoopFuture<Void> = { channel in
            prepare(channel).flatMapThrowing {
                let pipeline: ChannelPipeline.SynchronousOperations = channel.pipeline.syncOperations
                try pipeline.addHTTPClientHandlers()
                try pipeline.addHandler(NIOHTTPClientResponseAggregator(maxContentLength: maxBodyBytes))
                try pipeline.addHandler(Handler(self, host: url.isUnixSocket ? "localhost" : url.address, on: loop))
            }
        }
        // This runs on the event loop, so that the handler that reads the response is found in the pipeline before the
        // connection can close.
        return loop.flatSubmit { () -> EventLoopFuture<Response> in
            let bootstrap: ClientBootstrap = ClientBootstrap(group: loop).connectTimeout(connectTimeout)
            let connected: EventLoopFuture<any Channel> =
                url.isUnixSocket
                ? bootstrap.channelInitializer(initialize).connect(unixDomainSocketPath: url.host)
                : bootstrap.dial(url.host, port: url.port, on: loop, for: traffic, prepare: initialize)
            return connected.flatMapThrowing { try $0.pipeline.syncOperations.handler(type: Handler.self).response }
                .flatMap { $0.futureResult }
        }
    }

    /// Sends the request when the connection opens, and completes `response` with the first outcome.
    private final class Handler: ChannelInboundHandler {
        typealias InboundIn = NIOHTTPClientResponseFull
        typealias OutboundOut = HTTPClientRequestPart

        let response: EventLoopPromise<Response>
        private let call: HTTPCall
        private let host: String
        private var timer: Scheduled<Void>?

        init(_ call: HTTPCall, host: String, on loop: any EventLoop) {
            self.call = call
            self.host = host
            response = loop.makePromise()
        }

        func handlerAdded(context: ChannelHandlerContext) {
            if call.timeoutIncludesConnecting { startTimer(context) }
        }

        func channelActive(context: ChannelHandlerContext) {
            if !call.timeoutIncludesConnecting { startTimer(context) }
            var head = HTTPRequestHead(version: .http1_1, method: call.method, uri: call.target)
            head.headers.add(name: "Host", value: host)
            head.headers.add(contentsOf: call.headers)
            if let body = call.body { head.headers.add(name: "Content-Length", value: "\(body.utf8.count)") }
            context.write(wrapOutboundOut(.head(head)), promise: nil)
            if let body = call.body {
                context.write(wrapOutboundOut(.body(.byteBuffer(ByteBuffer(string: body)))), promise: nil)
            }
            context.writeAndFlush(wrapOutboundOut(.end(nil)), promise: nil)
        }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            let full: NIOHTTPClientResponseFull = unwrapInboundIn(data)
            let body: [UInt8] = full.body.map { Array($0.readableBytesView) } ?? []
            finish(.success(Response(status: Int(full.head.status.code), body: body)), context)
        }

        func errorCaught(context: ChannelHandlerContext, error: any Error) {
            if (error as? NIOHTTPObjectAggregatorError) == .frameTooLong {
                finish(.failure(Failure.tooLarge), context)
            } else if error is HTTPParserError {
                finish(.failure(Failure.noResponse), context)
            } else {
                finish(.failure(error), context)
            }
        }

        func handlerRemoved(context: ChannelHandlerContext) {
            timer?.cancel()
            response.fail(Failure.noResponse)
        }

        private func startTimer(_ context: ChannelHandlerContext) {
            timer = context.eventLoop.assumeIsolated().scheduleTask(in: call.timeout) {
                self.finish(.failure(Failure.timedOut), context)
            }
        }

        private func finish(_ result: Result<Response, any Error>, _ context: ChannelHandlerContext) {
            // The result is delivered first, because TLS may wait for the peer before it closes the connection.
            response.completeWith(result)
            context.close(promise: nil)
        }
    }
}
