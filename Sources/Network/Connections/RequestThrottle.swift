internal import NIOCore
internal import NIOHTTP1

/// Holds back the requests of an HTTP/1.1 connection while its client does not read the responses, and shares the event
/// loop fairly when one client sends many requests at once.
///
/// It directly follows NIO's `HTTPServerPipelineHandler`, which passes the next request on as soon as the response to
/// the last one is written, whether or not the client reads it, and from within that write: many buffered requests
/// whose responses are written at once would overflow the stack. While requests are held no more reads are requested,
/// so what is held comes from two reads at most, one of them ``ReadAhead``'s.
final class RequestThrottle: ChannelDuplexHandler, RemovableChannelHandler {
    typealias InboundIn = HTTPServerRequestPart
    typealias InboundOut = HTTPServerRequestPart
    typealias OutboundIn = HTTPServerResponsePart

    /// Parts that are not passed on yet, in order; the first one is the head of a request.
    private var held = CircularBuffer<HTTPServerRequestPart>(initialCapacity: 0)
    /// A part is being passed on. Parts received meanwhile are held, so that the stack does not grow.
    private var isPassing = false
    private var awaitsSlot = false
    private var hasHeldRead = false
    /// A response is being written, which may deliver the next request.
    private var isResponding = false
    /// No request has come since the last read of the socket. The next one shows that the loop has polled its sockets,
    /// so it passes without a slot.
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
