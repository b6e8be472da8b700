internal import Base
internal import Checkers
internal import MartletEtcdProto
internal import MartletMemberCore
internal import SwiftProtobuf

/// A workload that adds learners and never promotes them, so that the clients of all other workloads use them as they
/// use voters. Its own client writes at any member, and must then find that write in a linearizable read at a learner.
final class Standbys: Workload {
    private static let key: String = "standby"

    let group: ClientGroup
    private let world: World
    private let count: Int
    private var learners: [Int] = []

    init(_ group: ClientGroup, _ world: World, count: Int) {
        self.group = group
        self.world = world
        self.count = count
    }

    func start() { group.later { [unowned self] in learners.count < count ? add() : write() } }

    /// Starts the learners that the cluster has, and adds one if there are too few. An addition without a response may
    /// take effect later, so the member list decides.
    private func add() {
        group.call(.memberList(linearizable: true)) { [unowned self] result in
            guard case .success(let bytes) = result, !group.isStopped else { return start() }
            let list = try Requests.decoded(Etcdserverpb_MemberListResponse.self, bytes)
            try world.startNewMembers(of: JoinedCluster(list.header, list.members))
            let ids: [MemberID] = list.members.filter(\.isLearner).map { MemberID($0.id) }
            learners = world.members.filter { ids.contains(world.id(of: $0)) }
            guard learners.count < count else { return start() }
            group.call(.memberAdd(peerURLs: [world.makePeerURL()], isLearner: true)) { [unowned self] _ in start() }
        }
    }

    private func write() {
        let member: Int = group.anyMember()
        group.call(Requests.put(Self.key, ""), at: member) { [unowned self] result in
            guard case .success(let bytes) = result else { return start() }
            if learners.contains(member) { group.count("writes at learners") }
            read(after: try Requests.decoded(Etcdserverpb_PutResponse.self, bytes).header.revision)
        }
    }

    private func read(after written: Int64) {
        let learner: Int = learners[group.random.next(below: learners.count)]
        group.call(Requests.range(Self.key), at: learner) { [unowned self] result in
            defer { start() }
            guard case .success(let bytes) = result else { return }
            let found: Int64 = try Requests.decoded(Etcdserverpb_RangeResponse.self, bytes).kvs.first?.modRevision ?? 0
            guard found >= written else {
                throw Violation(
                    "a read at a learner is current", "m\(learner) has revision \(found) after a write at \(written)")
            }
            group.count("reads at learners")
        }
    }
}
