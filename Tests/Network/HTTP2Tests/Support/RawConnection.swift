import HTTP2TestSupport
import MartletHTTP2
import NIOCore
import NIOEmbedded

/// A server connection without a socket: the test writes the client's bytes and reads the server's frames. Time stands
/// still unless the test moves it.
final class RawConnection {
    let service: TestService
    let loop: EmbeddedEventLoop
    let channel: EmbeddedChannel
    private let server: GRPCServer
    private let decoder = FrameDecoder()

    convenience init(
        _ configuration: HTTP2ServerConfiguration = HTTP2ServerConfiguration(),
        takesHTTP: Bool = false, http1: (@Sendable (any Channel) throws -> Void)? = nil
    ) throws {
        let loop = EmbeddedEventLoop()
        let service = TestService()
        service.takesHTTP = takesHTTP
        let box = NIOLoopBound(service, eventLoop: loop)
        try self.init(
            GRPCServer(group: loop, configuration: configuration, http1: http1) { _ in box.value }, service, loop)
    }

    /// Another client of the same server, on the same event loop.
    convenience init(beside other: RawConnection) throws { try self.init(other.server, other.service, other.loop) }

    private init(_ server: GRPCServer, _ service: TestService, _ loop: EmbeddedEventLoop) throws {
        self.server = server
        self.service = service
        self.loop = loop
        channel = EmbeddedChannel(loop: loop)
        try server.install(on: channel, takesHTTP: true)
        try channel.connect(to: SocketAddress(ipAddress: "127.0.0.1", port: 1)).wait()
    }

    deinit { _ = try? channel.finish(acceptAlreadyClosed: true) }

    var isOpen: Bool { channel.isActive }

    /// One read with these bytes, and what the server answers.
    func send(_ bytes: [UInt8]) throws -> [ReceivedFrame] {
        channel.pipeline.fireChannelRead(ByteBuffer(bytes: bytes))
        channel.pipeline.fireChannelReadComplete()
        loop.run()
        return try received()
    }

    /// What the server sent of its own accord.
    func received() throws -> [ReceivedFrame] {
        var frames: [ReceivedFrame] = []
        while let buffer = try channel.readOutbound(as: ByteBuffer.self) {
            frames += decoder.decode(Array(buffer.readableBytesView))
        }
        return frames
    }

    func advance(_ time: TimeAmount) throws -> [ReceivedFrame] {
        loop.advanceTime(by: time)
        return try received()
    }
}
