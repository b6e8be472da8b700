import LoggingTestSupport
import MartletPeerTransport
import TestSupport
import Testing

/// An idle connection never keeps a peer out.
@Suite(.serialized, .needsOwnProcess) struct IdleConnectionTests {
    private static let probe = "GET /raft/probing HTTP/1.1\r\nHost: x\r\n\r\n"

    @Test func aConnectionWithoutRequestsIsClosed() async throws {
        let peer = try await TestPeer(1)
        let socket = try RawSocket(port: peer.port)
        for _ in 1...2 {
            socket.send(Self.probe)
            #expect(socket.response().hasPrefix("HTTP/1.1 200 "))
        }
        #expect(socket.isClosed())
        await peer.stop()
    }

    @Test(arguments: ["", "GET /ver", "POST /leases HTTP/1.1\r\nContent-Length: 2\r\n\r\n", probe])
    func aFullPortAdmitsANewPeerAndKeepsItsStreams(sent: String) async throws {
        let (a, b, c) = (try await TestPeer(1, connections: 32), try await TestPeer(2), try await TestPeer(3))
        a.know(b, c)
        b.know(a)
        try #require(await a.streams(to: b))
        let idle = try (0..<60).map { _ in try RawSocket(port: a.port) }
        for socket in idle { socket.send(sent) }
        c.know(a)
        #expect(await a.streams(to: c))
        #expect(a.log.lines(with: "lost TCP streaming connection").allSatisfy { !$0.contains("remote-peer-id=2 ") })
        withExtendedLifetime(idle) {}
        for peer in [a, b, c] { await peer.stop() }
    }
}
