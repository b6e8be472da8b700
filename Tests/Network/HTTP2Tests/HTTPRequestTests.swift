import HTTP2TestSupport
import MartletConnections
import MartletHTTP2
import Testing

/// Requests over HTTP/2 that are not gRPC.
@Suite struct HTTPRequestTests {
    private static let fields = [
        (":method", "PUT"), (":scheme", "http"), (":authority", "host:1"), (":path", "/a?b=c"),
        ("content-type", "application/json"), ("x-a", "1"), ("grpc-timeout", "nonsense"),
    ]

    @Test func passOnWhatIsSent() throws {
        let connection = try RawConnection(takesHTTP: true)
        let first = try connection.send(Frame.hello + Frame.headers(1, Self.fields))
        let head = try #require(first.first { $0.stream == 1 })
        #expect(head.fields[":status"] == "201" && head.fields["x-request"] == "PUT /a?b=c")
        #expect(head.fields["host"] == "host:1" && head.fields["x-a"] == "1")
        // The body has no prefixes, whatever pieces it comes in.
        #expect(try connection.send(Frame.data(1, [1, 2])).last?.payload == [1, 2])
        #expect(try connection.send(Frame.data(1, pattern(100))).last?.payload == pattern(100))
        let last = try connection.send(Frame.data(1, [], end: true))
        // No trailers.
        #expect(last.count(where: { $0.stream == 1 }) == 1 && last.last?.type == 0 && last.last?.endsStream == true)
        #expect(connection.service.events == ["1 opened", "1 2", "1 100", "1 half closed"])
        #expect(connection.service.cancelled.isEmpty)
    }

    @Test func areRefusedWhereNobodyTakesThem() throws {
        let connection = try RawConnection()
        #expect(CallResult(try connection.send(Frame.hello + Frame.headers(1, Self.fields))).http == "415")
        // gRPC's own paths are gRPC's, whatever the service takes, whether or not they have been called before.
        let other = try RawConnection(takesHTTP: true)
        let fields = Call.fields(TestService.Method.echo.path, [("content-type", "application/json")])
        #expect(CallResult(try other.send(Frame.hello + Frame.headers(1, fields)), stream: 1).http == "415")
        _ = try other.send(Call.unary(3, TestService.Method.echo.path, [1]))
        #expect(CallResult(try other.send(Frame.headers(5, fields)), stream: 5).http == "415")
    }

    /// A client that does not take the answer: it is told by a reset, since it would not look for gRPC's status.
    @Test func unreadAnswersAreLimited() throws {
        var configuration = HTTP2ServerConfiguration()
        configuration.memory = MemoryBudget(limit: 200_000)
        let connection = try RawConnection(configuration, takesHTTP: true)
        _ = try connection.send(Frame.hello + Frame.headers(1, Self.fields) + Frame.headers(3, Self.fields))
        var frames: [ReceivedFrame] = []
        // The client's window takes 65,535 bytes.
        for _ in 0..<20 { frames += try connection.send(Frame.data(1, pattern(10_000))) }
        #expect(CallResult(frames, stream: 1).reset == 11)
        #expect(connection.service.cancelled == [1])
        // What it held is free again.
        _ = try connection.send(Frame.windowUpdate(0, 1 << 20) + Frame.windowUpdate(3, 1 << 20))
        var others: [ReceivedFrame] = []
        for _ in 0..<20 { others += try connection.send(Frame.data(3, pattern(10_000))) }
        #expect(others.filter { $0.type == 0 }.reduce(0) { $0 + $1.payload.count } == 200_000)
    }
}
