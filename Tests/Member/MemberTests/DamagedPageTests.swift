import Base
import ClusterSimulation
import Foundation
import MartletBackend
import MartletEtcdProto
import MartletMVCC
import MartletMemberCore
import MartletWatch
import Platform
import PlatformSim
import SwiftProtobuf
import Testing

/// A page of the backend file is damaged while its member runs.
@Suite struct DamagedPageTests {
    private static let path = "data/member/snap/db"
    private static let marker = "data/member/database-damaged"
    private static let keys = 120

    private func value(_ number: Int) -> String { "value \(number) " + String(repeating: "v", count: 400) }

    private func filled(
        members: Int, _ configure: (inout MemberConfiguration) -> Void = { _ in }
    ) throws -> SimulatedCluster {
        let cluster = try SimulatedCluster(members) {
            $0.scrubInterval = .seconds(5)
            configure(&$0)
        }
        #expect(try cluster.run { $0.members.allSatisfy { $0?.isReady ?? false } })
        for number in 0..<Self.keys { try put("k\(number)", value(number), at: 0, cluster) }
        try cluster.pass(.seconds(2))
        return cluster
    }

    /// Flips a bit in a key's value, wherever the file has it. A second call repairs it.
    private func damage(_ number: Int, at member: Int, _ cluster: SimulatedCluster) throws {
        let text = Array("value \(number) ".utf8)
        let places = try cluster.disks[member].contents(of: Self.path).ranges(of: text)
        try #require(!places.isEmpty)
        for place in places { try cluster.disks[member].flipBit(0, at: Int64(place.upperBound), of: Self.path) }
    }

    private func awaitDamage(at member: Int, _ cluster: SimulatedCluster) throws {
        #expect(try cluster.run { $0[member].core.statistics().isDamaged })
        try cluster.pass(.seconds(2))
    }

    private func get(_ number: Int, at member: Int, _ cluster: SimulatedCluster) throws -> Result<String?, EtcdError> {
        switch try ask(KV.get("k\(number)"), at: member, cluster) {
        case .success(let response): .success(try KV.pairs(response)["k\(number)"])
        case .failure(let error): .failure(error)
        }
    }

