internal import Base
internal import MartletEtcdProto
internal import MartletMemberCore
internal import Platform
internal import Simulation
internal import SwiftProtobuf

/// A workload that repeatedly transfers the leadership to a random member.
package final class LeaderMoves: Workload {
    package let group: ClientGroup

    package init(_ group: ClientGroup) { self.group = group }

    package func start() { group.later { [unowned self] in act() } }

    private func act() {
        let again = { [unowned self] in group.later { [unowned self] in act() } }
        group.call(.status) { [unowned self] result in
            guard case .success(let bytes) = result else { return again() }
            let id = MemberID(try Requests.decoded(Etcdserverpb_StatusResponse.self, bytes).leader)
            guard let leader = group.host.members.first(where: { group.host.id(of: $0) == id }) else { return again() }
            let target = group.host.id(of: group.anyMember())
            group.call(.moveLeader(to: target), at: leader, timeout: .seconds(3)) { [unowned self] result in
                if case .success = result, target != id { group.count("leadership transfers") }
                again()
            }
        }
    }
}

/// A workload that repeatedly compacts the history, up to a revision so recent that clients may still be reading it.
package final class Compactions: Workload {
    package let group: ClientGroup

    package init(_ group: ClientGroup) { self.group = group }

    package func start() { group.later { [unowned self] in act() } }

    private func act() {
        let again = { [unowned self] in group.later { [unowned self] in act() } }
        group.call(Requests.range("compactions")) { [unowned self] result in
            guard case .success(let bytes) = result else { return again() }
            let newest = try Requests.decoded(Etcdserverpb_RangeResponse.self, bytes).header.revision
            let revision = newest - Int64(group.random.next(below: 40))
            guard revision > 0 else { return again() }
            group.compact(revision) { [unowned self] result in
                if case .success = result { group.count("compactions") }
                again()
            }
        }
    }
}
