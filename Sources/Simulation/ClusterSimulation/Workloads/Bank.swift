internal import Base
internal import Checkers
internal import MartletEtcdProto
internal import MartletMemberCore

/// A workload whose clients transfer money between accounts. Every read of all accounts must show the same sum, at any
/// member, linearizable or not, and at any revision that is not compacted.
package final class Bank: Workload {
    private static let accounts = 5
    private static let balance = 100
    private static let prefix = "bank/"

    package let group: ClientGroup
    private let clients: Int
    private let checker = TransferChecker(accounts: accounts, sum: accounts * balance)
    private var isOpen = false
    /// The newest revision that a client has seen.
    private var newest: Int64 = 0

    package init(_ group: ClientGroup, clients: Int) {
        self.group = group
        self.clients = clients
    }

    package func start() {
        let names = (0..<Self.accounts).map { "\(Self.prefix)\($0)" }
        let missing = Dictionary(uniqueKeysWithValues: names.map { ($0, Int64(0)) })
        let opening = names.map { Requests.putOperation($0, "\(Self.balance)") }
        // The transaction is safe to retry: a second attempt finds that the accounts exist, and changes nothing.
        group.callUntilAnswered(Requests.txn(ifUnchanged: missing, opening)) { [unowned self] _ in
            isOpen = true
            for _ in 0..<clients { group.later { [unowned self] in act() } }
        }
    }

    private func act() {
        let again = { [unowned self] in group.later { [unowned self] in act() } }
        switch group.random.next(below: 10) {
        case 0, 1: read(serializable: true) { _ in again() }
        case 2:
            let revision = newest - Int64(group.random.next(below: 40))
            read(revision: max(0, revision)) { _ in again() }
        default:
            read { [unowned self] balances in
                guard let balances else { return again() }
                transfer(balances, again)
            }
        }
    }

    private func transfer(_ balances: [Mvccpb_KeyValue], _ done: @escaping () -> Void) {
        let from = balances[group.random.next(below: balances.count)]
        let to = balances[group.random.next(below: balances.count)]
        guard from.key != to.key, let source = Int(from.valueText), let target = Int(to.valueText) else {
            return done()
        }
        let amount = group.random.next(below: 20)
        let changes = [
            Requests.putOperation(from.keyText, "\(source - amount)"),
            Requests.putOperation(to.keyText, "\(target + amount)"),
        ]
        let revisions = [from.keyText: from.modRevision, to.keyText: to.modRevision]
        group.call(Requests.txn(ifUnchanged: revisions, changes)) { [unowned self] result in
            if case .success(let bytes) = result,
                try Requests.decoded(Etcdserverpb_TxnResponse.self, bytes).succeeded
            {
                group.count("transfers")
            }
            done()
        }
    }

    /// Reads and checks all accounts.
    private func read(
        revision: Int64 = 0, serializable: Bool = false, at member: Int? = nil,
        _ done: @escaping ([Mvccpb_KeyValue]?) -> Void
    ) {
        let body = Requests.range(Self.prefix, to: "bank0", revision: revision, serializable: serializable)
        group.call(body, at: member) { [unowned self] result in
            guard case .success(let bytes) = result else { return done(nil) }
            let response = try Requests.decoded(Etcdserverpb_RangeResponse.self, bytes)
            newest = max(newest, response.header.revision)
            group.count("sums")
            // The accounts may not exist yet at a lagging member, or at an old revision.
            try checker.check(response.kvs.map { Int($0.valueText) }, mayPrecede: revision > 0 || serializable)
            if response.kvs.isEmpty { return done(nil) }
            done(response.kvs)
        }
    }

    package func readFinalState() {
        guard isOpen else { return }
        for member in group.host.members { readUntilAnswered(at: member) }
    }

    private func readUntilAnswered(at member: Int) {
        read(at: member) { [unowned self] balances in
            if balances == nil, group.host.members.contains(member) { readUntilAnswered(at: member) }
        }
    }
}
