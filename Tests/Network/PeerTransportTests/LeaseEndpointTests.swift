import Base
import Foundation
import MartletMemberCore
import MartletMemberRuntime
import MartletPeerTransport
import Synchronization
import TestSupport
import Testing

/// Questions about leases between members: as etcd asks them, and as it answers them.
@Suite(.serialized, .needsOwnProcess) struct LeaseEndpointTests {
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
        let leader = try await RoguePeer(Self.leaderWithoutTunnel)
        let follower = try await follower(of: leader)
        for number in 1...100 as ClosedRange<UInt64> {
            follower.transport.send(renewal(number))
            try #require(await becomesTrue { follower.host.leaseAnswers.count { $0 == .alive(5) } == number })
        }
        #expect((1..<25).contains(leader.connections(with: "/leases")))
        await follower.stop()
        try await leader.stop()
    }

    private func burst() -> PeerWork {
        var work = PeerWork()
        work.leaseRequests = (1...500).map {
            ForwardedLeaseRequest(
                number: $0, request: LeaseRequest(.timeToLive(keys: false), of: LeaseID(56)), leader: MemberID(2))
        }
        return work
    }

    @Test func aBurstOpensFewConnections() async throws {
        let time = Array("HTTP/1.1 200 OK\r\nContent-Length: 8\r\n\r\n".utf8) + [0x0a, 6, 0x10, 56, 0x18, 4, 0x20, 5]
        let leader = try await RoguePeer {
            $0.contains("/leases/internal") ? .answer(time, hangsUp: false) : Self.leaderWithoutTunnel($0)
        }
        let follower = try await follower(of: leader)
        follower.transport.send(burst())
        #expect(await becomesTrue { follower.host.leaseAnswers.compactMap(\.self).count == 500 })
        // Each connection of the pool begins with a probe.
        #expect((1..<PeerLimits.leaseRequests + 50).contains(leader.connections(with: "/raft/probing")))
        await follower.stop()
        try await leader.stop()
    }

    @Test func aBurstLeavesNoConnectionsAtTheLeader() async throws {
        let (a, b) = try await pair()
        let port = b.port
        a.transport.send(burst())
        #expect(await becomesTrue { a.host.leaseAnswers.compactMap(\.self).count == 500 })
        #expect(await becomesTrue { (1..<20).contains((try? Self.sockets(matching: ":%04X 01 ", port)) ?? 0) })
        await a.stop()
        await b.stop()
    }

    @Test(arguments: [false, true]) func theLeaderIsAsked(throughTunnel: Bool) async throws {
        let (a, b) = try await pair()
        if throughTunnel {
            b.know(a)
            #expect(await a.streams(to: b))
        }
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
        // The last three are put again: it does not lead, is too slow, is no member.
        let expected: [LeaseResponse?] = [
            .alive(5), .timeToLive(seconds: 4, granted: 5, keys: [[107]]), .notFound, .notFound, nil, nil, nil,
        ]
        #expect(await becomesTrue { a.host.leaseAnswers == expected })
        await a.stop()
        await b.stop()
    }

    private func renew(_ leases: [Int64], from follower: TestPeer, at leader: TestPeer) async -> [LeaseResponse?] {
        var work = PeerWork()
        work.leaseRequests = leases.enumerated().map {
            ForwardedLeaseRequest(
                number: UInt64($0), request: LeaseRequest(.keepAlive, of: LeaseID($1)), leader: leader.id)
        }
        follower.transport.send(work)
        #expect(await becomesTrue { follower.host.leaseAnswers.count == leases.count })
        return follower.host.leaseAnswers
    }

    /// The leader does not know the follower and refuses its streams, so the follower has no tunnel, as with etcd.
    private func pair() async throws -> (TestPeer, TestPeer) {
        let (a, b) = (try await TestPeer(1), try await TestPeer(2))
        a.know(b)
        return (a, b)
    }

    @Test(arguments: [2, 513]) func aFollowerWithoutStreamsGetsItsRenewalsThrough(count: Int) async throws {
        let (a, b) = try await pair()
        let kinds: [(lease: Int64, answer: LeaseResponse?)] = [
            (56, .alive(5)), (1, .notFound), (.min, .notFound), (.max, .notFound),
        ]
        var random = SeededGenerator(seed: UInt64(count))
        let asked = (0..<count).compactMap { _ in kinds.randomElement(using: &random) }
        #expect(await renew(asked.map(\.lease), from: a, at: b) == asked.map(\.answer))
        await a.stop()
        await b.stop()
    }

    @Test func lostRenewalsAreReported() async throws {
        let (a, b) = try await pair()
        await b.stop()
        #expect(await renew([56, 57], from: a, at: b) == [nil, nil])
        await a.stop()
    }

    private func follower(of leader: RoguePeer) async throws -> TestPeer {
        let follower = try await TestPeer(1)
        var work = PeerWork()
        work.changes = [.add(MemberID(2), peerURLs: ["http://127.0.0.1:\(leader.port)"])]
        follower.transport.send(work)
        return follower
    }

    private func renewal(_ number: UInt64) -> PeerWork {
        var work = PeerWork()
        work.leaseRequests = [
            ForwardedLeaseRequest(
                number: number, request: LeaseRequest(.keepAlive, of: LeaseID(56)), leader: MemberID(2))
        ]
        return work
    }

    private static let alive = RoguePeer.Reaction.answer(
        Array("HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\n".utf8) + [0x10, 56, 0x18, 5], hangsUp: false)

    @Sendable private static func leaderWithoutTunnel(_ line: String) -> RoguePeer.Reaction {
        if line.contains("/leases") { return alive }
        let probed = Array("HTTP/1.1 200 OK\r\nX-Martlet-Effects: 1\r\nContent-Length: 0\r\n\r\n".utf8)
        return line.contains("/raft/probing") ? .answer(probed, hangsUp: false) : .silence
    }

    /// A follower of 0.5.0 tries this route until its streams are open, and uses etcd's after any status but 200.
    @Test func theBatchRouteOfEarlierReleasesIsNotFound() async throws {
        let peer = try await TestPeer(1)
        #expect(try post("/martlet/renewals", [10, 2, 56, 57], to: peer).hasPrefix("HTTP/1.1 404 "))
        await peer.stop()
    }
}
