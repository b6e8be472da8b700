import Base
import ClusterSimulation
import MartletApply
import MartletBackend
import MartletEtcdProto
import MartletMemberCore
import Platform
import PlatformSim
import Testing

/// A member that takes over a file of etcd gives its pages checksums in the background.
@Suite struct BackfillTests {
    private static let path: String = "data/member/snap/db"
    private static let values: Int = 24

    private func value(_ number: Int) -> String { "value \(number) " + String(repeating: "v", count: 100_000) }

    /// Returns a lone member that has just started on 2.4 MB of pages without checksums.
    private func migrated() throws -> SimulatedCluster {
        let cluster = try SimulatedCluster(1) { $0.scrubInterval = nil }
        #expect(try cluster.run { $0[0].isReady })
        for number in 0..<Self.values { try put("k\(number)", value(number), at: 0, cluster) }
        try cluster.stop(0)
        let disk = cluster.disks[0]
        try disk.install(DirectoryImage.unsealed(try disk.contents(of: Self.path)), at: Self.path)
        try cluster.restart(0)
        return cluster
    }

    private func remaining(_ cluster: SimulatedCluster) -> Int { cluster[0].core.applier.backend.pagesWithoutChecksum }

    @Test func anIdleMemberRewritesThemInStepsAndThenRests() throws {
        let cluster = try migrated()
        let all = remaining(cluster)
        #expect(try cluster.run { remaining($0) < all * 3 / 4 })
        let afterOneStep = remaining(cluster)
        try cluster.pass(.milliseconds(100))
        #expect(remaining(cluster) == afterOneStep && afterOneStep > 0, "the steps have pauses")
        #expect(try cluster.run { $0[0].lines.contains { $0.message == "all pages of the backend have checksums" } })
        #expect(remaining(cluster) == 0)
        try cluster.pass(.seconds(5))
        let commits = cluster[0].core.applier.backend.commits
        try cluster.pass(.seconds(5))
        #expect(cluster[0].core.applier.backend.commits == commits)
        #expect(try KV.pairs(ask(KV.get("k7"), at: 0, cluster).get()) == ["k7": value(7)])
    }

    @Test func aStepThatFindsDamageLetsTheChangesThrough() throws {
        let cluster = try migrated()
        for place in try cluster.disks[0].contents(of: Self.path).ranges(of: Array("value 15 ".utf8)) {
            try cluster.disks[0].flipBit(0, at: Int64(place.upperBound), of: Self.path)
        }
        #expect(try cluster.run { $0[0].core.statistics().isDamaged })
        try put("later", "1", at: 0, cluster)
        let backend = cluster[0].core.applier.backend
        #expect(try cluster.run { _ in backend.committedIndex == backend.consistentIndex })
        #expect(try ask(KV.get("k15"), at: 0, cluster) == .failure(.damagedPage))
    }

    @Test func aStepThatFindsNoSpaceLetsTheChangesThrough() throws {
        let disk = SimDisk()
        let cluster = try migrated()
        try disk.install(try cluster.disks[0].contents(of: Self.path), at: "db")
        let file = try BackendFile.open("db", on: disk)
        let backend = try BufferedBackend(try file.read())
        let all = backend.pagesWithoutChecksum
        backend.put([1], [2], in: .lease)
        disk.inject(Fault(.write, .fail(.noSpace)))
        backend.committed(try #require(backend.freeze(backfillBytes: 1 << 20)).write(to: file))
        #expect(disk.waitingFaults == 0 && backend.pagesWithoutChecksum > all * 3 / 4)
        #expect(try BufferedBackend(try file.read()).get([1], in: .lease) == [2])
    }
}
