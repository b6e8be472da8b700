import Base
import ClusterSimulation
import MartletEtcdProto
import MartletMemberCore
import Platform
import RaftCore
import Simulation
import Testing

@Suite("Requests that wait in a member") struct WaitingRequestTests {
    /// Sends a request to a follower, and returns its proposal, which the network has held back.
    private func heldProposal(of body: ClientRequest.Body, at follower: Int, _ cluster: SimulatedCluster) throws
        -> Message
    {
        var held: Message?
        cluster.transport = { transmission in
            guard case .message(let message) = transmission.content, message.type == .propose else {
                return try transmission.arrive()
            }
            held = message
        }
        cluster[follower].post([ClientRequest(callID: 1, body: body)])
        try #require(try cluster.run { _ in held != nil })
        cluster.transport = nil
        return try #require(held)
    }

    /// Request IDs hold only 16 bits of the member's ID, so those of two members can be equal.
    @Test("An entry of another type with the same request ID leaves a request waiting", arguments: [true, false])
    func equalRequestIDs(isMembershipChange: Bool) throws {
        let cluster = try SimulatedCluster.ready { _ in }
        let leader = try #require(cluster.leader)
        let follower = (leader + 1) % 3
        let update = ClientRequest.Body.memberUpdate(cluster.id(follower), peerURLs: ["http://127.0.0.1:9"])
        let own = try heldProposal(of: isMembershipChange ? update : KV.put("k", "v"), at: follower, cluster)
        var foreign = own
        if isMembershipChange {
            let id = try RaftCore.ConfChange(decoding: own.entries[0].data).id
            let data = ProposalKind.leaseRevoke.entry(InternalRequestEncoder.leaseRevoke(LeaseID(7)), requestID: id)
            foreign.entries = [Entry(term: .zero, index: .zero, data: data)]
        } else {
            var change = ConfChange(type: .removeNode, nodeID: MemberID(7))
            change.id = try InternalRequest(own.entries[0].data).id
            foreign.entries = [Entry(type: .confChange, term: .zero, index: .zero, data: change.encoded())]
        }
        let before = cluster[follower].core.statistics().appliedIndex
        cluster[leader].receive(.messages([foreign]))
        try #require(try cluster.run { $0[follower].core.statistics().appliedIndex > before })
        #expect(cluster[follower].responses[1] == nil)

        cluster[leader].receive(.messages([own]))
        try #require(try cluster.run { $0[follower].responses[1] != nil })
        _ = try #require(cluster[follower].responses[1]).get()
    }

    @Test("A write that has failed before it was proposed is never proposed")
    func expiredWriteIsDropped() throws {
        let cluster = try SimulatedCluster.ready { _ in }
        let follower = (try #require(cluster.leader) + 1) % 3
        let member = cluster[follower]
        cluster.cutOff = [follower]
        try #require(try cluster.run { _ in !member.core.hasLeader })
        // The read's deadline wakes the member between two ticks, when the write's has passed too.
        let deadline = member.machineClock.now() + .milliseconds(15)
        member.post([
            ClientRequest(callID: 1, body: try KV.put("k", "v"), deadline: deadline),
            ClientRequest(callID: 2, body: try KV.get("k"), maxStaleness: .milliseconds(20)),
        ])
        try #require(try cluster.run { _ in member.responses[1] != nil })
        #expect(member.responses[1] == .failure(.deadlineExceeded))
        #expect(member.core.queuedProposals == 0)
    }

    @Test("Lists of leases count towards the limit on waiting requests")
    func leaseListsAreLimited() throws {
        let cluster = try SimulatedCluster(1) { $0.maxWaitingRequests = 10 }
        try #require(try cluster.run { $0[0].isReady })
        cluster[0].post((1...11).map { ClientRequest(callID: $0, body: .leases) })
        try #require(try cluster.run { $0[0].answered == 11 })
        #expect(cluster[0].responses.filter { $0.value == .failure(.tooManyRequests) }.map(\.key) == [11])
    }
}
