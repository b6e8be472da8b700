internal import Base
internal import Checkers
package import MartletEtcdProto
package import MartletMemberCore
internal import MartletMembership
internal import SwiftProtobuf

/// A workload that keeps replacing members: a new member joins, as a voter or as a learner that is then promoted, and
/// then a random member is removed. A removed member must never return.
///
/// A membership change without a response may take effect at any later time, so each step is chosen from the current
/// member list.
package final class Replacements: Workload {
    package let group: ClientGroup
    private let machines: any MachineHost
    /// The number of voters that the cluster has while no member is being replaced.
    private let voters: Int
    /// Called when a membership change has been acknowledged.
    var onChange: (() -> Void)?
    private var removed: Set<UInt64> = []

    package init(_ group: ClientGroup, _ machines: any MachineHost, voters: Int = 3) {
        self.group = group
        self.machines = machines
        self.voters = voters
    }

    package func start() { group.later { [unowned self] in act() } }

    private func act() {
        group.call(.memberList(linearizable: true)) { [unowned self] result in
            guard case .success(let bytes) = result else { return start() }
            let list = try Requests.decoded(Etcdserverpb_MemberListResponse.self, bytes)
            try check(list.members)
            if group.isStopped { return }
            try machines.startNewMembers(of: JoinedCluster(list.header, list.members))
            if let learner = list.members.first(where: \.isLearner) { return promote(learner.id) }
            if list.members.count <= voters {
                // A cluster with fewer than three voters would lose its quorum by adding a voter that is not running
                // yet.
                let isLearner = list.members.count < 3 || group.random.chance(1, in: 2)
                return add(machines.makePeerURL(), isLearner: isLearner)
            }
            remove(list.members[group.random.next(below: list.members.count)].id) { [unowned self] in
                group.count("members removed")
                start()
            }
        }
    }

    private func check(_ members: [Etcdserverpb_Member]) throws {
        if let returned = members.first(where: { removed.contains($0.id) }) {
            throw Violation("a removed member stays removed", "the list has \(MemberID(returned.id))")
        }
    }

    private func add(_ url: String, isLearner: Bool) {
        group.call(.memberAdd(peerURLs: [url], isLearner: isLearner)) { [unowned self] result in
            guard case .success(let bytes) = result else { return start() }
            let response = try Requests.decoded(Etcdserverpb_MemberAddResponse.self, bytes)
            try check(response.members)
            onChange?()
            if isLearner, !group.isStopped, group.random.chance(1, in: 4) {
                // A member ID is derived from the peer URL and the time in seconds, so adding the same URL again often
                // produces the ID that has just been removed.
                return remove(response.member.id) { [unowned self] in
                    group.count("additions repeated")
                    add(url, isLearner: true)
                }
            }
            try machines.startNewMembers(of: JoinedCluster(response.header, response.members))
            group.count("members added")
            start()
        }
    }

    private func promote(_ id: UInt64) {
        group.call(.memberPromote(MemberID(id), forwarded: false)) { [unowned self] result in
            if case .success = result {
                group.count("learners promoted")
                onChange?()
            }
            start()
        }
    }

    /// Removes a member from the cluster.
    /// - Parameter done: called only if the removal was acknowledged.
    private func remove(_ id: UInt64, _ done: @escaping () -> Void) {
        group.call(.memberRemove(MemberID(id))) { [unowned self] result in
            guard case .success = result else { return start() }
            removed.insert(id)
            onChange?()
            done()
        }
    }
}

extension JoinedCluster {
    /// Creates the description of a cluster from the header and the member list of a response.
    package init(_ header: Etcdserverpb_ResponseHeader, _ members: [Etcdserverpb_Member]) {
        self.init(
            id: ClusterID(header.clusterID),
            members: members.map {
                ClusterMember(id: MemberID($0.id), peerURLs: $0.peerUrls, isLearner: $0.isLearner, name: $0.name)
            })
    }
}

/// A workload that repeatedly loses all members but one, and restarts that one with `--force-new-cluster`.
/// ``Replacements`` then adds new members.
package final class Recoveries: Workload {
    package let group: ClientGroup
    private let world: World

    package init(_ group: ClientGroup, _ world: World) {
        self.group = group
        self.world = world
    }

    package func start() {
        group.later { [unowned self] in
            if world.members.count > 1, try world.forceNewCluster() { group.count("new clusters forced") }
            start()
        }
    }
}
