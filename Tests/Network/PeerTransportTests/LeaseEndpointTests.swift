import Base
import Foundation
import MartletMemberCore
import MartletMemberRuntime
import MartletPeerTransport
import TestSupport
import Testing

/// Questions about leases between members: as etcd asks them, and as it answers them.
@Suite(.serialized) struct LeaseEndpointTests {
    private func post(_ path: String, _ body: [UInt8], to peer: TestPeer) throws -> String {
        let socket = try RawSocket(port: peer.port)
        socket.send("POST \(path) HTTP/1.1\r\nHost: x\r\nContent-Length: \(body.count)\r\n\r\n")
        socket.send(body)
        return socket.response()
    }

    /// `String(contentsOfFile:)` stops at the first short read, which is after one page of the kernel's table.
    private static func sockets(matching format: String, _ port: Int) throws -> Int {
        let file = try #require(fopen("/proc/net/tcp", "re"))
        defer { fclose(file) }
        let pattern = String(format: format, port)
        var (line, count) = ([CChar](repeating: 0, count: 512), 0)
        while fgets(&line, 512, file) != nil { if strstr(line, pattern) != nil { count += 1 } }
        return count
    }

    @Test func etcdIsAnswered() async throws {
        let peer = try await TestPeer(1)
        let alive = try post("/leases", [8, 56], to: peer)
        #expect(alive.hasPrefix("HTTP/1.1 200 "))
        #expect(alive.lowercased().contains("content-type: application/protobuf\r\n"))
        #expect(alive.hasSuffix("\r\n\r\n\u{10}8\u{18}\u{05}"))
        let time = try post("/leases/internal", [0x0a, 4, 8, 57, 0x10, 1], to: peer)
        #expect(time.hasPrefix("HTTP/1.1 200 "))
        #expect(time.hasSuffix("\r\n\r\n\u{0a}\u{0b}\u{0a}\u{00}\u{10}9\u{18}\u{04}\u{20}\u{05}\u{2a}\u{01}k"))
        await peer.stop()
    }

    @Test func renewalsShareAConnection() async throws {
        let (a, b) = (try await TestPeer(1), try await TestPeer(2))
        a.know(b)
        b.know(a)
        // Closed connections stay in the kernel's table for a minute.
        func connections() throws -> Int { try Self.sockets(matching: ":%04X ", b.port) }
        let before = try connections()
        for number in 1...100 as ClosedRange<UInt64> {
            var work = PeerWork()
            let request = LeaseRequest(.keepAlive, of: LeaseID(56))
            work.leaseRequests = [ForwardedLeaseRequest(number: number, request: request, leader: b.id)]
            a.transport.send(work)
            #expect(
                await becomesTrue {
                    a.host.contains { if case .leaseAnswered(number, .alive(5)) = $0 { true } else { false } }
                })
        }
        #expect(try (1..<before + 50).contains(connections()))
        await a.stop()
        await b.stop()
    }

    @Test func aBurstLeavesNoConnectionsAtTheLeader() async throws {
        let (a, b) = (try await TestPeer(1), try await TestPeer(2))
        a.know(b)
        b.know(a)
        let port = b.port
        var work = PeerWork()
        work.leaseRequests = (1...50).map {
            ForwardedLeaseRequest(number: $0, request: LeaseRequest(.keepAlive, of: LeaseID(56)), leader: b.id)
        }
        a.transport.send(work)
        #expect(
            await becomesTrue { a.host.contains { if case .leaseAnswered(50, .alive(5)) = $0 { true } else { false } } }
        )
        #expect(await becomesTrue { (1..<20).contains((try? Self.sockets(matching: ":%04X 01 ", port)) ?? 0) })
        await a.stop()
        await b.stop()
    }

    @Test func theLeaderIsAsked() async throws {
        let (a, b) = (try await TestPeer(1), try await TestPeer(2))
        a.know(b)
        b.know(a)
        func question(_ number: UInt64, _ kind: LeaseRequest.Kind, _ lease: Int64, of leader: UInt64 = 2)
            -> ForwardedLeaseRequest
        {
            ForwardedLeaseRequest(
                number: number, request: LeaseRequest(kind, of: LeaseID(lease)), leader: MemberID(leader))
        }
        var work = PeerWork()
        work.leaseRequests = [
            question(1, .keepAlive, 56), question(2, .timeToLive(keys: true), 57), question(3, .keepAlive, 1),
            question(4, .timeToLive(keys: false), 1), question(5, .keepAlive, 55), question(6, .keepAlive, 58),
            question(7, .keepAlive, 56, of: 3),
        ]
        a.transport.send(work)
        let expected: [(UInt64, LeaseResponse?)] = [
            (1, .alive(5)), (2, .timeToLive(seconds: 4, granted: 5, keys: [[107]])), (3, .notFound), (4, .notFound),
            // It does not lead, is too slow, is no member: the question is put again.
            (5, nil), (6, nil), (7, nil),
        ]
        for (number, answer) in expected {
            let came = await becomesTrue {
                a.host.contains { if case .leaseAnswered(number, answer) = $0 { true } else { false } }
            }
            #expect(came, "question \(number)")
        }
        await a.stop()
        await b.stop()
    }
}
