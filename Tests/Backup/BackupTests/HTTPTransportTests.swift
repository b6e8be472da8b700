import MartletBackupStores
import NIOCore
import NIOPosix
import Synchronization
import TestSupport
import Testing

/// How the connections to a bucket are kept and given up, against a server that sends fixed bytes.
@Suite(.serialized, .needsOwnProcess) struct HTTPTransportTests {
    private static let success = "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n"

    /// Sends its reply as soon as the first bytes of a request have arrived.
    private final class Server: Sendable {
        enum Sequel { case goesOn, closes, stopsReading }

        let reply: String
        let sequel: Sequel
        let connections = Mutex<[any Channel]>([])
        let warnings = Mutex<[String]>([])

        init(_ reply: String, _ sequel: Sequel = .goesOn) {
            self.reply = reply
            self.sequel = sequel
        }

        var accepted: [any Channel] { connections.withLock { $0 } }

        func withStore(_ body: (S3Store) async throws -> Void) async throws {
            let listener = try await ServerBootstrap(group: .singletonMultiThreadedEventLoopGroup)
                .childChannelInitializer { channel in
                    self.connections.withLock { $0.append(channel) }
                    return channel.eventLoop.makeCompletedFuture {
                        try channel.pipeline.syncOperations.addHandler(Handler(self))
                    }
                }.bind(host: "127.0.0.1", port: 0).get()
            defer { for channel in accepted + [listener] { channel.close(promise: nil) } }
            let environment = [
                "AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": "secret",
                "AWS_ENDPOINT_URL_S3": "http://127.0.0.1:\(listener.localAddress?.port ?? 0)",
            ]
            let store = try S3Store(S3Settings("s3://b", environment: environment), timeouts: .brief) { text in
                self.warnings.withLock { $0.append(text) }
            }
            try await body(store)
        }
    }

    private final class Handler: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer

        private let server: Server

        init(_ server: Server) { self.server = server }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            guard unwrapInboundIn(data).readableBytesView.starts(with: "PUT /".utf8) else { return }
            context.channel.writeAndFlush(ByteBuffer(string: server.reply), promise: nil)
            switch server.sequel {
            case .goesOn: break
            case .closes: context.close(promise: nil)
            case .stopsReading: _ = context.channel.setOption(.autoRead, value: false)
            }
        }
    }

    @Test(arguments: [
        (success, 1), ("HTTP/1.1 100 Continue\r\n\r\n" + success, 1),
        ("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nx\r\n0\r\n\r\n", 1),
        ("HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 0\r\n\r\n", 3),
        ("HTTP/1.0 200 OK\r\nContent-Length: 0\r\n\r\n", 3),
    ])
    func aConnectionIsUsedAgainIfTheServerAllowsIt(reply: String, connections: Int) async throws {
        let server = Server(reply)
        try await server.withStore { store in
            for _ in 1...3 { try store.put([1], to: "a") }
        }
        #expect(server.accepted.count == connections)
        #expect(server.warnings.withLock { $0 } == [])
    }

    @Test func anAnswerMayEndWithItsConnection() async throws {
        let server = Server("HTTP/1.1 200 OK\r\n\r\nbody", .closes)
        try await server.withStore { store in
            for _ in 1...3 { try store.put([], to: "a") }
        }
        #expect(server.accepted.count == 3)
        #expect(server.warnings.withLock { $0 } == [])
    }

    @Test func anAnswerToNoRequestIsNotTakenForThatOfTheNext() async throws {
        let server = Server(Self.success)
        try await server.withStore { store in
            try store.put([1], to: "a")
            let first = try #require(server.accepted.first)
            try await first.writeAndFlush(ByteBuffer(string: "HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\n\r\n"))
            #expect(await becomesTrue { !first.isActive })
            try store.put([1], to: "a")
        }
        #expect(server.accepted.count == 2)
        #expect(server.warnings.withLock { $0 } == [])
    }

    /// The body is larger than the sockets' buffers, so the upload is still under way when the answer arrives.
    @Test(arguments: [
        ("HTTP/1.1 400 Bad Request\r\nContent-Length: 0\r\n\r\n", "the store answers 400"),
        (success, "a success was reported before the upload had ended"),
    ])
    func anAnswerBeforeTheEndOfAnUploadIsNoSuccess(reply: String, message: String) async throws {
        try await Server(reply, .stopsReading).withStore { store in
            let error = #expect(throws: (any Error).self) {
                try store.put([UInt8](repeating: 0, count: 7 << 20), to: "a")
            }
            #expect(error.map { "\($0)" }?.contains(message) == true, "\(String(describing: error))")
        }
    }

    @Test(arguments: ["", "SSH-2.0-OpenSSH\r\n", "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nab"])
    func anIncompleteAnswerIsNoSuccess(reply: String) async throws {
        try await Server(reply, .closes).withStore { store in
            let error = #expect(throws: (any Error).self) { try store.put([], to: "a") }
            #expect(error.map { "\($0)" }?.contains("no answer from 127.0.0.1") == true)
        }
    }

    @Test(arguments: [
        ("SSH-2.0-OpenSSH\r\n", "the answer is not HTTP"),
        ("HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nab", "the connection was cut"),
    ])
    func aBrokenAnswerIsExplained(reply: String, message: String) async throws {
        try await Server(reply, .closes).withStore { store in
            let error = #expect(throws: (any Error).self) { try store.put([], to: "a") }
            #expect(error.map { "\($0)" }?.contains(message) == true, "\(String(describing: error))")
        }
    }
}
