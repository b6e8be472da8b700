import Base
import ClusterSimulation
import MartletMemberCore
import Platform
import Testing

/// A pause a little longer than the election timeout, as in the snapshot of a virtual machine, is no failure.
@Suite struct ShortPauseTests {
    enum Part: CaseIterable { case leader, followers, links }

    private func pause(_ part: Part, for length: Duration, _ cluster: SimulatedCluster) throws {
        let leader = try #require(cluster.leader)
        switch part {
        case .leader: cluster.paused = [leader]
        case .followers: cluster.paused = Set(cluster.members.indices).subtracting([leader])
        case .links: cluster.cutOff = Set(cluster.members.indices)
        }
        try cluster.pass(length)
        (cluster.paused, cluster.cutOff) = ([], [])
    }

    @Test(arguments: Part.allCases, [3, 5]) func bringsNoElection(part: Part, count: Int) throws {
        let cluster = try SimulatedCluster.ready(count)
        let term = cluster[0].core.term
        for _ in 0..<12 {
            try pause(part, for: .milliseconds(1_200), cluster)
            // The next pause begins at another moment between two ticks.
            try cluster.pass(.milliseconds(1_310))
        }
        #expect(cluster[0].core.term == term)
        // The control: within two election timeouts the cluster acts, as etcd does.
        try pause(part, for: .seconds(2), cluster)
        #expect(try cluster.run { $0[0].core.term > term })
    }
}
