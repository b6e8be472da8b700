import MartletBackupStores
import NIOCore
import NIOHTTP1
import NIOPosix
import Synchronization

/// Serves the objects of a `MemoryStore` to readers of S3, on loopback, with the faults that a script chooses.
final class ScriptedBucket {
    enum Fault {
        case dropsConnection
        case refuses(HTTPResponseStatus, code: String)
    }

    /// Gets the path of an object, or an empty one for a listing.
    typealias Script = @Sendable (_ path: String) -> Fault?

    let store: S3Store
    private let listener: any Channel

    init(_ objects: MemoryStore, script: @escaping Script) async throws {
        let bootstrap: ServerBootstrap = ServerBootstrap(group: .singletonMultiThreadedEventLoopGroup)
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.configureHTTPServerPipeline()
                    try channel.pipeline.syncOperations.addHandler(Handler(objects: objects, script: script))
                }
            }
        let channel: any Channel = try await bootstrap.bind(host: "127.0.0.1", port: 0).get()
        let environment: [String: String] = [
            "AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": "secret",
            "AWS_ENDPOINT_URL_S3": "http://127.0.0.1:\(channel.localAddress?.port ?? 0)",
        ]
        (store, listener) = (try S3Store(S3Settings("s3://b", environment: environment)), channel)
    }

    deinit { listener.close(promise: nil) }

    private final class Handler: ChannelInboundHandler {
        typealias InboundIn = HTTPServerRequestPart
        typealias OutboundOut = HTTPServerResponsePart

        private let objects: MemoryStore
        private let script: Script

        init(objects: MemoryStore, script: @escaping Script) { (self.objects, self.script) = (objects, script) }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            guard case .head(let request) = unwrapInboundIn(data) else { return }
            let path: String = String(request.uri.prefix { $0 != "?" }.dropFirst("/b/".count))
            var (status, body): (HTTPResponseStatus, [UInt8]) = (.ok, [])
            switch script(path) {
            case .dropsConnection?: return context.close(promise: nil)
            case .refuses(let refusal, let code)?:
                (status, body) = (refusal, Array("<Error><Code>\(code)</Code></Error>".utf8))
            case nil where path.isEmpty:
                let rows: [String] = objects.sizes().map { "<Contents><Key>\($0)</Key><Size>\($1)</Size></Contents>" }
                body = Array("<ListBucketResult>\(rows.joined())</ListBucketResult>".utf8)
            case nil: body = objects.contents.withLock { $0.objects[path] } ?? []
            }
            let head: HTTPResponseHead = HTTPResponseHead(
                version: .http1_1, status: status, headers: ["Content-Length": "\(body.count)"])
            context.write(wrapOutboundOut(.head(head)), promise: nil)
            context.write(wrapOutboundOut(.body(.byteBuffer(ByteBuffer(bytes: body)))), promise: nil)
            context.writeAndFlush(wrapOutboundOut(.end(nil)), promise: nil)
        }
    }
}
