import Base
import LoggingTestSupport
import MartletMemberCore
import MartletPeerTransport
import TestSupport
import Testing

/// How the cluster's identity travels between members, and what the transport refuses because of it.
@Suite(.serialized, .needsOwnProcess) struct IdentityExchangeTests {
    private static let cluster = ClusterID(0xc1)

    private func status(_ member: UInt64, _ identity: String?, stage: IdentityStatus.Stage = .history) -> IdentityStatus
    {
        let record = IdentityRecord(
            cluster: Self.cluster, member: MemberID(member), identity: identity.flatMap { ClusterIdentity($0) })
        return IdentityStatus(record, stage: stage)
    }

    private func set(_ identity: String?, at peer: TestPeer) {
        var work = PeerWork()
        work.identityStatuses = [status(peer.id.rawValue, identity)]
        peer.transport.send(work)
    }

    private func peer(_ id: UInt64, _ identity: String?) async throws -> TestPeer {
        let peer = try await TestPeer(id, clusterID: Self.cluster)
        set(identity, at: peer)
        _ = await peer.statistics()
        return peer
    }

    private func statuses(at peer: TestPeer) -> [IdentityStatus?] {
        var found: [IdentityStatus?] = []
        for case .identity(_, let status) in peer.host.all { found.append(status) }
        return found
    }

    private func request(
        _ line: String, at peer: TestPeer, host: String = "somewhere", cluster: String = "c1",
        header: IdentityHeader? = nil, to: Int = 1, from url: String = ""
    ) throws -> String {
        let socket = try RawSocket(port: peer.port)
        socket.send(
            "\(line) HTTP/1.1\r\nHost: \(host)\r\nX-Server-From: 2\r\nX-Server-Version: 3.7.0\r\n"
                + "X-Etcd-Cluster-ID: \(cluster)\r\nX-Raft-To: \(to)\r\nX-PeerURLs: \(url)\r\nContent-Length: 0\r\n"
                + (header.map { "X-Martlet-Identity: \($0.text)\r\n" } ?? "") + "\r\n")
        return socket.response()
    }

    @Test func aConflictThatArisesLaterClosesTheStreams() async throws {
        let a = try await peer(1, "aa")
        let b = try await peer(2, nil)
        #expect(await TestPeer.meet(a, b))
        #expect(await a.streams(to: b))
        #expect(statuses(at: a) == [status(2, nil)])
        #expect(statuses(at: b) == [status(1, "aa")])
        set("bb", at: b)
        for peer in [a, b] {
            #expect(await becomesTrue { !peer.log.lines(with: "another cluster identity").isEmpty })
            #expect(await becomesTrue { await peer.statistics().peers.allSatisfy { $0.isActive == false } })
        }
        #expect(statuses(at: a) == [status(2, nil), status(2, "bb")])
        for peer in [a, b] { await peer.stop() }
    }

    @Test func anotherIdentityGetsNoDataAndNoNoticeOfItsRemoval() async throws {
        let a = try await peer(1, "aa")
        var work = PeerWork()
        work.changes = [.remove(MemberID(2))]
        a.transport.send(work)
        _ = await a.statistics()
        let foreign = IdentityHeader(status(2, "bb"))
        for line in [
            "GET /raft/stream/message/2", "POST /raft", "POST /raft/snapshot", "GET /martlet/database",
            "GET /members/hashkv", "POST /martlet/divergence",
        ] {
            #expect(try request(line, at: a, header: foreign).contains("another cluster identity"), "\(line)")
        }
        #expect(try request("GET /raft/probing", at: a, header: foreign).contains(#""identity":"aa""#))
        for header in [IdentityHeader(status(2, "aa")), nil] {
            #expect(try request("GET /raft/stream/message/2", at: a, header: header).contains("removed member"))
        }
        await a.stop()
    }

    @Test func aLateHeaderIsIgnoredButANewRunIsNot() async throws {
        let a = try await peer(1, nil)
        var work = PeerWork()
        work.changes = [.add(MemberID(2), peerURLs: ["http://127.0.0.1:\(LoopbackPorts.next())"])]
        a.transport.send(work)
        for (identity, run, change) in [("aa" as String?, 1, 2), (nil, 1, 1), ("bb", 2, 1)] {
            let header = IdentityHeader(status(2, identity), run: UInt64(run), change: UInt64(change))
            _ = try request("GET /raft/probing", at: a, header: header)
        }
        _ = try request("POST /raft", at: a)
        #expect(statuses(at: a) == [status(2, "aa"), status(2, "bb"), nil])
        await a.stop()
    }

    @Test func aSenderThatIsNoPeerIsForgottenOnceItIsSilent() async throws {
        let a = try await peer(1, "aa")
        _ = try request("GET /raft/stream/message/2", at: a, header: IdentityHeader(status(2, "bb")))
        #expect(await becomesTrue { statuses(at: a) == [status(2, "bb"), nil] })
        await a.stop()
    }

    @Test func onlyACallerWithHistoryUnderTheMembersURLIsReported() async throws {
        let a = try await peer(1, "aa")
        func calls() -> [ForeignCall] {
            a.host.all.compactMap { if case .calledByOtherCluster(let call) = $0 { call } else { nil } }
        }
        let stream = "GET /raft/stream/message/2"
        let own = "127.0.0.1:\(a.port)"
        _ = try request(stream, at: a, host: "localhost:\(a.port)", cluster: "d2")
        _ = try request(
            stream, at: a, host: own, cluster: "d2", header: .init(status(2, nil, stage: .initial(revision: 1))))
        _ = try request("GET /members", at: a, host: own, cluster: "d2")
        #expect(calls().isEmpty)

        // The caller lists itself as started, and then cannot be asked at all.
        let caller = try await TestPeer(2)
        for _ in 0..<2 { _ = try request(stream, at: a, host: own, cluster: "d2", to: 2, from: caller.url) }
        #expect(await becomesTrue { !calls().isEmpty })
        _ = try request(stream, at: a, host: own, cluster: "d2", to: 2, from: caller.url)
        _ = try request(stream, at: a, host: own, cluster: "d3", to: 3)
        #expect(await becomesTrue { calls().count > 1 })
        #expect(calls() == [0xd2, 0xd3].map { ForeignCall(member: MemberID(2), cluster: ClusterID($0)) })
        for peer in [a, caller] { await peer.stop() }
    }

    @Test func aHeaderSurvivesItsTextAndNoChangeOfItTraps() {
        let header = IdentityHeader(
            status(2, "2027-01-10T02:21:29.123Z-9f3a:7", stage: .initial(revision: 7)), run: .max, change: 3)
        #expect(IdentityHeader(header.text) == header)
        var random = SeededGenerator(seed: 1)
        for _ in 0..<2_000 {
            var bytes = Array(header.text.utf8)
            bytes[random.next(below: bytes.count)] = UInt8(32 + random.next(below: 95))
            guard let changed = IdentityHeader(String(decoding: bytes, as: UTF8.self)) else { continue }
            #expect(IdentityHeader(changed.text) == changed)
        }
    }
}
