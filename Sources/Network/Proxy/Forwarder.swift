internal import MartletConnections
internal import NIOCore

/// Copies the bytes of one direction of a gateway connection from its channel to a target channel. For backpressure, it
/// reads again only after the previous bytes have been written to the target.
final class Forwarder: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    private var becameActive: ((Forwarder) -> Void)?
    private var target: (any Channel)?
    private var written: EventLoopFuture<Void>?
    /// The bytes that arrived before the connection to forward them to was open. Reading is off until then, but NIO
    /// still reads a socket that its client has shut down. So this array holds at most the contents of the socket's
    /// buffer.
    private var early: [ByteBuffer] = []
    private var hasInputEnded: Bool = false
    private var awaitingFirstByte: ((UInt8) -> Void)?
    /// The first byte that was read from the channel, or nil if none has arrived yet.
    private(set) var firstByte: UInt8?

    /// - Parameter becameActive: called when the channel becomes active. An accepted channel cannot be written to
    ///   before then.
    init(becameActive: @escaping (Forwarder) -> Void) { self.becameActive = becameActive }

    func begin(from source: any Channel, to target: any Channel) {
        self.target = target
        for bytes in exchange(&early, with: []) { written = target.write(bytes) }
        guard source.isActive else { return afterWrites { $0.close(promise: nil) } }
        source.enableTCPKeepalive()
        afterWrites { [hasInputEnded] in hasInputEnded ? $0.close(mode: .output, promise: nil) : source.read() }
    }

    func whenFirstByteIsRead(_ body: @escaping (UInt8) -> Void) {
        if let firstByte { body(firstByte) } else { awaitingFirstByte = body }
    }

    func channelActive(context: ChannelHandlerContext) { becameActive.take()?(self) }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let bytes: ByteBuffer = unwrapInboundIn(data)
        if firstByte == nil, let byte = bytes.readableBytesView.first {
            firstByte = byte
            awaitingFirstByte.take()?(byte)
        }
        guard let target else { return early.append(bytes) }
        written = target.write(bytes)
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        afterWrites { [source = context.channel] _ in source.read() }
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        guard case ChannelEvent.inputClosed = event else { return }
        hasInputEnded = true
        afterWrites { $0.close(mode: .output, promise: nil) }
    }

    func channelInactive(context: ChannelHandlerContext) {
        awaitingFirstByte = nil
        afterWrites { $0.close(promise: nil) }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }

    /// Flushes the channel that bytes are forwarded to, and runs `body` once its pending writes have completed. If that
    /// channel is not connected yet, this does nothing, and ``begin(from:to:)`` catches up later.
    private func afterWrites(_ body: @escaping @Sendable (_ target: any Channel) -> Void) {
        guard let target else { return }
        target.flush()
        (written ?? target.eventLoop.makeSucceededVoidFuture()).whenComplete { _ in body(target) }
    }
}
