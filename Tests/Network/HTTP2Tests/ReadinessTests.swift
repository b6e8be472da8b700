import HTTP2TestSupport
import NIOCore
import Testing

/// gRPC's clients take a connection for working once the server's SETTINGS have come.
@Suite struct ReadinessTests {
    private let settings: UInt8 = 4
    private let connection: RawConnection

    init() throws {
        connection = try RawConnection()
        connection.service.isReady = false
        #expect(try connection.send(Frame.hello + Frame.ping([UInt8](repeating: 0, count: 8), ack: false)).isEmpty)
        #expect(try connection.advance(.seconds(30)).isEmpty)
    }

    @Test func theServerSpeaksWhenItIsReady() throws {
        connection.service.isReady = true
        #expect(try connection.advance(.seconds(1)).first?.type == settings)
        #expect(CallResult(try connection.send(Call.unary(1, TestService.Method.echo.path, [5]))).grpc == "0")
    }

    @Test func aClientThatDoesNotWaitIsAnswered() throws {
        let frames = try connection.send(Call.unary(1, TestService.Method.echo.path, [5]))
        #expect(frames.first?.type == settings && CallResult(frames).grpc == "0")
    }

    @Test func aFloodEndsASilentConnection() throws {
        for _ in 0..<2_000 where connection.isOpen {
            _ = try connection.send(Frame.raw(type: 4, flags: 0, stream: 0, []))
        }
        #expect(!connection.isOpen)
    }
}
