import Base
import MartletConnections
import NIOCore
import NIOEmbedded
import NIOPosix
import TestSupport
import Testing

@Suite(.needsOwnProcess) struct ForwardProxyTests {
    private func proxy(_ url: String = "proxy:3128", except: String = "") throws -> ForwardProxy {
        try #require(ForwardProxy(["HTTPS_PROXY": "", "https_proxy": url, "NO_PROXY": except, "no_proxy": ""]))
    }

    @Test(arguments: [
        ("", "localhost 127.1.2.3 ::1", "a.test 10.0.0.1"), ("x, *", "a.test 10.0.0.1", ""),
        (" A.test , ,", "a.test b.A.test", "ba.test test b.test."), (".a.test", "b.a.test", "a.test"),
        ("*.a.test", "b.a.test", "a.test"), ("a.test:2379,b.test:2380", "a.test", "b.test"),
        ("10.0.0.1,0.0.2,[fd00::1]:2379,fd00::2379", "10.0.0.1 fd00:0::1 fd00::2379", "10.0.0.2 fd00::"),
        ("10.0.0.0/9,fd00::/8,11.0.0.0/33", "10.127.0.1 fdff::1", "10.128.0.1 fe00::1 11.0.0.0 a.test"),
    ])
    func exceptionsAreGos(exceptions: String, direct: String, proxied: String) throws {
        let proxy = try proxy(except: exceptions)
        for host in direct.split(separator: " ") { #expect(try !proxy.carries(.https, to: String(host), port: 2379)) }
        for host in proxied.split(separator: " ") { #expect(try proxy.carries(.https, to: String(host), port: 2379)) }
    }

    @Test func anotherKindOfProxyIsNotBypassed() throws {
        #expect(throws: ValueError.self) { try proxy("socks5://proxy").carries(.https, to: "a.test", port: 443) }
        #expect(ForwardProxy(["HTTP_PROXY": "proxy"]) == nil)
    }

    @Test func aURLIsReadAsInGo() throws {
        let local = try proxy("http://u:%e4%2541@:84")
        #expect(local.host == "localhost" && local.port == 84 && local.credentials == "dTrkJTQx")
    }

    @Test func aTunnelMayOutlastTheLimitOfADial() async throws {
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        let server = try await ServerBootstrap(group: loop).childChannelInitializer { channel in
            loop.scheduleTask(in: .milliseconds(200)) {
                channel.writeAndFlush(ByteBuffer(string: "HTTP/1.1 200 OK\r\n\r\n"), promise: nil)
            }
            return loop.makeSucceededVoidFuture()
        }.bind(host: "127.0.0.1", port: 0).get()
        defer { server.close(promise: nil) }
        let slow = try proxy("127.0.0.1:\(server.localAddress?.port ?? 0)")
        let channel = try await ClientBootstrap(group: loop).connectTimeout(.milliseconds(100))
            .dial("a.test", port: 2380, on: loop, for: .https, proxy: slow).get()
        #expect(channel.remoteAddress == server.localAddress)
        try await channel.close()
    }

    /// The answer arrives in pieces of any size, with the server's first bytes behind it.
    @Test(arguments: 0..<40 as Range<UInt64>) func onlyAnOpenTunnelConnects(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        let (channel, opens) = (EmbeddedChannel(), seed.isMultiple(of: 2))
        try proxy("http://u:p%40@[::1]:1").tunnel(channel, to: "fd00::1", port: 2379)
        let connected = channel.connect(to: try SocketAddress(ipAddress: "::1", port: 1))
        #expect(
            try channel.readOutbound(as: ByteBuffer.self).map { String(buffer: $0) }
                == "CONNECT [fd00::1]:2379 HTTP/1.1\r\nHost: [fd00::1]:2379\r\nProxy-Authorization: Basic dTpwQA==\r\n\r\n"
        )
        var answer = ByteBuffer(string: "HTTP/1.0 \(opens ? 200 : 407) x\r\nVia: 200\r\n\r\nfirst\n\nbytes")
        while channel.isActive, answer.readableBytes > 0,
            let piece = answer.readSlice(length: Int.random(in: 1...answer.readableBytes, using: &random))
        {
            try channel.writeInbound(piece)
        }
        var passed = ""
        while let piece = try channel.readInbound(as: ByteBuffer.self) { passed += String(buffer: piece) }
        #expect(passed == (opens ? "first\n\nbytes" : "") && channel.isActive == opens)
        _ = try channel.finish(acceptAlreadyClosed: true)
        #expect(((try? connected.wait()) != nil) == opens)
    }
}
