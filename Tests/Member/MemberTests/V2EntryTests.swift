import Base
import ClusterSimulation
import MartletApply
import MartletBackend
import MartletEtcdProto
import MartletMemberCore
import RaftCore
import Testing

/// etcd 3.7 panics at an entry that is only a request of the v2 API, in its own log or from its leader.
@Suite struct V2EntryTests {
    private let cluster: SimulatedCluster

    init() throws {
        cluster = try SimulatedCluster(3) { ($0.snapshotCount, $0.snapshotCatchUpEntries) = (10_000, 5_000) }
        try cluster.pass(.seconds(3))
    }

    /// Proposes what an etcd 3.5 does.
    /// - Returns: the index of the entry.
    @discardableResult private func putV2(_ path: String, _ value: String, fields: [UInt8] = []) throws -> LogIndex {
        var request: [UInt8] = []
        Wire.appendVarintField(1, 1, to: &request)
        for (field, text) in [(2, "PUT"), (3, path), (4, value)] {
            Wire.appendBytesField(field, text.utf8, to: &request)
        }
        Wire.appendVarintField(5, 0, to: &request)
        let leader = try #require(cluster.leader)
        var message = Message(type: .propose, to: cluster.id(leader))
        message.from = cluster.id((leader + 1) % 3)
        message.entries = [Entry(term: .zero, index: .zero, data: request + fields)]
        cluster[leader].receive(.messages([message]))
        try cluster.pass(.milliseconds(200))
        return cluster[leader].core.applier.v2.lastEntry
    }

    private func snapshots(at i: Int) -> Int { cluster[i].lines.count { $0.message == "saved snapshot" } }

    @Test(arguments: ["3.4.0", "3.5.0"]) func aRestartWritesNone(version: String) throws {
        let last = try putV2("/0/version", version)
        try #require(last > .zero && cluster[1].core.statistics().clusterVersion == version)
        try cluster.stop(0)
        try cluster.restart(0)
        try cluster.pass(.seconds(5))
        #expect(cluster[0].isReady && cluster[1].core.applier.v2.lastEntry == last)
    }

    @Test(arguments: [false, true]) func aSnapshotCoversThoseOfOthers(afterRestart: Bool) throws {
        try putV2("/0/version", "3.7.0")
        try #require(snapshots(at: 0) == 0)
        if afterRestart {
            try cluster.stop(0)
            try cluster.restart(0)
        }
        try cluster.pass(.seconds(12))
        #expect(snapshots(at: 0) == 1)
        #expect(cluster[0].core.firstIndex > LogIndex(1), "a new member would get the whole log")
    }

    /// The operator who has overlooked v2 clients can still go back to their keys.
    @Test(arguments: [[], [0x32, 0, 0x38, 0], [0x38, 9, 0x40, 0]] as [[UInt8]])
    func aV2KeyStopsAMemberBeforeItsFilesDropIt(fields: [UInt8]) throws {
        try putV2("/0/version", "3.5.0")
        try cluster.pass(.seconds(5))
        let refusal = #expect(throws: MemberError.self) { try putV2("/1/key", "value", fields: fields) }
        #expect(refusal?.description.contains("--v2-deprecation=write-only-drop-data") == true)
        let stopped = try #require((0..<3).map { cluster[$0] }.first { $0.failure != nil })
        #expect(stopped.core.applier.backend.committedIndex < stopped.core.applier.v2.lastEntry)
    }

    /// The fields are `prevValue`, `prevIndex` and `prevExist`.
    @Test(arguments: [[0x32, 1, 97], [0x38, 9], [0x40, 1]] as [[UInt8]])
    func aV2WriteThatFailsStopsNobody(fields: [UInt8]) throws {
        try putV2("/0/version", "3.5.0")
        try cluster.pass(.seconds(5))
        try putV2("/1/key", "value", fields: fields)
        #expect((0..<3).allSatisfy { cluster[$0].isReady && !cluster[$0].core.applier.v2.hasKeys })
    }

    @Test func aMemberThatWasAwayGetsNone() throws {
        let away = (try #require(cluster.leader) + 2) % 3
        try cluster.stop(away)
        let entry = try putV2("/0/version", "3.7.0")
        try cluster.pass(.seconds(12))
        try cluster.restart(away)
        #expect(try cluster.run { _ in cluster[away].core.applier.backend.consistentIndex >= entry })
        #expect(cluster[away].core.applier.v2.lastEntry == .zero)
    }
}
