internal import MartletEtcdProto
internal import NIOCore
internal import NIOPosix

/// Connects many clients at the same time on one event loop, and measures how long each waits for a response.
///
/// The clients do as little work as possible, so that the server dominates the measurement: each sends its whole
/// request as soon as its connection is open, and reads until its call has ended.
struct Crowd: Sendable {
    var address: SocketAddress
    var secure: (@Sendable (any Channel) throws -> Void)?
    var limit: TimeAmount
    var loop: any EventLoop

    /// Connects `count` clients, and disconnects them once all have a response.
    /// - Returns: for each client, the time from the first connection attempt to its response.
    func connect(_ count: Int) async throws -> [TimeAmount] {
        let request = FirstCall.request
        let (waits, channels) = try await loop.flatSubmit {
            let start = NIODeadline.now()
            let answers = (0..<count).map { _ in
                let answered = loop.makePromise(of: TimeAmount.self)
                let connected = ClientBootstrap(group: loop).connectTimeout(limit)
                    .channelInitializer { channel in
                        channel.eventLoop.makeCompletedFuture {
                            try secure?(channel)
                            try channel.pipeline.syncOperations.addHandler(FirstCall(request, start, answered))
                        }
                    }
                    .connect(to: address)
                connected.whenFailure { answered.fail($0) }
                return answered.futureResult.and(connected)
            }
            let result = loop.makePromise(of: [(TimeAmount, any Channel)].self)
            EventLoopFuture.whenAllSucceed(answers, on: loop).cascade(to: result)
            let overdue = loop.scheduleTask(in: limit) { result.fail(Overdue()) }
            result.futureResult.whenComplete { _ in overdue.cancel() }
            return result.futureResult
        }.map { answers in (answers.map(\.0), answers.map(\.1)) }.get()
        for channel in channels { channel.close(promise: nil) }
        for channel in channels { try await channel.closeFuture.get() }
        return waits
    }
}

/// Some clients did not receive a response in time.
private struct Overdue: Error, CustomStringConvertible {
    var description: String { "not all clients were answered within the limit" }
}

/// A minimal HTTP/2 client that reads one key on a connection of its own, and reports when the response has arrived.
private final class FirstCall: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    struct Unanswered: Error, CustomStringConvertible {
        var description: String { "the server has closed a connection or refused a call" }
    }

    /// All bytes that the client sends, from the HTTP/2 preface to the end of the request on stream 1.
    static let request: ByteBuffer = {
        var message: [UInt8] = []
        Wire.appendBytesField(1, Array("greeting".utf8), to: &message)
        var block: [UInt8] = []
        for (name, value) in [
            (":method", "POST"), (":scheme", "http"), (":path", "/etcdserverpb.KV/Range"), (":authority", "bench"),
            ("content-type", "application/grpc"), ("te", "trailers"),
        ] {
            // Each header is encoded as a literal field without indexing (RFC 7541 section 6.2.2).
            block += [0, UInt8(name.utf8.count)] + name.utf8 + [UInt8(value.utf8.count)] + value.utf8
        }
        var bytes = ByteBuffer(string: "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
        append(type: settings, flags: 0, stream: 0, [], to: &bytes)
        append(type: headers, flags: endHeaders, stream: 1, block, to: &bytes)
        append(type: data, flags: endStream, stream: 1, [0, 0, 0, 0, UInt8(message.count)] + message, to: &bytes)
        return bytes
    }()

    // These frame types and flags are defined in RFC 9113 section 6.
    private static let data = UInt8(0)
    private static let headers = UInt8(1)
    private static let settings = UInt8(4)
    private static let endStream = UInt8(1)
    private static let endHeaders = UInt8(4)
    private static let frameHeaderBytes = 9

    private static func append(
        type: UInt8, flags: UInt8, stream: UInt32, _ payload: [UInt8], to bytes: inout ByteBuffer
    ) {
        bytes.writeInteger(UInt32(payload.count) << 8 | UInt32(type))
        bytes.writeInteger(flags)
        bytes.writeInteger(stream)
        bytes.writeBytes(payload)
    }

    private let request: ByteBuffer
    private let start: NIODeadline
    private let answered: EventLoopPromise<TimeAmount>
    private var received = ByteBuffer()
    /// Whether a DATA frame has arrived. An error response has none.
    private var hasMessage = false

    init(_ request: ByteBuffer, _ start: NIODeadline, _ answered: EventLoopPromise<TimeAmount>) {
        self.request = request
        self.start = start
        self.answered = answered
    }

    func channelActive(context: ChannelHandlerContext) {
        context.writeAndFlush(wrapOutboundOut(request), promise: nil)
        context.fireChannelActive()
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        var part = unwrapInboundIn(data)
        received.writeBuffer(&part)
        while let head = received.getInteger(at: received.readerIndex, as: UInt32.self),
            received.readableBytes >= Self.frameHeaderBytes + Int(head >> 8),
            let frame = received.readSlice(length: Self.frameHeaderBytes + Int(head >> 8))
        {
            let type = UInt8(truncatingIfNeeded: head)
            if type == Self.data { hasMessage = true }
            guard type == Self.headers, let flags: UInt8 = frame.getInteger(at: frame.readerIndex + 4),
                flags & Self.endStream != 0
            else { continue }
            if hasMessage { answered.succeed(.now() - start) } else { answered.fail(Unanswered()) }
        }
    }

    func channelInactive(context: ChannelHandlerContext) {
        answered.fail(Unanswered())
        context.fireChannelInactive()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        answered.fail(error)
        context.close(promise: nil)
    }
}
