internal import MartletOperations
internal import NIOCore
internal import NIOHTTP1
internal import Synchronization

/// One HTTP request and as much of its response as has arrived. The connection's event loop fills it, while the thread
/// that waits for the response watches its progress.
final class HTTPExchange: Sendable {
    struct State {
        var answer: HTTPAnswer = HTTPAnswer()
        /// When bytes last moved in either direction.
        var lastProgress: ContinuousClock.Instant = .now
        /// Whether the sender has stopped waiting, after which the request must not be sent.
        var isAbandoned: Bool = false
        /// Whether the exchange has ended and left its connection fit for another request.
        var isConnectionReusable: Bool = false
    }

    let head: HTTPRequestHead
    let body: [UInt8]
    /// The maximum size of the response's body.
    let answerBytes: Int
    let state: Mutex<State> = Mutex(State())

    init(head: HTTPRequestHead, body: [UInt8], answerBytes: Int) {
        self.head = head
        self.body = body
        self.answerBytes = answerBytes
    }
}

/// Carries out the ``HTTPExchange``s that are written to a channel, which must be one at a time. The promise of the
/// write completes when the whole response has arrived.
final class HTTPExchangeHandler: ChannelDuplexHandler {
    typealias InboundIn = HTTPClientResponsePart
    typealias OutboundIn = HTTPExchange
    typealias OutboundOut = HTTPClientRequestPart

    /// A request body is written in pieces of this size, so that its progress can be observed. The kernel buffers about
    /// the same amount of unsent data.
    private static let pieceBytes: Int = 128 << 10

    private var exchange: HTTPExchange?
    private var completion: EventLoopPromise<Void>?
    private var isRequestSent: Bool = false
    private var isKeepAlive: Bool = false

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        let exchange: HTTPExchange = Self.unwrapOutboundIn(data)
        self.exchange = exchange
        completion = promise
        isRequestSent = false
        if exchange.state.withLock({ $0.isAbandoned }) {
            return errorCaught(context: context, error: CancellationError())
        }
        context.write(Self.wrapOutboundOut(.head(exchange.head)), promise: nil)
        writeBody(of: exchange, from: 0, context)
    }

    private func writeBody(of exchange: HTTPExchange, from start: Int, _ context: ChannelHandlerContext) {
        guard self.exchange === exchange else { return }
        exchange.state.withLock { $0.lastProgress = .now }
        let end: Int = min(start + Self.pieceBytes, exchange.body.count)
        let piece: NIOAny = Self.wrapOutboundOut(.body(.byteBuffer(ByteBuffer(bytes: exchange.body[start..<end]))))
        guard end < exchange.body.count else {
            isRequestSent = true
            context.write(piece, promise: nil)
            return context.writeAndFlush(Self.wrapOutboundOut(.end(nil)), promise: nil)
        }
        // A failed write closes the channel, which ends the exchange. A write that succeeds at once would recurse, so
        // the next piece waits for another turn of the event loop.
        context.writeAndFlush(piece).assumeIsolated().whenSuccess {
            context.eventLoop.assumeIsolated().execute { self.writeBody(of: exchange, from: end, context) }
        }
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard let exchange else { return context.close(promise: nil) }
        exchange.state.withLock { $0.lastProgress = .now }
        switch Self.unwrapInboundIn(data) {
        case .head(let head):
            isKeepAlive = head.isKeepAlive
            let announced: Int = head.headers.first(name: "content-length").flatMap { Int($0) } ?? 0
            exchange.state.withLock { state in
                state.answer = HTTPAnswer(status: head.status.code, headers: head.headers)
                state.answer.body.reserveCapacity(min(announced, exchange.answerBytes))
            }
        case .body(let buffer):
            guard exchange.state.withLock({ $0.answer.body.count }) + buffer.readableBytes <= exchange.answerBytes
            else {
                let error: OperationError = OperationError("the answer has more than \(exchange.answerBytes) bytes")
                return errorCaught(context: context, error: error)
            }
            exchange.state.withLock { $0.answer.body.append(contentsOf: buffer.readableBytesView) }
        case .end:
            // A server may refuse a request before it has read the body, but it cannot have stored that body.
            if !isRequestSent, exchange.state.withLock({ $0.answer.isSuccess }) {
                let error: OperationError = OperationError("a success was reported before the upload had ended")
                return errorCaught(context: context, error: error)
            }
            exchange.state.withLock { $0.isConnectionReusable = isKeepAlive && isRequestSent }
            finish(.success(()))
        }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        finish(.failure(error))
        context.close(promise: nil)
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        finish(.failure(OperationError("the connection was closed")))
    }

    private func finish(_ result: Result<Void, any Error>) {
        exchange = nil
        completion.take()?.completeWith(result)
    }
}
