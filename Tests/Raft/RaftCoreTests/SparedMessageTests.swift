import Base
import RaftCore
import Synchronization
import Testing

/// Messages that two options leave out, and the cases in which they are needed after all.
@Suite struct SparedMessageTests {
    private func elected(_ count: Int, learners: [Int] = [], spares: Bool = true) throws -> MiniCluster {
        var cluster = try MiniCluster(count, learners: learners) {
            $0.omitsRepeatedAcknowledgements = spares
            $0.countsReaderForQuorum = spares
        }
        try cluster.elect(1)
        return cluster
    }

    private final class Tally: Sendable {
        let types = Mutex<[MessageType]>([])
    }

    /// Runs until nothing is left to do.
    private func count(_ type: MessageType, in cluster: inout MiniCluster) throws -> Int {
        let tally = Tally()
        cluster.loses = { message in
            tally.types.withLock { $0.append(message.type) }
            return false
        }
        try cluster.settle()
        return tally.types.withLock { $0.count { $0 == type } }
    }

    @Test(arguments: [(true, 2), (false, 4)]) func responsesForAnEntry(spares: Bool, expected: Int) throws {
        var cluster = try elected(3, spares: spares)
        try cluster[1].propose([1])
        #expect(try count(.appendResponse, in: &cluster) == expected)
        #expect((1...3).allSatisfy { cluster[$0].committed == cluster[1].lastIndex })
    }

    @Test func aLostAcknowledgementIsRepeatedAfterAHeartbeat() throws {
        var cluster = try elected(3)
        cluster.loses = { $0.type == .appendResponse && $0.from == MemberID(3) }
        try cluster[1].propose([1])
        try cluster.settle()
        #expect(cluster[3].committed == cluster[1].lastIndex)
        #expect(cluster[1].status.progress[MemberID(3)]?.match != cluster[1].lastIndex)
        cluster[1].tick()
        #expect(try count(.appendResponse, in: &cluster) == 1)
        #expect(cluster[1].status.progress[MemberID(3)]?.match == cluster[1].lastIndex)
    }

    @Test(
        arguments: [
            (3, [], 2, true, 0), (3, [], 2, false, 2), (3, [], 1, true, 2), (4, [], 2, true, 3), (5, [], 2, true, 4),
            (4, [4], 4, true, 3), (4, [4], 2, true, 0),
        ] as [(Int, [Int], Int, Bool, Int)])
    func heartbeatsForARead(nodes: Int, learners: [Int], reader: Int, spares: Bool, expected: Int) throws {
        var cluster = try elected(nodes, learners: learners, spares: spares)
        cluster[reader].readIndex(context: [7])
        #expect(try count(.heartbeat, in: &cluster) == expected)
        #expect(cluster.reads[reader - 1].map(\.index) == [cluster[1].committed])
    }

    @Test func aDeposedLeadersAnswerIsIgnored() throws {
        var cluster = try elected(3)
        cluster[2].readIndex(context: [7])
        try cluster.work(2)
        let request = cluster.network.removeLast()
        cluster.loses = { $0.to == MemberID(1) || $0.from == MemberID(1) }
        try cluster.elect(3)
        try cluster[3].propose([1])
        try cluster.settle()
        #expect(cluster[1].isLeader && cluster[2].committed > cluster[1].committed)
        cluster.network.append(request)
        #expect(try count(.readIndexResponse, in: &cluster) == 1)
        #expect(cluster.reads[1].isEmpty)
    }
}
