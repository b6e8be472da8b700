internal import Base
internal import Logging
internal import MartletAdmission
internal import NIOCore

/// Connects a channel that speaks HTTP/2 to its ``ServerConnection``.
///
/// While the socket's send buffer is full, reading continues for a limited number of bytes. Reading continues so that a
/// slow download does not delay lease renewals on the same connection. The limit keeps a client that never reads from
/// making the server buffer endless responses.
///
/// If the connection's party has to wait for its turn (``SocketTurns``), the handler keeps what the socket has just
/// delivered, and reads no more until that has been handled.
final class ServerConnectionHandler: ChannelDuplexHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private let loop: ServerLoop
    private let takesHTTP: Bool
    private let isSecure: Bool
    private var connection: ServerConnection?
    private var hasHeldRead = false
    /// The number of bytes that were read since the channel became unwritable.
    private var bytesWhileBlocked = 0
    /// The input that waits for the connection's turn.
    private var waitingInput: [ByteBuffer] = []
    /// When the read that is being handled began, or nil if there is none or it is not timed.
    private var readStart: NIODeadline?

    private static let readLimitWhileBlocked = 64 << 10

    /// - Parameter takesHTTP: whether requests other than gRPC are served, if the service has
    ///   ``GRPCService/takesHTTP``.
    init(loop: ServerLoop, takesHTTP: Bool, isSecure: Bool) {
        self.isSecure = isSecure
        self.loop = loop
        self.takesHTTP = takesHTTP
    }

    func handlerAdded(context: ChannelHandlerContext) {
        do {
            connection = try loop.register { id in
                try ServerConnection(id: id, loop: loop, takesHTTP: takesHTTP, isSecure: isSecure, context: context)
            }
        } catch {
            connection = nil
        }
        guard let connection else {
            context.close(promise: nil)
            return
        }
        connection.open()
    }

    func handlerRemoved(context: ChannelHandlerContext) { end() }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let buffer = unwrapInboundIn(data)
        if !context.channel.isWritable { bytesWhileBlocked += buffer.readableBytes }
        guard let connection else { return }
        if loop.turns.isInUse, readStart == nil {
            let now: NIODeadline = context.eventLoop.now
            if !waitingInput.isEmpty || loop.turns.mustWait(connection.party, at: now) && connection.mayDeferInput {
                return keep(buffer, for: connection)
            }
            readStart = now
        }
        connection.receive(buffer)
    }

    private func keep(_ buffer: ByteBuffer, for connection: ServerConnection) {
        if waitingInput.isEmpty { loop.turns.enqueue(self, of: connection.party) }
        waitingInput.append(buffer)
        connection.account.count(uncredited: buffer.storageCapacity)
    }

    func channelReadComplete(context: ChannelHandlerContext) { if waitingInput.isEmpty { endRead() } }

    private func endRead() {
        guard let connection else { return }
        connection.endOfRead()
        if let start = readStart.take() { loop.turns.charge(connection.party, since: start) }
    }

    /// Handles the input that has waited, and goes on reading.
    func takeTurn() {
        guard let connection, let context = connection.context else { return }
        let input: [ByteBuffer] = exchange(&waitingInput, with: [])
        readStart = context.eventLoop.now
        connection.account.count(uncredited: -input.reduce(0) { $0 + $1.storageCapacity })
        for buffer in input { connection.receive(buffer) }
        endRead()
        if exchange(&hasHeldRead, with: false) { read(context: context) }
    }

    func read(context: ChannelHandlerContext) {
        let mayRead: Bool = bytesWhileBlocked < Self.readLimitWhileBlocked && waitingInput.isEmpty
        if mayRead { context.read() } else { hasHeldRead = true }
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        if context.channel.isWritable {
            bytesWhileBlocked = 0
            connection?.write()
            if exchange(&hasHeldRead, with: false) { read(context: context) }
        }
        context.fireChannelWritabilityChanged()
    }

    func channelInactive(context: ChannelHandlerContext) {
        end()
        context.fireChannelInactive()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }

    private func end() {
        connection?.closed()
        connection = nil
        waitingInput = []
    }
}
