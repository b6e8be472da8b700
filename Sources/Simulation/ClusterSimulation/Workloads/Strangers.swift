internal import Base
internal import Checkers
internal import MartletAuth
internal import MartletEtcdProto
internal import MartletMVCC
internal import MartletMemberCore
internal import MartletWatch
internal import SwiftProtobuf

/// Authentication is on, and clients without credentials call every member, whatever its state.
///
/// A member that was there before may not know of the authentication yet, as in etcd; it is judged from its first
/// refusal on. After a restart it may show its status from a state that a power loss has set back. A member that
/// was added later serves a stranger nothing, and never lacks a key that is older than itself.
final class Strangers: Workload {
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
    /// The members from this place on were started after the key was written.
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

    /// Does not wait for the response: a member that holds one call must get the next ones, too.
    private func act() {
        // The newest member is the one that may have no state.
        let member: Int = group.random.chance(1, in: 2) ? world.members.last ?? 0 : group.anyMember()
        if member < firstNewMember, !haveRefused.contains(member) {
            call(Requests.range(Self.key, serializable: true), at: member)
        } else {
            for condition in world.cluster.members[member]?.core.state.conditions ?? [] {
                group.count("strangers at \(condition)")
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
        let kind: RequestKind = RequestKind(ClientRequest(callID: 0, body: body))
        let mayBeServed: Bool =
            member < firstNewMember && (kind == .status || kind == .serializableRange && !haveRefused.contains(member))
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
