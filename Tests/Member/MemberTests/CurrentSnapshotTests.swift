import ClusterSimulation
import MartletEtcdProto
import MartletMemberCore
import MartletMemberRuntime
import Platform
import PlatformSim
import Simulation
import Testing

/// A client's snapshot holds all that the member had applied, or the call fails.
@Suite struct CurrentSnapshotTests {
    /// A follower applies what its own log lacks, and the backend file must not be ahead of the log.
    @Test(arguments: [(1, "snap/db"), (3, "snap/db"), (3, ".wal")])
    func aFullDiskFailsTheCall(size: Int, path: String) throws {
        let cluster: SimulatedCluster = try SimulatedCluster(size)
        #expect(try cluster.run { $0.members.allSatisfy { $0?.isReady ?? false } })
        let leader: Int = try #require(cluster.leader)
        let full: Int = (leader + 1) % size
        let disk: SimDisk = try #require(cluster[full].disk as? SimDisk)
        disk.inject(Fault(.write, path: path, times: .max, .fail(.noSpace)))
        try put("k", "new", at: leader, cluster)
        #expect(try cluster.run { $0[full].core.revision == $0[leader].core.revision })
        for body: ClientRequest.Body in [.snapshot, .hash] {
            guard case .failure(let error) = try ask(body, at: full, cluster) else {
                Issue.record("\(body) is served from a file that lacks the put")
                continue
            }
            #expect(error.code == .resourceExhausted && error.message.contains("disk of this member is full"))
        }
        disk.clearFaults()
        _ = try ask(.snapshot, at: full, cluster).get()
    }
}
