internal import Base
internal import Checkers
internal import Foundation
internal import MartletEtcdProto
internal import MartletMemberCore
internal import MartletTenancy
internal import Platform
internal import Simulation
internal import SwiftProtobuf

/// A workload of tenants with random limits, each of which has several clients that add keys without end. A tenant must
/// stay within its size and its rate, only one with a size limit may be refused, and deleting its keys must make room.
///
/// Further tenants without limits come and go over the keys of the other workloads, whose checks must not notice.
package final class Tenants: Workload {
    private final class Team {
        let tenant: Tenant
        /// The member that gets all writes of the tenant, or nil if each goes to a random one.
        let member: Int?
        var keys: Int = 0
        var acknowledgedBytes: Int = 0
        /// The bytes of the writes whose outcome is unknown.
        var uncertainBytes: Int = 0
        var sentBytes: Int = 0

        init(_ tenant: Tenant, member: Int?) {
            self.tenant = tenant
            self.member = member
        }
    }

    private static let value: String = String(repeating: "v", count: 2000)
    /// The size of each key with its value.
    private static let writeBytes: Int = "team0/000000".utf8.count + value.utf8.count
    /// A write may wait for its rate for as long as its client does.
    private static let timeout: Duration = .seconds(30)

    package let group: ClientGroup
    private let world: World
    private let clients: Int
    private var teams: [Team] = []
    private var began: Instant?

    package init(_ group: ClientGroup, _ world: World, clients: Int) {
        self.group = group
        self.world = world
        self.clients = clients
    }

    package func start() {
        began = world.cluster.clock.now()
        for number in 0..<2 + group.random.next(below: 3) {
            let maxBytes: Int? =
                number == 0 || group.random.chance(1, in: 2) ? 10_000 + group.random.next(below: 90_000) : nil
            let rate: Int? = maxBytes == nil || number > 1 ? 5_000 + group.random.next(below: 20_000) : nil
            let team = Team(
                Self.tenant("team\(number)", prefix: "team\(number)/", maxBytes: maxBytes, rate: rate),
                member: group.random.chance(1, in: 2) ? group.anyMember() : nil)
            teams.append(team)
            group.callUntilAnswered(Self.definition(of: team.tenant)) { [unowned self] _ in begin(team) }
        }
        changeBystander()
    }

    private static func tenant(_ name: String, prefix: String, maxBytes: Int? = nil, rate: Int? = nil) -> Tenant {
        do { return try Tenant(name: name, prefix: prefix, maxBytes: maxBytes, writeRate: rate) } catch {
            preconditionFailure("the workload has made a malformed tenant: \(error)")
        }
    }

    private static func definition(of tenant: Tenant) -> ClientRequest.Body {
        Requests.put(String(decoding: tenant.key, as: UTF8.self), String(decoding: tenant.encoded, as: UTF8.self))
    }

    /// Starts a tenant's clients once every member has applied its definition, since only then is it enforced.
    private func begin(_ team: Team, knownTo members: Int = 0) {
        guard members < group.host.members.count else {
            for _ in 0..<clients { write(team) }
            return
        }
        let read: ClientRequest.Body = Requests.range(team.tenant.prefixText)
        group.callUntilAnswered(read, at: group.host.members[members]) { [unowned self] _ in
            begin(team, knownTo: members + 1)
        }
    }

    private func changeBystander() {
        let letter = String(Array("abcdefgklmnopqrsw/").randomElement(using: &group.random) ?? "a")
        let tenant: Tenant = Self.tenant("bystander\(letter.utf8.reduce(0, +))", prefix: letter)
        let removal: ClientRequest.Body = Requests.delete(String(decoding: tenant.key, as: UTF8.self))
        group.call(group.random.chance(1, in: 4) ? removal : Self.definition(of: tenant)) { [unowned self] _ in
            group.wait(.milliseconds(200)) { [unowned self] in if !group.isStopped { changeBystander() } }
        }
    }

    private func nextWrite(of team: Team) -> ClientRequest.Body {
        team.keys += 1
        let key: String = team.tenant.prefixText + String(format: "%06d", team.keys)
        guard group.random.chance(1, in: 3) else { return Requests.put(key, Self.value) }
        let inner: Etcdserverpb_RequestOp = .with { $0.requestTxn.success = [Requests.putOperation(key, Self.value)] }
        return Requests.txn(ifUnchanged: [:], [inner])
    }

    private func write(_ team: Team) {
        team.sentBytes += Self.writeBytes
        group.call(nextWrite(of: team), at: team.member, timeout: Self.timeout) { [unowned self] result in
            switch result {
            case .success:
                team.acknowledgedBytes += Self.writeBytes
                group.count("tenants' writes")
            case .failure(.refused(.noSpace)):
                guard team.sentBytes > team.tenant.maxBytes ?? .max else {
                    throw Violation("a tenant is refused only at its limit", "\(team.tenant): \(team.sentBytes) bytes")
                }
                group.count("tenants refused")
            case .failure: team.uncertainBytes += Self.writeBytes
            }
            try checkLimits(of: team)
            group.later { [unowned self] in write(team) }
        }
    }

    private func checkLimits(of team: Team) throws {
        // A member knows neither the writes that the others have in flight, nor those that it has lost track of.
        let overshoot: Int = team.uncertainBytes + (team.member == nil ? clients * Self.writeBytes : 0)
        if let limit = team.tenant.maxBytes, team.acknowledgedBytes > limit + overshoot {
            throw Violation("a tenant stays within its size", "\(team.tenant): \(team.acknowledgedBytes) bytes")
        }
        guard let rate = team.tenant.writeRate, let began else { return }
        // Each member begins with a second's worth, also after each restart.
        let seconds: Double = (world.cluster.clock.now() - began).inSeconds * 1.5 + Double(2 * group.host.members.count)
        if Double(team.acknowledgedBytes) > Double(rate) * seconds {
            throw Violation("a tenant stays within its rate", "\(team.tenant): \(team.acknowledgedBytes) bytes")
        }
    }

    package func readFinalState() {
        for team in teams where team.tenant.maxBytes != nil {
            let end = String(decoding: team.tenant.prefixEnd, as: UTF8.self)
            group.callUntilAnswered(Requests.delete(team.tenant.prefixText, to: end)) { [unowned self] _ in
                awaitRoom(for: team, tries: 30)
            }
        }
    }

    private func awaitRoom(for team: Team, tries: Int) {
        group.call(nextWrite(of: team), timeout: Self.timeout) { [unowned self] result in
            guard case .failure(let failure) = result else { return }
            guard tries > 0 else { throw Violation("deleting makes room for a tenant", "\(team.tenant): \(failure)") }
            group.wait(.milliseconds(500)) { [unowned self] in awaitRoom(for: team, tries: tries - 1) }
        }
    }
}
