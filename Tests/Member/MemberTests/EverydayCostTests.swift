import Base
import ClusterSimulation
import MartletApply
import MartletBackend
import MartletMemberCore
import Platform
import PlatformSim
import RaftCore
import Simulation
import Testing

/// What single requests cost three members, counted.
@Suite struct EverydayCostTests {
    private let cluster: SimulatedCluster
    private let leader: Int

    init() throws {
        cluster = try SimulatedCluster(3) { $0.snapshotCount = 100_000 }
        #expect(try cluster.run { $0.members.allSatisfy { $0?.isReady ?? false } })
        leader = try #require(cluster.leader)
        _ = try cluster.run(upTo: .seconds(40)) { _ in false }
    }

    private func total(_ figure: (SimulatedMember) -> Int) -> Int { (0..<3).reduce(0) { $0 + figure(cluster[$1]) } }

    private func messages(_ work: () throws -> Void) rethrows -> [MessageType: Int] {
        let before = cluster.messagesSent
        try work()
        return cluster.messagesSent.merging(before, uniquingKeysWith: -).filter { $0.value > 0 }
    }

    @Test func aPutIsOneSyncAtEachMemberAndSixMessages() throws {
        func figures() -> [Int] {
            [
                total { $0.appends }, total { $0.syncs }, total { $0.core.applier.backend.commits },
                total { Int($0.core.statistics().walBytes) },
            ]
        }
        let before = figures()
        let sent = try messages {
            for number in 0..<50 {
                try put("key\(number)", String(repeating: "v", count: 500), at: leader, cluster)
                _ = try cluster.run(upTo: .milliseconds(100)) { _ in false }
            }
        }
        let cost = zip(figures(), before).map(-)
        #expect(cost[1] == 150 && (150 * 500..<150 * 620).contains(cost[3]), "\(cost)")
        // Each member commits its backend about once a second, not once a put.
        #expect((15...27).contains(cost[2]), "\(cost)")
        // A heartbeat that meets a put causes another append, a response, or a write of the commit index.
        // A commit may write that index, too.
        #expect((150...185 + cost[2]).contains(cost[0]), "\(cost)")
        #expect((200...235).contains(sent[.append, default: 0]), "\(sent)")
        #expect((100...135).contains(sent[.appendResponse, default: 0]), "\(sent)")
    }

    @Test func aReadAtAFollowerIsTwoMessages() throws {
        let start = cluster.clock.now()
        let sent = try messages {
            for _ in 0..<50 { _ = try ask(KV.get("key"), at: (leader + 1) % 3, cluster).get() }
        }
        let ticks = Int((cluster.clock.now() - start) / .milliseconds(100)) + 1
        #expect(sent[.readIndex] == 50 && sent[.readIndexResponse] == 50)
        #expect(sent[.heartbeat, default: 0] <= 2 * ticks, "\(sent)")
    }

    @Test func anIdleClusterWritesNothingAndItsFollowersSetFewTimers() throws {
        let before = cluster.disks.map(\.syncCount)
        var timers = [Set<Instant>](repeating: [], count: 3)
        _ = try cluster.run(upTo: .seconds(40)) { cluster in
            for member in 0..<3 { timers[member].insert(cluster[member].wakeAt ?? cluster.clock.now()) }
            return false
        }
        #expect(cluster.disks.map(\.syncCount) == before)
        for member in 0..<3 { #expect(abs(timers[member].count - (member == leader ? 400 : 100)) <= 3) }
    }
}
