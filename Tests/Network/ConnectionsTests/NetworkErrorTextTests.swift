import MartletConnections
import NIOCore
import NIOPosix
import TestSupport
import Testing

/// Errors of the network are told in Go's words, not as nested Swift values.
@Suite(.needsOwnProcess) struct NetworkErrorTextTests {
    @Test func refusedConnections() async throws {
        let group = MultiThreadedEventLoopGroup.singleton
        // A port that has just been free.
        let listener = try await ServerBootstrap(group: group).bind(host: "127.0.0.1", port: 0).get()
        let port = try #require(listener.localAddress?.port)
        try await listener.close()
        let error = await #expect(throws: (any Error).self) {
            _ = try await ClientBootstrap(group: group).connect(host: "127.0.0.1", port: port).get()
        }
        let text = error.map { NetworkErrorText.text($0) }
        #expect(text == "dial tcp 127.0.0.1:\(port): connect: connection refused")
    }

    @Test(arguments: [
        (IOError(errnoCode: 104, reason: "read") as any Error, "connection reset by peer"),
        (ChannelError.connectTimeout(.seconds(1)), "i/o timeout"), (ChannelError.eof, "EOF"),
        (ChannelError.ioOnClosedChannel, "use of closed network connection"),
    ])
    func others(_ error: any Error, _ text: String) {
        #expect(NetworkErrorText.text(error) == text)
    }
}
