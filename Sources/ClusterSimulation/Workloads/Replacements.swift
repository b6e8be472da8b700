internal import Base
internal import Checkers
internal import EtcdProto
internal import MemberCore
internal import Membership
internal import SwiftProtobuf

/// Replaces members: a new one joins, as a voter or as a learner that is promoted, and then an old one is removed. A
/// member that was removed never returns.
///
/// A change without a response may happen at any later time, so each step follows from the list of members.
package final class Replacements: Workload {
    /// The number of voters between two replacements.
    private static let voters = 3

    package let group: ClientGroup
    private let world: World
    private var lastURL = 0
    private var removed: Set<UInt64> = []

    package init(_ group: ClientGroup, _ world: World) {
        self.group = group
        self.world = world
    }

    package func start() { group.later { [unowned self] in act() } }

    private func act() {
        group.call(.memberList(linearizable: true)) { [unowned self] result in
            guard case .success(let bytes) = result else { return start() }
            let list = try Requests.decoded(Etcdserverpb_MemberListResponse.self, bytes)
            if let returned = list.members.first(where: { removed.contains($0.id) }) {
                throw Violation("a removed member stays removed", "the list has \(MemberID(returned.id))")
            }
            if group.isStopped { return }
            try startNew(list.members, list.header)
            if let learner = list.members.first(where: \.isLearner) { return promote(learner.id) }
            // Fewer voters would lose their quorum to a new one that does not run yet.
            if list.members.count <= Self.voters {
                return add(isLearner: list.members.count < Self.voters || group.random.chance(1, in: 2))
            }
            remove(list.members[group.random.next(below: list.members.count)].id)
        }
    }

    /// Starts the members that have no machine yet.
    private func startNew(_ members: [Etcdserverpb_Member], _ header: Etcdserverpb_ResponseHeader) throws {
        let members = members.map {
            ClusterMember(id: MemberID($0.id), peerURLs: $0.peerUrls, isLearner: $0.isLearner, name: $0.name)
        }
        for member in members where !(0..<world.memberCount).contains(where: { world.id(of: $0) == member.id }) {
            let joined = JoinedCluster(id: ClusterID(header.clusterID), members: members)
            try world.join(member.id, url: member.peerURLs[0], joined)
            group.count("members added")
        }
    }

    private func add(isLearner: Bool) {
        lastURL += 1
        group.call(.memberAdd(peerURLs: ["http://new\(lastURL):2380"], isLearner: isLearner)) { [unowned self] result in
            if case .success(let bytes) = result {
                let response = try Requests.decoded(Etcdserverpb_MemberAddResponse.self, bytes)
                try startNew(response.members, response.header)
            }
            start()
        }
    }

    private func promote(_ id: UInt64) {
        group.call(.memberPromote(MemberID(id), forwarded: false)) { [unowned self] result in
            if case .success = result { group.count("learners promoted") }
            start()
        }
    }

    private func remove(_ id: UInt64) {
        group.call(.memberRemove(MemberID(id))) { [unowned self] result in
            if case .success = result {
                removed.insert(id)
                group.count("members removed")
            }
            start()
        }
    }
}

/// Loses all members but one, again and again, which continues with `--force-new-cluster`. ``Replacements`` adds new
/// ones.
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
