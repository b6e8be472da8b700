internal import Base
internal import Checkers
internal import MartletApply
internal import MartletEtcdProto
internal import MartletMemberCore
internal import MartletMembership
internal import Platform
internal import SwiftProtobuf

/// A workload in which several operators add voters at nearly the same time, each at a random member. The new voters
/// never start, and are removed again. The strict check must refuse every addition that would cost the quorum.
package final class RivalOperators: Workload {
    package let group: ClientGroup
    private let world: World
    private let operators: Int
    /// The number of additions so far, which gives each its own peer URL.
    private var additions: Int = 0

    package init(_ group: ClientGroup, _ world: World, clients: Int) {
        self.group = group
        self.world = world
        operators = clients
    }

    package func start() { group.later { [unowned self] in act() } }

    /// Removes a voter that has not started if the cluster can bear no further one, and otherwise adds voters.
    private func act() {
        group.call(.memberList(linearizable: true)) { [unowned self] result in
            guard case .success(let bytes) = result, !group.isStopped else { return start() }
            let members = try Requests.decoded(Etcdserverpb_MemberListResponse.self, bytes).members
            let unstarted: [Etcdserverpb_Member] = members.filter(\.name.isEmpty)
            guard let extra = unstarted.first, !Self.isQuorum(members.count - unstarted.count, of: members.count + 1)
            else { return addVoters() }
            group.call(.memberRemove(MemberID(extra.id))) { [unowned self] _ in start() }
        }
    }

    private func addVoters() {
        var waiting: Int = operators
        for _ in 0..<operators {
            additions += 1
            let addition: ClientRequest.Body = .memberAdd(peerURLs: ["http://never\(additions):2380"], isLearner: false)
            group.wait(.microseconds(group.random.next(below: 20_000))) { [unowned self] in
                group.call(addition) { [unowned self] result in
                    if case .success = result { group.count("rival additions made") }
                    if case .failure(.refused(.notEnoughStartedMembers)) = result {
                        group.count("rival additions refused")
                    }
                    try judge()
                    waiting -= 1
                    if waiting == 0 { start() }
                }
            }
        }
    }

    package func judge() throws {
        for case let member? in world.cluster.members {
            let voters: [ClusterMember] = member.core.applier.cluster.voters
            let started: Int = voters.count(where: \.isStarted)
            guard voters.isEmpty || Self.isQuorum(started, of: voters.count) else {
                throw Violation("no membership change costs the quorum", "\(started) of \(voters.count) voters run")
            }
        }
    }

    private static func isQuorum(_ count: Int, of voters: Int) -> Bool { count >= RaftCluster.quorum(of: voters) }
}
