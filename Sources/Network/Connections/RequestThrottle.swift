internal import NIOCore
internal import NIOHTTP1

/// Holds back the requests of an HTTP/1.1 connection while its client does not read the responses, and shares the event
/// loop fairly when one client sends many requests at once.
///
/// This handler directly follows NIO's `HTTPServerPipelineHandler`. NIO passes the next request on as soon as the
/// previous response is written, whether or not the client reads it. It does so from within that write, so many
/// buffered requests whose responses are written at once would overflow the stack. While this handler holds requests it
/// asks for no more reads, so the held requests come from at most two reads, one of them ``ReadAhead``'s.
final class RequestThrottle: ChannelDuplexHandler, RemovableChannelHandler {
    typealias InboundIn = HTTPServerRequestPart
    typealias InboundOut = HTTPServerRequestPart
    typealias OutboundIn = HTTPServerResponsePart

    /// The request parts that have not been passed on yet, in order. The first is the head of a request.
    private var held = CircularBuffer<HTTPServerRequestPart>(initialCapacity: 0)
    /// True while a part is being passed on. Parts received meanwhile are held, so that the stack does not grow.
    private var isPassing = false
    private var awaitsSlot = false
    private var hasHeldRead = false
    /// True while a response is being written. That write may deliver the next request.
    private var isResponding = false
    /// True if no request has arrived since the last read of the socket. The next request then proves that the loop has
    /// polled its sockets, so it needs no slot from the ``RequestPacer``.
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
