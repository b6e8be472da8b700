internal import Base
internal import MartletEtcdProto
internal import MartletMemberCore
internal import SwiftProtobuf

/// A workload that corrupts a value in one member's backend file, which the cluster must detect and repair. No other
/// client reads that key. If faults have left no majority to compare with, the workload disarms the CORRUPT alarm
/// afterwards, as an operator would.
package final class Corruptions: Workload {
    private static let value = "a value that one member loses"

    package let group: ClientGroup
    private let world: World

    package init(_ group: ClientGroup, _ world: World) {
        self.group = group
        self.world = world
    }

    package func start() {
        let put = Requests.txn(ifUnchanged: ["corrupted": 0], [Requests.putOperation("corrupted", Self.value)])
        group.callUntilAnswered(put) { [unowned self] _ in again() }
    }

    private func again() { group.later { [unowned self] in try corrupt(group.anyMember()) } }

    private func corrupt(_ i: Int) throws {
        guard world.canStopCleanly(i) else { return again() }
        try world.stop(i)
        do {
            try world.cluster.alterRow(of: "key", at: i) { row in
                row.suffix(Self.value.utf8.count).elementsEqual(Self.value.utf8) ? row.dropLast() + [0] : nil
            }
            world.log.note("m\(i) has a wrong value")
            group.count("wrong values")
            awaitRepair()
        } catch is AlteredStore.NothingToAlter {
            again()
        }
        try world.start(i)
    }

    private func awaitRepair() { group.wait(.milliseconds(500)) { [unowned self] in compare(world.members[...], nil) } }

    /// Reads the corrupted key at each member in turn, and compares the results. A member that knows its data to be
    /// wrong refuses the read.
    private func compare(_ members: ArraySlice<Int>, _ expected: [Mvccpb_KeyValue]?) {
        guard let member = members.first else { return disarm { [unowned self] in again() } }
        group.call(Requests.range("corrupted"), at: member) { [unowned self] result in
            if case .failure(.refused(.corrupt)) = result { return disarm { [unowned self] in awaitRepair() } }
            guard case .success(let bytes) = result else { return awaitRepair() }
            let found = try Requests.decoded(Etcdserverpb_RangeResponse.self, bytes).kvs
            guard found == expected ?? found else { return awaitRepair() }
            compare(members.dropFirst(), found)
        }
    }

    private func disarm(_ done: @escaping () -> Void) {
        group.callUntilAnswered(.alarm([])) { [unowned self] bytes in
            guard let alarm = try Requests.decoded(Etcdserverpb_AlarmResponse.self, bytes).alarms.first else {
                return done()
            }
            let request = Etcdserverpb_AlarmRequest.with {
                $0.action = .deactivate
                $0.memberID = alarm.memberID
                $0.alarm = alarm.alarm
            }
            group.count("alarms disarmed")
            group.call(.alarm(Requests.encoded(request))) { [unowned self] _ in disarm(done) }
        }
    }
}
