import Base
import ClusterSimulation
import MartletEtcdProto
import MartletMemberCore
import MartletMemberRuntime
import PlatformSim
import Simulation
import Testing

/// What the applied part of the log takes in memory.
@Suite struct LogMemoryTests {
    @Test("Large entries bring a snapshot long before there are many", arguments: [false, true])
    func largeEntries(isLarge: Bool) throws {
        var configuration = SimulatedMember.configuration()
        configuration.snapshotCount = 1000
        configuration.snapshotCatchUpEntries = 500
        configuration.snapshotLogBytes = 1 << 20
        let member = try SimulatedMember(on: SimDisk(), clock: ManualClock(), configuration: configuration)
        #expect(member.run { $0.isReady })
        let value = String(repeating: "v", count: isLarge ? 50_000 : 50)
        for i in 0..<70 {
            member.post([ClientRequest(callID: UInt64(i), body: try KV.put("key \(i)", value))])
            #expect(member.run { $0.responses[UInt64(i)] != nil })
        }
        // 3.5 MB; each snapshot begins behind 1 MiB.
        let saved = member.lines.filter { $0.message == "saved snapshot" }.count
        #expect(saved == (isLarge ? 3 : 0))
        #expect(try #require(member.takeResponse(69)).get().isEmpty == false)
    }

    @Test("Entries leave the memory between snapshots, once the followers have them")
    func trimmedBehindTheSlowestFollower() throws {
        let cluster = try SimulatedCluster(3) {
            $0.snapshotCount = 1000
            $0.keptLogBytes = 20_000
        }
        #expect(try cluster.run { $0.members.allSatisfy { $0?.isReady ?? false } })
        let leader = try #require(cluster.leader)
        let (near, away) = ((leader + 1) % 3, (leader + 2) % 3)
        func kept(_ i: Int) -> Int { cluster[i].core.committedIndex - cluster[i].core.firstIndex }
        cluster.cutOff = [away]
        for number in 0..<40 { try put("k\(number)", String(repeating: "v", count: 5000), at: leader, cluster) }
        #expect(try cluster.run { _ in kept(near) < 6 })
        #expect(kept(leader) >= 39)
        cluster.cutOff = []
        #expect(try cluster.run { _ in kept(leader) < 6 && cluster[away].core.revision == 41 })
        #expect(cluster.snapshotsSent == 0)
    }
}
