internal import Base
internal import Checkers
internal import Foundation
internal import MartletApply
internal import MartletEtcdProto
internal import MartletMVCC
internal import MartletMemberCore
internal import Platform
internal import Simulation
internal import SwiftProtobuf

/// A workload in which one client writes without end, while a second client keeps updating one key. The store has
/// reserve space above its quota. Only the first client may be refused, no NOSPACE alarm may be raised, and the bytes
/// in use must stay bounded. At the end, deleting the first client's keys must bring the store back under its quota.
package final class Runaway: Workload {
    private enum Kind: CaseIterable { case creates, updates, inventsPrefixes }

    static let quota: Int64 = 1 << 20
    static let reserve: Int64 = 4 << 20
    private static let value: String = String(repeating: "v", count: 40_000)

    package let group: ClientGroup
    private let world: World
    private let kind: Kind
    private var number: Int = 0

    package init(_ group: ClientGroup, _ world: World) {
        self.group = group
        self.world = world
        kind = Kind.allCases[group.random.next(below: Kind.allCases.count)]
    }

    package func start() {
        group.callUntilAnswered(Requests.put("nodes/a", "0")) { [unowned self] _ in
            renew()
            write()
        }
    }

    private func write() {
        number += 1
        let key: String =
            switch kind {
            case .creates: "flood/\(number)"
            case .updates: "flood/hot"
            case .inventsPrefixes: "flood\(number)/key"
            }
        group.call(Requests.put(key, Self.value)) { [unowned self] result in
            if case .failure(.refused(.noSpace)) = result { group.count("runaway refused") }
            try checkMembers()
            group.later { [unowned self] in write() }
        }
    }

    private func renew() {
        group.call(Requests.put("nodes/a", "\(number)")) { [unowned self] result in
            if case .failure(.refused(.noSpace)) = result {
                throw Violation("a runaway stops nobody else", "a renewal is refused beside one that \(kind)")
            }
            group.wait(.milliseconds(200)) { [unowned self] in if !group.isStopped { renew() } }
        }
    }

    private func checkMembers() throws {
        for case let member? in world.cluster.members {
            let applier: Applier = member.core.applier
            if applier.store.compactRevision > group.host.compactedRevision {
                group.host.compactedRevision = applier.store.compactRevision
                group.count("early compactions")
            }
            guard applier.alarms.contains(.noSpace) || applier.store.bytesForQuota >= Self.quota + Self.reserve else {
                continue
            }
            throw Violation("a runaway stays within the reserve", "\(applier.store.bytesForQuota) bytes; it \(kind)")
        }
    }

    package func readFinalState() {
        let deletion: Etcdserverpb_DeleteRangeRequest = .with {
            $0.key = .init("flood".utf8)
            $0.rangeEnd = .init("flooe".utf8)
        }
        group.callUntilAnswered(.deleteRange(Requests.encoded(deletion))) { [unowned self] _ in
            awaitFreeSpace(tries: 60)
        }
    }

    private func awaitFreeSpace(tries: Int) {
        group.wait(.milliseconds(500)) { [unowned self] in
            let stores: [KeyValueStore] = world.cluster.members.compactMap { $0?.core.applier.store }
            if stores.allSatisfy({ $0.bytesForQuota < Self.quota && !$0.isCompacting }) { return }
            guard tries > 0 else {
                throw Violation("deleting makes room", "bytes in use: \(stores.map(\.bytesForQuota))")
            }
            awaitFreeSpace(tries: tries - 1)
        }
    }
}
