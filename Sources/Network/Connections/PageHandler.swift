package import NIOCore
package import NIOHTTP1

/// Answers the first HTTP/1 request of a connection with a text, such as a page of metrics, and then closes the
/// connection. Add it to a pipeline after the handlers that decode requests and encode responses.
package final class PageHandler: ChannelInboundHandler {
    package typealias InboundIn = HTTPServerRequestPart
    /// A function that sends a response with a status, a content type and a body.
    package typealias Respond = (HTTPResponseStatus, String, String) -> Void

    /// The time that a client has in total to send its request and to read the response. The time in which the page is
    /// prepared does not count.
    package static let clientTime: TimeAmount = .seconds(10)

    private let answer: (String, @escaping Respond) -> Void
    /// The deadline for the request, and the task that enforces it. This is nil once a request has arrived.
    private var waiting: (deadline: NIODeadline, timer: Scheduled<Void>)?

    /// Creates the handler for one connection.
    /// - Parameter answer: receives the request's target, and a function to call once on the connection's event loop.
    package init(answer: @escaping (String, @escaping Respond) -> Void) { self.answer = answer }

    package func handlerAdded(context: ChannelHandlerContext) {
        let channel: any Channel = context.channel
        let deadline: NIODeadline = context.eventLoop.now + Self.clientTime
        let timer: Scheduled<Void> = context.eventLoop.scheduleTask(deadline: deadline) { channel.close(promise: nil) }
        waiting = (deadline, timer)
    }

    package func handlerRemoved(context: ChannelHandlerContext) { waiting?.timer.cancel() }

    package func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard case .head(let request) = unwrapInboundIn(data), let wait = waiting.take() else { return }
        wait.timer.cancel()
        let timeLeft: TimeAmount = wait.deadline - context.eventLoop.now
        let channel: any Channel = context.channel
        answer(request.uri) { status, type, text in
            let timer: Scheduled<Void> = channel.eventLoop.scheduleTask(in: timeLeft) { channel.close(promise: nil) }
            let headers: HTTPHeaders = [
                "Content-Type": type, "Content-Length": "\(text.utf8.count)", "Connection": "close",
            ]
            let head = HTTPResponseHead(version: request.version, status: status, headers: headers)
            channel.write(HTTPServerResponsePart.head(head), promise: nil)
            if request.method != .HEAD {
                channel.write(HTTPServerResponsePart.body(.byteBuffer(ByteBuffer(string: text))), promise: nil)
            }
            channel.writeAndFlush(HTTPServerResponsePart.end(nil)).whenComplete { _ in
                timer.cancel()
                channel.close(promise: nil)
            }
        }
    }

    package func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }
}
