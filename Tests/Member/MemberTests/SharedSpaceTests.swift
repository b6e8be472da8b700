import Base
import ClusterSimulation
import MartletApply
import MartletBackend
import MartletEtcdProto
import MartletMVCC
import MartletMemberCore
import Platform
import Simulation
import Testing

/// Several members that lack space at the same time.
@Suite struct SharedSpaceTests {
    private static let value: String = String(repeating: "v", count: 50_000)

    /// - Returns: the first refusal; nil if there is none in 60 puts.
    private func fill(at i: Int, _ cluster: SimulatedCluster) throws -> EtcdError? {
        for n in 0..<60 {
            if case .failure(let error) = try ask(try KV.put("k\(n)", Self.value), at: i, cluster) { return error }
        }
        return nil
    }

    private func deleteAndCompact(at i: Int, _ cluster: SimulatedCluster) throws {
        _ = try ask(try KV.delete(from: "k", to: "l"), at: i, cluster).get()
        _ = try ask(try KV.compact(at: cluster[i].core.revision), at: i, cluster).get()
    }

    private func alarms(at i: Int, _ cluster: SimulatedCluster) -> [MemberID] {
        cluster[i].core.applier.alarms.all.map(\.member)
    }

    @Test(arguments: [false, true]) func eachMemberEndsItsOwnAlarm(isOneDown: Bool) throws {
        let cluster = try SimulatedCluster.ready { $0.quotaBytes = 2 << 20 }
        #expect(try fill(at: 0, cluster) == .noSpace)
        for i in 1..<3 {
            #expect(try ask(try KV.put("k", Self.value + Self.value), at: i, cluster) == .failure(.noSpace))
        }
        try cluster.pass(.seconds(5))
        #expect(alarms(at: 0, cluster).count == 3, "no alarm ends while there is no room")
        if isOneDown {
            try cluster.stop(2)
            try cluster.pass(.seconds(3))
        }
        try deleteAndCompact(at: 0, cluster)
        try cluster.pass(.seconds(5))
        #expect(alarms(at: 0, cluster) == (isOneDown ? [cluster.id(2)] : []))
        if isOneDown { try cluster.restart(2) }
        #expect(try cluster.run { cluster in (0..<3).allSatisfy { alarms(at: $0, cluster).isEmpty } })
        for i in 0..<3 { try put("k", Self.value, at: i, cluster) }
    }

    /// etcd raises the alarm here, and needs `defrag` and `alarm disarm`.
    @Test(arguments: [2, 3]) func unremovedHistoryRefusesPutsOnlyUntilItIsGone(count: Int) throws {
        let cluster = try SimulatedCluster.ready { $0.quotaBytes = 2 << 20 }
        for i in 0..<count {
            cluster.configure(i) { ($0.compactionSlice, $0.compactionPause) = (1, .milliseconds(500)) }
            try cluster.stop(i)
            try cluster.restart(i)
            try #require(try cluster.run { $0[i].isReady })
        }
        for n in 0..<25 { try put("k\(n)", Self.value, at: 0, cluster) }
        try cluster.pass(.seconds(31))
        try deleteAndCompact(at: 0, cluster)
        try cluster.pass(.milliseconds(100))
        let large: ClientRequest.Body = try KV.put("large", String(repeating: "v", count: 1 << 20))
        for i in 0..<count { #expect(try ask(large, at: i, cluster) == .failure(.noSpace), "member \(i)") }
        for i in 0..<3 { try put("small", "v", at: i, cluster) }
        #expect(try cluster.run { cluster in (0..<3).allSatisfy { !cluster[$0].isCompacting } })
        try cluster.pass(.seconds(1))
        #expect((0..<3).allSatisfy { i in !cluster[i].lines.contains { $0.message == "raising the NOSPACE alarm" } })
        _ = try ask(large, at: 0, cluster).get()
    }

    /// etcd's processes end here.
    @Test(arguments: [2, 3], [".wal", "snap/db"]) func fullDisksRefusePutsOnlyWhileTheyAreFull(
        count: Int, path: String
    ) throws {
        let cluster = try SimulatedCluster.ready()
        try put("before", "v", at: 0, cluster)
        try cluster.pass(.milliseconds(100))
        for i in 0..<count { cluster.fillDisk(at: path, of: i) }
        var load: SteadyLoad = SteadyLoad(at: 0, cluster)
        try load.run(for: .seconds(3))
        for i in 0..<count {
            let result: Result<[UInt8], EtcdError> = try ask(try KV.put("k", "v"), at: i, cluster)
            #expect(result == .failure(.noSpace), "\(result)")
        }
        for i in 0..<3 {
            let response: [UInt8] = try ask(try KV.get("before", serializable: true), at: i, cluster).get()
            #expect(try KV.pairs(response) == ["before": "v"])
        }
        for i in 0..<count { _ = cluster.healDisk(i) }
        try cluster.pass(.seconds(6))
        for i in 0..<3 { try put("after", "v", at: i, cluster) }
        #expect(alarms(at: 0, cluster).isEmpty)
    }

    /// One compaction starts it on all members. No put waits for it, even if it hangs on all.
    @Test func allFilesShrinkAtOnceBesideTheClients() throws {
        let cluster = try SimulatedCluster.ready()
        for _ in 0..<3 { #expect(try fill(at: 0, cluster) == nil) }
        try cluster.pass(.seconds(31))
        let sizes: [Int] = (0..<3).map { Int(cluster[$0].core.applier.backend.size) }
        let term: UInt64 = cluster[0].core.term.rawValue
        try deleteAndCompact(at: 0, cluster)
        var load: SteadyLoad = SteadyLoad(at: 0, cluster)
        try load.run(for: .seconds(8)) { step in cluster.busyBackends = (20..<320).contains(step) ? [0, 1, 2] : [] }
        for i in 0..<3 { #expect(Int(cluster[i].core.applier.backend.size) < sizes[i] / 2, "member \(i)") }
        #expect(load.errors.isEmpty && load.longestWait < .milliseconds(100), "\(load.errors) \(load.longestWait)")
        #expect(cluster[0].core.term.rawValue == term)
    }
}
