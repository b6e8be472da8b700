import MartletBackupStores
import MartletOperations
import MartletStreams
import NIOCore
import NIOPosix
import NIOSSL
import Synchronization
import TestSupport
import Testing

/// A store gets signed requests only if its certificate has the host of the endpoint.
@Suite(.needsOwnProcess) struct StoreNameTests {
    @Test(arguments: [("DNS:localhost", true), ("DNS:other.test", false)])
    func theSocketsAddressStandsInForNoName(name: String, isTrusted: Bool) async throws {
        try await withDirectory { directory in
            guard let authority = try await TestAuthority.make(in: directory, for: "TLS with S3") else { return }
            let pair = try await authority.issue("store", commonName: "localhost", names: [name, "IP:127.0.0.1"])
            try await MockCloud.with(pair: pair) { cloud throws in
                let variables = [
                    "AWS_CA_BUNDLE": authority.certificate,
                    "AWS_ENDPOINT_URL_S3": cloud.url.replacing("127.0.0.1", with: "localhost"),
                ]
                let store = try cloud.store(.webIdentity, variables, timeouts: .brief)
                if isTrusted {
                    try store.put(patterned(1 << 20), to: "history-1/a")
                    #expect(try store.open("history-1/a").all() == patterned(1 << 20))
                } else {
                    let error = #expect(throws: OperationError.self) { try store.list() }
                    #expect(error?.description.contains("valid for other.test, 127.0.0.1, not localhost") == true)
                    #expect(cloud.state.bucketRequests.isEmpty)
                }
            }
        }
    }

    /// The certificate that must be refused has the proxy's address, and the others lack it.
    @Test(arguments: [("store.test", true), ("store.test.", true), ("other.test", false)])
    func theProxysAddressStandsInForNoName(host: String, isTrusted: Bool) async throws {
        try await withDirectory { directory in
            guard let authority = try await TestAuthority.make(in: directory, for: "TLS with S3") else { return }
            let names = ["DNS:store.test"] + (isTrusted ? [] : ["IP:127.0.0.1"])
            let pair = try await authority.issue("store", commonName: "store", names: names)
            let context = try Self.context(pair.certificate, pair.key)
            let heard = Heard()
            let proxy = try await ServerBootstrap(group: .singletonMultiThreadedEventLoopGroup)
                .childChannelInitializer { channel in
                    channel.eventLoop.makeCompletedFuture {
                        try channel.pipeline.syncOperations.addHandler(ProxyAndStore(context, heard))
                    }
                }.bind(host: "127.0.0.1", port: 0).get()
            defer { proxy.close(promise: nil) }
            try await MockCloud.with { cloud in
                let variables = [
                    "HTTPS_PROXY": "http://127.0.0.1:\(proxy.localAddress?.port ?? 0)", "NO_PROXY": "", "no_proxy": "",
                    "AWS_ENDPOINT_URL": "https://\(host)", "AWS_CA_BUNDLE": authority.certificate,
                    "AWS_ACCESS_KEY_ID": "a", "AWS_SECRET_ACCESS_KEY": "b",
                ]
                _ = try await Subprocess.run(
                    tool("martletctl"), ["backup", "list", "s3://b"],
                    environment: cloud.environment(nil).merging(variables) { $1 })
            }
            let text = heard.text.withLock { $0.lowercased() }
            #expect(text.hasPrefix("connect \(host):443 "))
            #expect(
                text.contains("signature=") == isTrusted && text.contains("host: \(host)\r\nx-amz") == isTrusted,
                "\(text)")
        }
    }

    /// Somebody on the path begins an answer before the handshake, which the store's own answer would complete. These
    /// bytes end the connection, or are dropped if they come before it has handlers.
    @Test func bytesBeforeTheHandshakeAreNoAnswer() async throws {
        try await withDirectory { directory in
            guard let authority = try await TestAuthority.make(in: directory, for: "TLS with S3") else { return }
            let pair = try await authority.issue("store", commonName: "store", names: ["IP:127.0.0.1"])
            let (context, heard) = (try Self.context(pair.certificate, pair.key), Heard())
            let store = try await ServerBootstrap(group: .singletonMultiThreadedEventLoopGroup)
                .childChannelInitializer { channel in
                    channel.eventLoop.makeCompletedFuture {
                        heard.text.withLock { $0 += "connected " }
                        try channel.pipeline.syncOperations.addHandlers(
                            Intruder(), NIOSSLServerHandler(context: context), ProxyAndStore(context, heard))
                    }
                }.bind(host: "127.0.0.1", port: 0).get()
            defer { store.close(promise: nil) }
            try await MockCloud.with { cloud throws in
                let variables = [
                    "SSL_CERT_FILE": authority.certificate,
                    "AWS_ENDPOINT_URL_S3": "https://127.0.0.1:\(store.localAddress?.port ?? 0)",
                ]
                let bucket = try cloud.store(.webIdentity, variables, timeouts: .brief)
                let error = #expect(throws: (any Error).self) { try bucket.put([1], to: "history-1/a") }
                if heard.text.withLock({ $0.contains("PUT") }) {
                    #expect(error.map { "\($0)" }?.contains("the store answers 403") == true)
                } else {
                    #expect(error is OperationError)
                }
            }
            #expect(heard.text.withLock { $0 }.hasPrefix("connected"))
        }
    }

    private final class Intruder: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer
        typealias OutboundOut = ByteBuffer

        func channelActive(context: ChannelHandlerContext) {
            context.writeAndFlush(wrapOutboundOut(ByteBuffer(string: "HTTP/1.1 200 OK\r\nX: ")), promise: nil)
            context.fireChannelActive()
        }
    }

    private static func context(_ certificate: String, _ key: String) throws -> NIOSSLContext {
        try NIOSSLContext(
            configuration: .makeServerConfiguration(
                certificateChain: NIOSSLCertificate.fromPEMFile(certificate).map { .certificate($0) },
                privateKey: .privateKey(NIOSSLPrivateKey(file: key, format: .pem))))
    }

    private final class Heard: Sendable {
        let text: Mutex<String> = Mutex("")
    }

    /// Answers CONNECT, and is itself the store behind the tunnel, which refuses every request.
    private final class ProxyAndStore: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer
        typealias OutboundOut = ByteBuffer

        private let tls: NIOSSLContext
        private let heard: Heard

        init(_ tls: NIOSSLContext, _ heard: Heard) { (self.tls, self.heard) = (tls, heard) }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            let request = String(buffer: unwrapInboundIn(data))
            heard.text.withLock { $0 += request }
            let opens = request.hasPrefix("CONNECT")
            let answer = "HTTP/1.1 " + (opens ? "200 OK" : "403 Forbidden\r\nContent-Length: 0") + "\r\n\r\n"
            context.writeAndFlush(wrapOutboundOut(ByteBuffer(string: answer)), promise: nil)
            guard opens else { return }
            try? context.pipeline.syncOperations.addHandler(NIOSSLServerHandler(context: tls), position: .first)
        }
    }
}
