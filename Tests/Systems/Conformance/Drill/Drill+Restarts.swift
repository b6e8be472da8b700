import MartletEtcdProto
import SwiftProtobuf
import TestSupport

// How a member comes back, at a new peer address if the surroundings say so.
extension Drill {
    /// A new literal address needs `member update`, which etcd's manual puts before the restart.
    func announceNextAddress(of member: Int) async throws {
        guard row.surroundings.hasNewAddresses, !row.surroundings.hasNames else { return }
        let request = Etcdserverpb_MemberUpdateRequest.with {
            ($0.id, $0.peerUrls) = (cluster.members[member].id, [peers.peerURL(of: member, isNext: true)])
        }
        // The victim's disk may hang.
        let other = member == Self.victim + 1 ? Self.victim + 2 : Self.victim + 1
        try await cluster.wait("the update of a peer URL") {
            do {
                let _: Etcdserverpb_MemberUpdateResponse = try await cluster.ask(other, "Cluster/MemberUpdate", request)
                return true
            } catch let error as Failed {
                // An earlier try may have timed out, and been applied.
                return error.description.contains("Peer URLs already exists")
            }
        }
    }

    /// Starts a member that is down, and does not wait for it. Call ``announceNextAddress(of:)`` before.
    func relaunch(_ member: Int) async throws {
        if row.surroundings.hasNewAddresses { try await peers.move(member) }
        try cluster.launch(member) { peers.advertise(member, in: &$0) }
    }
}
