import Base
import LoggingTestSupport
import MartletEtcdProto
import MartletMemberCore
import MartletPeerTransport
import RaftCore
import TestSupport
import Testing

/// Forwarded calls reach the leader whenever raft's messages do.
@Suite(.serialized, .needsOwnProcess) struct ForwardingTests {
    private func work(_ requests: [(kind: LeaseRequest.Kind, lease: Int64)], from first: UInt64 = 0) -> PeerWork {
        var work = PeerWork()
        work.leaseRequests = zip(first..., requests).map {
            ForwardedLeaseRequest(
                number: $0, request: LeaseRequest($1.kind, of: LeaseID($1.lease)), leader: MemberID(2))
        }
        return work
    }

    private func follower(dialling port: Int) async throws -> TestPeer {
        let follower = try await TestPeer(1)
        var work = PeerWork()
        work.changes = [.add(MemberID(2), peerURLs: ["http://127.0.0.1:\(port)"])]
        follower.transport.send(work)
        return follower
    }

    @Test func aFollowerThatCannotDialForwardsEveryCall() async throws {
        let (follower, leader) = (try await follower(dialling: LoopbackPorts.next()), try await TestPeer(2))
        leader.know(follower)
        try #require(await follower.streams(to: leader))
        var calls = work(Array(repeating: (.keepAlive, 56), count: 3_000) + [(.timeToLive(keys: true), 57)])
        calls.promotions = [7, 8].map { ForwardedPromotion(number: $0, learner: MemberID($0), leader: leader.id) }
        follower.transport.send(calls)
        let expected: [LeaseResponse] =
            Array(repeating: .alive(5), count: 3_000) + [.timeToLive(seconds: 4, granted: 5, keys: [[107]])]
        #expect(await becomesTrue { follower.host.leaseAnswers.compactMap(\.self) == expected })
        #expect(
            await becomesTrue {
                follower.host.contains { if case .promoted(7, nil) = $0 { true } else { false } }
                    && follower.host.contains { if case .promoted(8, .memberNotFound) = $0 { true } else { false } }
            })
        #expect(follower.host.messages.isEmpty && leader.host.messages.isEmpty, "raft sees none of it")
        await follower.stop()
        await leader.stop()
    }

    @Test func aLongAnswerAndALostOneDelayNoOther() async throws {
        let leader = try await TestPeer(2)
        let follower = try await follower(dialling: leader.port)
        leader.know(follower)
        try #require(await follower.streams(to: leader))
        follower.transport.send(work([(.timeToLive(keys: true), 60), (.keepAlive, 59), (.keepAlive, 56)]))
        let expected: [LeaseResponse] = [
            .timeToLive(seconds: 4, granted: 5, keys: [[107], FakeHost.longKey]), .alive(5),
        ]
        #expect(await becomesTrue { follower.host.leaseAnswers.compactMap(\.self) == expected })
        #expect(await becomesTrue { follower.host.leaseAnswers.contains(nil) }, "the member asks again")
        let sent = await leader.statistics().peers.map(\.sentBytes).reduce(0, +)
        #expect(sent < FakeHost.longKey.count, "the keys have not been in the way of heartbeats")
        await follower.stop()
        await leader.stop()
    }

    /// Answers as etcd does, which opens no tunnel.
    private func etcd(closes: Bool = false) async throws -> RoguePeer {
        try await RoguePeer { line in
            if line.contains("/raft/stream/") {
                let head = "X-Etcd-Cluster-ID: \(TestPeer.clusterID)\r\nX-Server-Version: 3.7.1\r\n"
                return .answer(
                    Array("HTTP/1.1 200 OK\r\n\(head)Transfer-Encoding: chunked\r\n\r\n".utf8), hangsUp: false)
            }
            let status = line.contains("/martlet/") ? "404 Not Found" : "200 OK"
            let body: [UInt8] = line.contains("/leases") ? [0x10, 56, 0x18, 5] : []
            let head = "HTTP/1.1 \(status)\r\n\(closes ? "Connection: close\r\n" : "")Content-Length: \(body.count)"
            return .answer(Array("\(head)\r\n\r\n".utf8) + body, hangsUp: closes)
        }
    }

    @Test func anEtcdThatTakesNoNewConnectionIsAskedOnTheKeptOne() async throws {
        let leader = try await etcd()
        let follower = try await follower(dialling: leader.port)
        // The regular probes ask for checksums.
        try #require(
            await becomesTrue { leader.text.contains("/raft/probing HTTP/1.1\r\nHost: 127.0.0.1:\(leader.port)\r\nC") })
        try await leader.stop()
        var calls = work(Array(repeating: (.keepAlive, 56), count: 200))
        calls.promotions = [ForwardedPromotion(number: 1, learner: MemberID(7), leader: MemberID(2), token: "abc.12")]
        follower.transport.send(calls)
        #expect(await becomesTrue { follower.host.leaseAnswers == Array(repeating: .alive(5), count: 200) })
        #expect(await becomesTrue { follower.host.contains { if case .promoted(1, nil) = $0 { true } else { false } } })
        #expect(leader.text.contains("Authorization: abc.12\r\n"))
        await follower.stop()
    }

    /// The front that carries the streams takes no new connections, and the member has got another URL.
    @Test func aNewURLIsDialledWhileTheStreamsStayAtTheOldOne() async throws {
        let (old, new) = (try await etcd(closes: true), try await etcd())
        let follower = try await follower(dialling: old.port)
        try #require(await becomesTrue { follower.log.lines(with: "established TCP streaming").count >= 2 })
        try await old.stop()
        var calls = work([(.keepAlive, 56)])
        calls.changes = [.add(MemberID(2), peerURLs: ["http://127.0.0.1:\(new.port)"])]
        follower.transport.send(calls)
        #expect(await becomesTrue { !follower.host.leaseAnswers.isEmpty })
        // The first one may have waited for a dial of the old address.
        follower.transport.send(work([(.keepAlive, 56)], from: 1))
        #expect(await becomesTrue { follower.host.leaseAnswers.count == 2 })
        #expect(follower.host.leaseAnswers.last == .alive(5))
        await follower.stop()
        try await new.stop()
    }

    /// The general stream is full of proposals that the leader does not read.
    @Test func aRenewalPassesTheFollowersProposals() async throws {
        let follower = try await follower(dialling: LoopbackPorts.next())
        let streams = try ["message", "msgapp"].map { kind in
            let socket = try RawSocket(port: follower.port)
            socket.send("GET /raft/stream/\(kind)/2 HTTP/1.1\r\nHost: x\r\nX-Server-Version: 3.7.1\r\nX-Raft-To: 1\r\n")
            socket.send("X-Etcd-Cluster-ID: \(TestPeer.clusterID)\r\nX-Martlet-Calls: 1\r\n\r\n")
            return socket
        }
        try #require(await becomesTrue { follower.log.lines(with: "established TCP streaming").count == 2 })
        let entry = Entry(term: .zero, index: .zero, data: [UInt8](repeating: 0, count: 1 << 20))
        for _ in 0..<16 { follower.send(Message(type: .propose, to: MemberID(2), from: follower.id, entries: [entry])) }
        follower.transport.send(work([(.keepAlive, 56)], from: 9))
        var frame: [UInt8] = []
        CallFrame(.renewal, number: 9, .call(56)).append(to: &frame)
        #expect(streams[1].receives(frame))
        await follower.stop()
    }

    /// The leader has not dialled, and answers nothing on a new connection but raft's posts.
    @Test func callsArePostedWhileRaftsMessagesAre() async throws {
        let leader = try await RoguePeer { line in
            let head = "X-Etcd-Cluster-ID: \(TestPeer.clusterID)\r\nX-Server-Version: 3.7.1\r\nX-Martlet-Calls: 1\r\n"
            let stream = Array("HTTP/1.1 200 OK\r\n\(head)Transfer-Encoding: chunked\r\n\r\n".utf8)
            return line.contains("/raft/stream/") ? .answer(stream, hangsUp: false) : .silence
        }
        let follower = try await follower(dialling: leader.port)
        try #require(await becomesTrue { !follower.log.lines(with: "established TCP streaming").isEmpty })
        follower.transport.send(work([(.keepAlive, 56)]))
        #expect(await becomesTrue { leader.count("POST /raft ") == 1 })
        await follower.stop()
        try await leader.stop()
    }

    @Test func aProxyThatKeepsNoConnectionPassesRenewals() async throws {
        let leader = try await etcd(closes: true)
        let follower = try await follower(dialling: leader.port)
        follower.transport.send(work(Array(repeating: (.keepAlive, 56), count: 20)))
        #expect(await becomesTrue { follower.host.leaseAnswers == Array(repeating: .alive(5), count: 20) })
        await follower.stop()
        try await leader.stop()
    }

    @Test(arguments: 1...20 as ClosedRange<UInt64>) func framesSurviveTheirEncoding(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        var (frames, bytes, ends) = ([CallFrame](), [UInt8](), [0])
        for _ in 0..<8 {
            let body = (0..<random.next(below: 20)).map { _ in UInt8(truncatingIfNeeded: random.next()) }
            let content: CallFrame.Content =
                random.chance(1, in: 2)
                ? .call(random.next()) : .answer(status: UInt16(truncatingIfNeeded: random.next()), body: body)
            frames.append(CallFrame(CallFrame.Kind.allCases[random.next(below: 4)], number: random.next(), content))
            frames[frames.count - 1].append(to: &bytes)
            ends.append(bytes.count)
        }
        for cut in 0...bytes.count {
            #expect(CallFrame.decode(Array(bytes[..<cut])) == ends.firstIndex(of: cut).map { Array(frames[..<$0]) })
        }
        #expect(CallFrame.decode([0x7F] + bytes.dropFirst()) == nil)
    }

    @Test func theDocumentedFramesAreRead() {
        let bytes: [UInt8] =
            [0x01, 0, 0, 0, 0, 0, 0, 0, 9, 0, 0, 0, 0, 0, 0, 0, 0x37]
            + [0x81, 0, 0, 0, 0, 0, 0, 0, 9, 0, 0xC8, 0, 4, 0x10, 0x37, 0x18, 5]
        #expect(
            CallFrame.decode(bytes) == [
                CallFrame(.renewal, number: 9, .call(0x37)),
                CallFrame(.renewal, number: 9, .answer(status: 200, body: [0x10, 0x37, 0x18, 5])),
            ])
    }
}
