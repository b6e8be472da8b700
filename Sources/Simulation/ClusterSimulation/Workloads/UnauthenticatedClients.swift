internal import Base
internal import Checkers
internal import MartletAuth
internal import MartletEtcdProto
internal import MartletMVCC
internal import MartletMemberCore
internal import MartletMembership
internal import MartletWatch
internal import SwiftProtobuf

/// A workload that enables authentication. Clients without credentials then call every member, whatever its state.
///
/// As in etcd, an existing member may not know yet that authentication is on, so it is checked only after it has first
/// refused such a client. After a restart it may also answer a status request, from a state that a power loss has
/// rolled back. A member that was added later must serve these clients nothing, and must never lack a key that was
/// written before it joined.
final class UnauthenticatedClients: Workload {
    private static let rule: String = "a member answers only from what it knows"
    private static let key: String = "secret"

    private static let requests: [ClientRequest.Body] = [
        Requests.range(key, serializable: true), Requests.range(key), Requests.put(key, "stranger"),
        Requests.delete(key), .status, .memberList(linearizable: false), .leases, .hashKV([]), .defragment, .snapshot,
        .memberAdd(peerURLs: ["http://stranger:2380"], isLearner: true), .auth(.users),
        .leaseGrant(Requests.encoded(Etcdserverpb_LeaseGrantRequest.with { $0.ttl = 60 })),
    ]

    let group: ClientGroup
    private let world: World
    private let clients: Int
    /// The index of the first member that joined after this workload wrote its protected key.
    private var firstNewMember: Int = 0
    private var haveRefused: Set<Int> = []

    init(_ group: ClientGroup, _ world: World, clients: Int) {
        self.group = group
        self.world = world
        self.clients = clients
    }

    func start() {
        group.enableAuthentication(user: "bob", role: "nobody") { [unowned self] in
            group.perform([Requests.put(Self.key, "v")]) { [unowned self] in
                firstNewMember = world.memberCount
                for _ in 0..<clients { group.later { [unowned self] in act() } }
            }
        }
    }

    /// Sends one call, and schedules the next without waiting for the response. A member that delays its answer to one
    /// call must still get further calls.
    private func act() {
        // Prefer the newest member, because it may not have received any state yet.
        let member: Int = group.random.chance(1, in: 2) ? world.members.last ?? 0 : group.anyMember()
        if member < firstNewMember, !haveRefused.contains(member) {
            call(Requests.range(Self.key, serializable: true), at: member)
        } else {
            for condition in world.cluster.members[member]?.core.state.conditions ?? [] {
                group.count("strangers at \(condition)")
            }
            if world.cluster.members[member]?.core.localMember?.isLearner == true {
                group.count("strangers at learner")
            }
            switch group.random.next(below: 5) {
            case 0: watch(at: member)
            case 1 where member >= firstNewMember: readAsAdministrator(at: member)
            default: call(Self.requests[group.random.next(below: Self.requests.count)], at: member)
            }
        }
        group.later { [unowned self] in act() }
    }

    private func call(_ body: ClientRequest.Body, at member: Int) {
        // A member that has not refused a stranger yet gets only serializable reads.
        let isStatus: Bool = RequestKind(ClientRequest(callID: 0, body: body)) == .status
        let mayBeServed: Bool = member < firstNewMember && (isStatus || !haveRefused.contains(member))
        group.call(body, at: member, credentials: ClientCredentials.none) { [unowned self] result in
            switch result {
            case .success where !mayBeServed: throw Violation(Self.rule, "m\(member) has served a stranger: \(body)")
            case .failure(.refused(.userEmpty)):
                haveRefused.insert(member)
                group.count("strangers refused")
            case .success, .failure: break
            }
        }
    }

    private func watch(at member: Int) {
        let description: WatchDescription = WatchDescription(WatchSubject(KeyRange(key: [0], rangeEnd: [0])))
        let controls: WatchControls? = world.watch(
            description, at: member, slowness: .zero, credentials: ClientCredentials.none
        ) { [unowned self] event in
            guard case .response(let response) = event else { return }
            guard response.canceled else { throw Violation(Self.rule, "m\(member) has created a stranger's watch") }
            group.count("watches refused")
        }
        group.wait(.seconds(1)) { controls?.close() }
    }

    private func readAsAdministrator(at member: Int) {
        group.call(Requests.range(Self.key, serializable: true), at: member) { [unowned self] result in
            guard case .success(let bytes) = result else { return }
            guard try Requests.decoded(Etcdserverpb_RangeResponse.self, bytes).count == 1 else {
                throw Violation(Self.rule, "m\(member) lacks a key that is older than itself")
            }
            group.count("keys found at new members")
        }
    }
}
