internal import NIOCore
internal import NIOPosix
internal import Synchronization
internal import TestSupport

/// A connection that sends text unchanged and records the received data.
package final class HTTPSocket: Sendable {
    package struct TimedOut: Error, CustomStringConvertible {
        package var received: String
        package var description: String { "not in time; received: \(received.debugDescription)" }
    }

    private let channel: any Channel
    private let box: Box

    private final class Box: Sendable {
        let bytes = Mutex(ByteBuffer())
    }

    private final class Collector: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer
        private let box: Box
        init(_ box: Box) { self.box = box }
        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            let part = unwrapInboundIn(data)
            box.bytes.withLock { _ = $0.writeImmutableBuffer(part) }
        }
        func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }
    }

    /// - Parameter reads: false for a client that never reads.
    package init(port: Int, reads: Bool = true) async throws {
        let box = Box()
        self.box = box
        channel = try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .channelOption(.autoRead, value: reads)
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandler(Collector(box))
                }
            }
            .connect(host: "127.0.0.1", port: port).get()
    }

    package var text: String { box.bytes.withLock { String(buffer: $0) } }

    package func send(_ text: String) async throws { try await channel.writeAndFlush(ByteBuffer(string: text)) }

    package func send(_ bytes: [UInt8]) async throws { try await channel.writeAndFlush(ByteBuffer(bytes: bytes)) }

    /// Sends a request with a body and the required headers.
    package func post(_ path: String, _ body: String, _ headers: String = "") async throws {
        try await send(
            "POST \(path) HTTP/1.1\r\nHost: a\r\nContent-Length: \(body.utf8.count)\r\n\(headers)\r\n\(body)")
    }

    /// Waits until the received data satisfies `condition`, and returns it.
    /// - Parameter limit: nil for `patience`.
    @discardableResult
    package func wait(_ limit: Duration? = nil, until condition: (String) -> Bool) async throws -> String {
        var seen = ""
        let holds = await becomesTrue(within: limit ?? patience) {
            seen = text
            return condition(seen)
        }
        if holds { return seen }
        try Task.checkCancellation()
        throw TimedOut(received: String(seen.prefix(2000)))
    }

    /// The received data when the server closes the connection.
    package func waitForEnd(_ limit: Duration? = nil) async throws -> String {
        try await wait(limit) { _ in !channel.isActive }
        // The last bytes may have arrived after `wait` has read the text.
        return text
    }

    package func close() async { try? await channel.close() }
}