    @Test(arguments: [false, true]) func aMemberWithHealthyPeersGoesIntoQuarantine(leads: Bool) throws {
        let cluster = try filled(members: 3)
        let sick = (try #require(cluster.leader) + (leads ? 0 : 1)) % 3
        try damage(40, at: sick, cluster)
        try awaitDamage(at: sick, cluster)
        #expect(try get(100, at: sick, cluster) == .failure(.quarantined))
        #expect(try cluster.run { $0.leader != nil && $0.leader != sick })
        #expect(try get(40, at: (sick + 1) % 3, cluster) == .success(value(40)))
        #expect(try cluster.disks[sick].exists(Self.marker))
    }

    @Test func aReadFindsItWithoutAScrub() throws {
        let cluster = try filled(members: 1) { $0.scrubInterval = nil }
        #expect(try get(40, at: 0, cluster) == .success(value(40)))
        try damage(40, at: 0, cluster)
        try cluster.pass(.seconds(11))
        #expect(!cluster[0].core.statistics().isDamaged, "the control")
        #expect(try get(40, at: 0, cluster) == .failure(.damagedPage))
        try awaitDamage(at: 0, cluster)
    }

    /// A disk may return the right bytes the next time.
    @Test func onlyAReplacedFileEndsTheQuarantine() throws {
        let cluster = try filled(members: 3)
        try damage(40, at: 1, cluster)
        try awaitDamage(at: 1, cluster)
        try cluster.stop(1)
        try damage(40, at: 1, cluster)
        try cluster.restart(1)
        try cluster.pass(.seconds(30))
        #expect(cluster[1].core.quarantine != nil)

        try cluster.stop(1)
        cluster.configure(1) { $0.resyncsCorruptMember = true }
        try cluster.restart(1)
        #expect(try cluster.run { $0.databasesFetched > 0 && !$0[1].core.statistics().isDamaged })
        try cluster.pass(.seconds(2))
        #expect(try get(40, at: 1, cluster) == .success(value(40)))
        #expect(try !cluster.disks[1].exists(Self.marker))
    }

    /// Every commit needs the last leaf.
    @Test(arguments: [40, keys - 1]) func aResynchronisationHealsItUnderLoad(number: Int) throws {
        let cluster = try filled(members: 3) { $0.resyncsCorruptMember = true }
        let sick = (try #require(cluster.leader) + 1) % 3
        try damage(number, at: sick, cluster)
        var writes = 0
        while writes < 5000, cluster.databasesFetched == 0 || cluster[sick].core.statistics().isDamaged {
            writes += 1
            try put("other", "\(writes)", at: try #require(cluster.leader), cluster)
        }
        #expect(cluster[sick].lines.contains { $0.message == "the database file is damaged" })
        try cluster.pass(.seconds(2))
        cluster.crash(sick, .loseUnsynced)
        #expect(try !cluster.disks[sick].exists(Self.marker))
        try cluster.restart(sick)
        #expect(try cluster.run { $0[sick].isReady })
        #expect(try get(number, at: sick, cluster) == .success(value(number)))
        #expect(try KV.pairs(ask(KV.get("other"), at: sick, cluster).get()) == ["other": "\(writes)"])
    }

    @Test(arguments: [1, 3], [40, keys - 1])
    func withoutAHealthyPeerOnlyThatPageFails(members: Int, number: Int) throws {
        let cluster = try filled(members: members)
        for member in 0..<members { try damage(number, at: member, cluster) }
        for member in 0..<members { try awaitDamage(at: member, cluster) }
        try cluster.pass(.seconds(10))
        #expect(throws: EtcdError.self) { try get(number, at: 0, cluster).get() }
        #expect(try get(5, at: 0, cluster) == .success(value(5)))
        for round in 0..<3 {
            try put("k\(number)", "round \(round)", at: 0, cluster)
            _ = try ask(KV.compact(at: cluster[0].core.revision), at: 0, cluster).get()
            try cluster.pass(.seconds(2))
            #expect(try get(number, at: 0, cluster) == .success("round \(round)"))
        }
    }

    @Test func aDamagedMemberServesAgainWhenItsHealthyPeersAreGone() throws {
        let cluster = try filled(members: 3)
        try damage(40, at: 0, cluster)
        try awaitDamage(at: 0, cluster)
        #expect(cluster[0].core.quarantine != nil)
        try damage(80, at: 1, cluster)
        try awaitDamage(at: 1, cluster)
        cluster.kill(2)
        for member in 0..<2 { cluster[member].receive(.activity(of: cluster.id(2), since: nil)) }
        #expect(try cluster.run { $0[0].core.quarantine == nil && $0[1].core.quarantine == nil && $0.leader != nil })
        #expect(try get(40, at: 0, cluster) == .failure(.damagedPageHere))
        #expect(try get(40, at: 1, cluster) == .success(value(40)))
    }

    /// A lone member meets the page when it applies the entry. One with peers must know before, and not propose it.
    @Test(arguments: [1, 3]) func aTransactionThatComparesALostValueChangesNothing(members: Int) throws {
        let cluster = try filled(members: members) { if members == 1 { $0.scrubInterval = nil } }
        for member in 0..<members { try damage(40, at: member, cluster) }
        try cluster.pass(.seconds(20))
        let request = Etcdserverpb_TxnRequest.with {
            $0.compare = [.with { ($0.key, $0.target, $0.value) = (.init("k40".utf8), .value, .init("x".utf8)) }]
            $0.failure = [.with { $0.requestPut.key = .init("written".utf8) }]
        }
        let revision = cluster[0].core.revision
        let refusal: EtcdError = members == 1 ? .damagedPage : .damagedPageHere
        #expect(try ask(.txn(request.serializedBytes(), .write), at: 0, cluster) == .failure(refusal))
        try put("next", "1", at: 0, cluster)
        #expect(cluster[0].core.revision == revision + 1)
    }

    /// The other members apply the put, so the member that cannot must stop serving.
    @Test func aPutThatKeepsARecentlyReadValueCopiesNoDamage() throws {
        let cluster = try filled(members: 3) { $0.scrubInterval = nil }
        let leader = try #require(cluster.leader)
        let sick = (leader + 1) % 3
        #expect(try get(40, at: sick, cluster) == .success(value(40)))
        try damage(40, at: sick, cluster)
        var request = Etcdserverpb_PutRequest.with { $0.key = Data("k40".utf8) }
        request.ignoreValue = true
        _ = try ask(.put(request.serializedBytes()), at: leader, cluster).get()
        #expect(try get(40, at: sick, cluster) == .failure(.quarantined))
        #expect(try get(40, at: leader, cluster) == .success(value(40)))
    }

    @Test func noEventLacksItsPreviousValueWhileAPeerHasIt() throws {
        let cluster = try filled(members: 3) { $0.scrubInterval = nil }
        let leader = try #require(cluster.leader)
        let sick = (leader + 1) % 3
        let subscription = FeedRequest.revision(.init(number: 1, stream: 1), range: nil, hasPrevious: true)
        cluster[sick].post([ClientRequest(callID: 2, body: .watch(subscription))])
        try damage(40, at: sick, cluster)
        try cluster.pass(.seconds(11))
        try put("k40", "new", at: leader, cluster)
        try awaitDamage(at: sick, cluster)
        #expect(cluster[sick].watchMessages.contains { if case .ended(.quarantined) = $0 { true } else { false } })
        #expect(!cluster[sick].watchMessages.contains { if case .published = $0 { true } else { false } })
    }

    @Test func aPhysicalCompactionFailsIfTheFileTakesNoCommits() throws {
        let cluster = try filled(members: 1)
        try damage(Self.keys - 1, at: 0, cluster)
        try put("other", "1", at: 0, cluster)
        try awaitDamage(at: 0, cluster)
        let request = Etcdserverpb_CompactionRequest.with {
            $0.revision = cluster[0].core.revision
            $0.physical = true
        }
        #expect(try ask(.compaction(request.serializedBytes()), at: 0, cluster) == .failure(.damagedPage))
    }
}
