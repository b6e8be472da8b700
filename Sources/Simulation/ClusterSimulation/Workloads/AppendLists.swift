internal import Base
internal import Checkers
internal import MartletEtcdProto
internal import MartletMemberCore

/// A workload whose clients append elements to lists. Each acknowledged element must be in its list exactly once, and
/// every read must return a prefix of the final list.
package final class AppendLists: Workload {
    private static let lists = 2

    package let group: ClientGroup
    private let clients: Int
    private var checker = AppendChecker()
    private var lastElement = 0

    package init(_ group: ClientGroup, clients: Int) {
        self.group = group
        self.clients = clients
    }

    package func start() { for _ in 0..<clients { group.later { [unowned self] in act() } } }

    private func act() {
        let again = { [unowned self] in group.later { [unowned self] in act() } }
        let list = group.random.next(below: Self.lists)
        let isSerializable = group.random.chance(1, in: 5)
        read(list, serializable: isSerializable) { [unowned self] found in
            guard let (elements, revision) = found, !isSerializable else { return again() }
            lastElement += 1
            let element = lastElement
            let text = (elements + [element]).map(String.init).joined(separator: ",")
            let change = Requests.putOperation("list/\(list)", text)
            group.call(Requests.txn(ifUnchanged: ["list/\(list)": revision], [change])) { [unowned self] result in
                if case .success(let bytes) = result,
                    try Requests.decoded(Etcdserverpb_TxnResponse.self, bytes).succeeded
                {
                    checker.acknowledged(element, in: list)
                    group.count("appends")
                }
                again()
            }
        }
    }

    private func read(
        _ list: Int, serializable: Bool = false, at member: Int? = nil,
        _ done: @escaping ((elements: [Int], revision: Int64)?) throws -> Void
    ) {
        let expectation = serializable ? nil : checker.expectation(of: list)
        group.call(Requests.range("list/\(list)", serializable: serializable), at: member) { [unowned self] result in
            guard case .success(let bytes) = result else { return try done(nil) }
            let found = try Requests.decoded(Etcdserverpb_RangeResponse.self, bytes).kvs.first
            let elements = (found?.valueText ?? "").split(separator: ",").compactMap { Int($0) }
            try checker.read(elements, of: list, expectation)
            try done((elements, found?.modRevision ?? 0))
        }
    }

    package func readFinalState() {
        for list in 0..<Self.lists { for member in group.host.members { readUntilAnswered(list, at: member) } }
    }

    private func readUntilAnswered(_ list: Int, at member: Int) {
        read(list, at: member) { [unowned self] found in
            if found == nil, group.host.members.contains(member) { readUntilAnswered(list, at: member) }
        }
    }
}
