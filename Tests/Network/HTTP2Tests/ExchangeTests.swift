import HTTP2TestSupport
import MartletHTTP2
import NIOCore
import NIOEmbedded
import Synchronization
import TestSupport
import Testing

private typealias Method = TestService.Method

/// Calls whose clients send many messages.
@Suite(.needsOwnProcess) struct ExchangeTests {
    private func open(_ stream: UInt32, _ method: Method, _ more: [(String, String)] = []) -> [UInt8] {
        Frame.headers(stream, Call.fields(method.path, more))
    }

    private func connection() throws -> RawConnection {
        let connection = try RawConnection()
        _ = try connection.send(Frame.hello + Frame.windowUpdate(0, 1 << 24) + Frame.settings([(4, 1 << 24)]))
        return connection
    }

    @Test func answersWhileTheClientSends() throws {
        let connection = try connection()
        #expect(try connection.send(open(1, .chat)).isEmpty)
        #expect(connection.service.events == ["1 opened"])
        let first = try connection.send(Frame.data(1, Call.message([1, 2])))
        #expect(CallResult(first).body == Call.message([1, 2]))
        #expect(CallResult(first).http == "200" && CallResult(first).grpc == nil)
        // Two messages in a frame, and one in pieces of a byte.
        var rest = try connection.send(Frame.data(1, Call.message([3]) + Call.message([])))
        for byte in Call.message(pattern(20)) { rest += try connection.send(Frame.data(1, [byte])) }
        #expect(CallResult(rest).body == Call.message([3]) + Call.message([]) + Call.message(pattern(20)))
        let last = try connection.send(Frame.data(1, [], end: true))
        #expect(CallResult(last).grpc == "0")
        #expect(last.last { $0.stream == 1 }?.endsStream == true)
        #expect(CallResult(last).reset == nil)
        #expect(connection.service.events == ["1 opened", "1 2", "1 1", "1 0", "1 20", "1 half closed"])
        #expect(connection.service.cancelled.isEmpty)
    }

    /// The service ends a call while its client still sends: the client gets the status and is told to stop.
    @Test func serviceEndsFirst() throws {
        let connection = try connection()
        let frames = try connection.send(open(1, .leave) + Frame.data(1, Call.message([1])))
        #expect(CallResult(frames).grpc == "0")
        #expect(CallResult(frames).reset == 0)
        #expect(try connection.send(Frame.data(1, Call.message([1]))).isEmpty)
        #expect(connection.service.cancelled.isEmpty)
        #expect(connection.isOpen)
    }

    @Test func badMessagesEndOnlyTheirCall() throws {
        var configuration = HTTP2ServerConfiguration()
        configuration.maxMessageBytes = 100
        let connection = try RawConnection(configuration)
        _ = try connection.send(Frame.hello + open(1, .chat) + open(3, .chat) + open(5, .chat) + open(7, .chat))
        let large = try connection.send(Frame.data(1, Call.message([], length: 101)))
        #expect(CallResult(large, stream: 1).grpc == "8")
        let compressed = try connection.send(Frame.data(3, Call.message([1], compressed: 1)))
        #expect(CallResult(compressed, stream: 3).grpc == "13")
        let cut = try connection.send(Frame.data(5, [0, 0, 0], end: true))
        #expect(CallResult(cut, stream: 5).grpc == "2")
        #expect(connection.service.cancelled == [1, 3, 5])
        #expect(CallResult(try connection.send(Frame.data(7, Call.message([9]))), stream: 7).body == Call.message([9]))
    }

    /// A service that takes no messages closes its client's window, and that of nobody else.
    @Test func pauseClosesTheWindow() throws {
        var configuration = HTTP2ServerConfiguration()
        configuration.streamWindow = 100_000
        let connection = try RawConnection(configuration)
        _ = try connection.send(Frame.hello + Frame.windowUpdate(0, 1 << 24) + Frame.settings([(4, 1 << 24)]))
        _ = try connection.send(Frame.settingsAck + open(1, .deaf) + open(3, .chat))
        let message = pattern(9_995)
        var frames: [ReceivedFrame] = []
        for _ in 0..<10 { frames += try connection.send(Frame.data(1, Call.message(message))) }
        #expect(!frames.contains { $0.type == 8 && $0.stream == 1 })
        #expect(connection.service.events == ["1 opened", "3 opened"])
        // The connection's window opens all the same: another call goes on.
        var others: [ReceivedFrame] = []
        for _ in 0..<20 { others += try connection.send(Frame.data(3, Call.message(message))) }
        #expect(CallResult(others, stream: 3).body.count == 200_000)
        #expect(others.contains { $0.type == 8 && $0.stream == 3 })

        let stream = try #require(connection.service.exchanges.first { $0.value == .deaf }?.key)
        connection.service.connection?.resumeReading(stream)
        connection.loop.run()
        let answer = try connection.received()
        #expect(CallResult(answer).body.count == 100_000)
        #expect(answer.contains { $0.type == 8 && $0.stream == 1 })
        #expect(CallResult(try connection.send(Frame.data(1, [], end: true))).grpc == "0")
    }

    @Test func resetsAndDeadlinesReachTheService() throws {
        let connection = try connection()
        _ = try connection.send(open(1, .chat) + open(3, .chat, [("grpc-timeout", "50m")]))
        _ = try connection.send(Frame.reset(1))
        #expect(connection.service.cancelled == [1])
        #expect(CallResult(try connection.advance(.milliseconds(50)), stream: 3).grpc == "4")
        #expect(connection.service.cancelled == [1, 3])
        // One that is opened and reset in the same read is none of the service's business.
        _ = try connection.send(open(5, .chat) + Frame.data(5, Call.message([1])) + Frame.reset(5))
        #expect(connection.service.events == ["1 opened", "3 opened"])
        #expect(connection.service.cancelled == [1, 3])
        _ = try connection.send(open(7, .chat))
        try connection.channel.close().wait()
        connection.loop.run()
        #expect(connection.service.cancelled == [1, 3, 7])
    }

    /// Client and server of ours, over a socket.
    @Test func clientStreams() async throws {
        try await withServer { server in
            let client = try await server.client()
            let (events, sink) = AsyncStream<GRPCClientStream.Event>.makeStream()
            let stream = client.open(path: Method.chat.path) { sink.yield($0) }
            var answers = events.makeAsyncIterator()
            for size in [0, 1, 70_000, 1_000_000] {
                stream.send(pattern(size))
                guard case .message(let message) = await answers.next() else { throw HTTP2Error.connectionClosed }
                #expect(message == pattern(size))
            }
            stream.halfClose()
            guard case .ended(let status) = await answers.next() else { throw HTTP2Error.connectionClosed }
            #expect(status.code == GRPCStatus.ok)

            let other = client.open(path: Method.chat.path) { sink.yield($0) }
            other.cancel()
            guard case .ended(let cancelled) = await answers.next() else { throw HTTP2Error.connectionClosed }
            #expect(cancelled.code == GRPCStatus.cancelled)
            try await client.close().get()
            _ = client.open(path: Method.chat.path) { sink.yield($0) }
            guard case .ended(let closed) = await answers.next() else { throw HTTP2Error.connectionClosed }
            #expect(closed.code == GRPCStatus.unavailable)
        }
    }
}
