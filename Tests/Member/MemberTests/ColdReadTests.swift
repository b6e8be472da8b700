import Base
import ClusterSimulation
import Foundation
import MartletEtcdProto
import MartletMemberCore
import Platform
import Simulation
import SwiftProtobuf
import Testing

@Suite("Reads that wait for the disk") struct ColdReadTests {
    enum Kind: CaseIterable { case key, page, all, stream, sorted, txn }

    /// Its 200 keys are in the files, and the leader's disk answers no fetch.
    private func cluster() throws -> (SimulatedCluster, leader: Int) {
        let cluster = try SimulatedCluster.ready {
            ($0.fetchesAllRows, $0.plannedRangeRows, $0.checkpointAge) = (true, 5, .zero)
        }
        let leader = try #require(cluster.leader)
        cluster[leader].post(try (100..<300).map { ClientRequest(callID: $0, body: try KV.put("key \($0)", "old")) })
        try cluster.pass(.seconds(1))
        cluster.busyBackends = [leader]
        return (cluster, leader)
    }

    private func read(_ kind: Kind) throws -> ClientRequest.Body {
        let range = Etcdserverpb_RangeRequest.with {
            $0.key = .init("key 100".utf8)
            if kind != .key { $0.rangeEnd = .init([0]) }
            if kind == .page { $0.limit = 100 }
            if kind == .sorted { $0.sortTarget = .value }
        }
        if kind == .stream { return .rangeStream(try range.serializedBytes()) }
        guard kind == .txn else { return .range(try range.serializedBytes()) }
        let txn = Etcdserverpb_TxnRequest.with { $0.success = [.with { $0.requestRange = range }] }
        return .txn(try txn.serializedBytes(), .linearizableRead)
    }

    @Test("hold up no put, no heartbeat and no read of a newer row", arguments: Kind.allCases)
    func othersGoOn(kind: Kind) throws {
        let (cluster, leader) = try cluster()
        let (member, term) = (cluster[leader], cluster[leader].core.term)
        member.post([ClientRequest(callID: 2, body: try read(kind))])
        try cluster.pass(.seconds(2))
        try put("another", "new", at: leader, cluster)
        #expect(try KV.pairs(try ask(try KV.get("another"), at: leader, cluster).get()) == ["another": "new"])
        #expect(member.responses[2] == nil && member.core.term == term)
        #expect(try #require(member.wakeAt) + .milliseconds(9) > cluster.clock.now(), "it polls")
        cluster.busyBackends = []
        #expect(try cluster.run { _ in member.responses[2] != nil })
        let response = try #require(member.responses[2]).get()
        switch kind {
        case .key, .page, .all, .sorted:
            #expect(try KV.pairs(response).count == (kind == .key ? 1 : kind == .page ? 100 : 200))
        case .stream: #expect(member.cursors[2] != nil && response.count > 500)
        case .txn:
            #expect(try Etcdserverpb_TxnResponse(serializedBytes: response).responses[0].responseRange.kvs.count == 200)
        }
    }

    @Test("end at their deadline, and later ones are answered")
    func deadline() throws {
        let (cluster, leader) = try cluster()
        let member = cluster[leader]
        let end = cluster.clock.now() + .seconds(1)
        member.post(try (1000..<1200).map { ClientRequest(callID: $0, body: try read(.key), deadline: end) })
        try cluster.pass(.seconds(2))
        #expect((1000..<1200).allSatisfy { member.responses[$0] == .failure(.timeout) })
        #expect(member.lines.contains { $0.message == "the disk does not finish a read of the backend" })
        member.post(try (2000..<2200).map { ClientRequest(callID: $0, body: try read(.key)) })
        try cluster.pass(.seconds(1))
        cluster.busyBackends = []
        #expect(try cluster.run { _ in (2000..<2200).allSatisfy { (try? member.responses[$0]?.get()) != nil } })
    }

    @Test("show their revision, though it is compacted between two fetches")
    func compaction() throws {
        let (cluster, leader) = try cluster()
        let member = cluster[leader]
        member.post([ClientRequest(callID: 2, body: try KV.all())])
        try cluster.pass(.milliseconds(100))
        member.writeBackend()
        try cluster.pass(.milliseconds(100))
        try put("key 299", "new", at: leader, cluster)
        _ = try ask(try KV.compact(at: member.core.revision), at: leader, cluster).get()
        try cluster.pass(.seconds(1))
        #expect(member.responses[2] == nil)
        cluster.busyBackends = []
        #expect(try cluster.run { _ in member.responses[2] != nil })
        let pairs = try KV.pairs(try #require(member.responses[2]).get())
        #expect(pairs.count == 200 && pairs.values.allSatisfy { $0 == "old" })
    }
}
