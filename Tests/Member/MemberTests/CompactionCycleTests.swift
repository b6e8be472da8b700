import Base
import ClusterSimulation
import MartletApply
import MartletBackend
import MartletEtcdProto
import MartletMemberCore
import Platform
import Simulation
import Testing

/// The backend file keeps the space that the next cycle of writes and compaction fills again, and no other.
@Suite struct CompactionCycleTests {
    private static let value = String(repeating: "v", count: 50_000)
    private let cluster: SimulatedCluster

    private var backend: BufferedBackend { cluster[0].core.applier.backend }

    /// Three cycles of 1 MB have passed.
    init() throws {
        cluster = try SimulatedCluster.ready()
        for _ in 0..<3 { try cycle() }
    }

    /// Overwrites a key and compacts all history, in 4 s.
    /// - Returns: the file's size before the compaction.
    @discardableResult
    private func cycle(puts: Int = 20) throws -> Int {
        for _ in 0..<puts { try put("k", Self.value, at: 0, cluster) }
        cluster[0].post([ClientRequest(callID: 7, body: .hash)])
        try cluster.pass(.seconds(2))
        try #require(cluster[0].takeResponse(7) != nil, "a hash commits the backend")
        let size = backend.size
        _ = try ask(try KV.compact(at: cluster[0].core.revision), at: 0, cluster).get()
        try cluster.pass(.seconds(2))
        return size
    }

    @Test func aSteadyCycleKeepsTheFileUntilItEnds() throws {
        for _ in 0..<3 {
            let commits = backend.commits
            let size = try cycle()
            #expect(backend.size >= size && backend.sizeInUse < size / 4)
            #expect(backend.commits - commits <= 3, "a file that shrinks is committed every 100 ms")
        }
        try cluster.pass(.seconds(10))
        #expect(backend.size < 300_000)
    }

    @Test func aBulkLoadIsGivenBackAtOnce() throws {
        let size = try cycle(puts: 120)
        #expect(size > 6_000_000 && backend.size < 2_500_000)
    }

    @Test(arguments: [(minutes: 60, isKept: true), (minutes: 24 * 60, isKept: false)])
    func rareCompactionsKeepNoHeadroom(minutes: Int, isKept: Bool) {
        let start = Instant(nanoseconds: 0)
        var cycles = CompactionCycles(now: start)
        let rooms = (0..<4).map { number in
            defer { cycles.wrote(1000) }
            return cycles.headroom(compacted: Int64(number), at: start + .seconds(60 * minutes * number))
        }
        #expect(rooms == (isKept ? [0, 0, 2000, 2000] : [0, 0, 0, 0]))
    }

    @Test func aFullDiskGetsTheRoomBack() throws {
        try #require(backend.size > 1_000_000)
        cluster.fillDisk(at: ".wal", of: 0)
        cluster[0].post([ClientRequest(callID: 8, body: try KV.put("other", "v"))])
        try cluster.pass(.milliseconds(200))
        // The file is not committed ahead of the log. A real disk has room for the log once it has freed a segment.
        _ = cluster.healDisk(0)
        try cluster.pass(.seconds(3))
        #expect(backend.size < 300_000)
    }
}
