internal import MartletConnections
internal import NIOCore
internal import NIOPosix

/// Lets pods without data recognize each other. Each such pod answers on a TCP port with its host name until it starts
/// its member.
///
/// A cluster that does not answer may be down rather than absent, so the lack of an answer is no reason to bootstrap a
/// new one.
package enum BlankPods {
    private static let port: Int = 2383
    private static let timeout: TimeAmount = .seconds(2)

    package static func announcing<Result>(_ host: String, _ body: () async throws -> Result) async throws -> Result {
        let bootstrap: ServerBootstrap = ServerBootstrap(group: .singletonMultiThreadedEventLoopGroup)
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
            .childChannelInitializer { channel in
                channel.writeAndFlush(ByteBuffer(string: host)).whenComplete { _ in channel.close(promise: nil) }
                return channel.eventLoop.makeSucceededVoidFuture()
            }
        let listener: any Channel
        do { listener = try await bootstrap.bind(to: SocketAddress(ipAddress: "::", port: port)).get() } catch {
            listener = try await bootstrap.bind(host: "0.0.0.0", port: port).get()
        }
        // The listener is not closed if `body` throws, because the process then exits.
        let result: Result = try await body()
        try await listener.close()
        return result
    }

    package static func isBlank(_ host: String) async -> Bool {
        let loop: any EventLoop = MultiThreadedEventLoopGroup.singleton.next()
        // The channel is wrapped on its event loop, so that the reader is installed before the first bytes arrive.
        let connection: NIOAsyncChannel<ByteBuffer, Never>? = try? await loop.flatSubmit {
            ClientBootstrap(group: loop).connectTimeout(timeout).dial(host, port: port, on: loop).flatMapThrowing {
                channel in
                loop.scheduleTask(in: timeout) { channel.close(promise: nil) }
                return try NIOAsyncChannel<ByteBuffer, Never>(wrappingChannelSynchronously: channel)
            }
        }.get()
        // The answer must be the expected host name, because the IP address may have passed to another pod.
        let answer: [UInt8]? = try? await connection?.executeThenClose { inbound, _ in
            var bytes: [UInt8] = []
            for try await part in inbound where bytes.count <= host.utf8.count { bytes += part.readableBytesView }
            return bytes
        }
        return answer == Array(host.utf8)
    }
}
