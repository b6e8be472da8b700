internal import NIOCore
internal import NIOHTTP1

/// Holds back the requests of an HTTP/1.1 connection while its client does not read the responses, and shares the event
/// loop fairly when one client sends many requests at once.
///
/// This handler directly follows NIO's `HTTPServerPipelineHandler`. NIO passes the next request on as soon as the
/// previous response is written, whether or not the client reads it. That happens inside the write, so a long run of
/// buffered requests could overflow the stack. This handler asks for no more reads while it holds requests. It
/// therefore holds at most one socket read, plus the extra read of ``ReadAhead``.
final class RequestThrottle: ChannelDuplexHandler, RemovableChannelHandler {
    typealias InboundIn = HTTPServerRequestPart
    typealias InboundOut = HTTPServerRequestPart
    typealias OutboundIn = HTTPServerResponsePart

    /// The request parts that have not been passed on yet, in order. The first is the head of a request.
    private var held = CircularBuffer<HTTPServerRequestPart>(initialCapacity: 0)
    /// True while a part of a request is being passed to the next handler. Parts that arrive meanwhile are queued, so
    /// that the stack does not grow.
    private var isPassing = false
    private var awaitsSlot = false
    private var hasHeldRead = false
    /// True while a response is being written. NIO may deliver the next pipelined request from inside that write.
    private var isResponding = false
    /// True until the first request after a socket read arrives. That request need not wait for the ``RequestPacer``,
    /// because the event loop has just polled its sockets.
    private var isFirstOfRead = true

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if isResponding { isFirstOfRead = false }
        held.append(unwrapInboundIn(data))
        passOn(context)
    }

    func read(context: ChannelHandlerContext) {
        if held.isEmpty { context.read() } else { hasHeldRead = true }
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        if !isResponding { isFirstOfRead = true }
        context.fireChannelReadComplete()
    }

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        let wasResponding = isResponding
        isResponding = true
        context.write(data, promise: promise)
        isResponding = wasResponding
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        context.fireChannelWritabilityChanged()
        passOn(context)
    }

    func channelInactive(context: ChannelHandlerContext) {
        held.removeAll()
        hasHeldRead = false
        context.fireChannelInactive()
    }

    private func passOn(_ context: ChannelHandlerContext) {
        guard !isPassing else { return }
        isPassing = true
        while let part = held.first, !awaitsSlot {
            if case .head = part {
                guard context.channel.isWritable else { break }
                guard takeSlot(context) else { break }
            }
            held.removeFirst()
            context.fireChannelRead(wrapInboundOut(part))
        }
        isPassing = false
        if held.isEmpty && hasHeldRead {
            hasHeldRead = false
            context.read()
        }
    }

    private func takeSlot(_ context: ChannelHandlerContext) -> Bool {
        defer { isFirstOfRead = false }
        if isFirstOfRead { return true }
        let pacer = RequestPacer.of(context.eventLoop)
        if pacer.take() { return true }
        awaitsSlot = true
        pacer.wait {
            self.awaitsSlot = false
            self.passOn(context)
        }
        return false
    }
}
