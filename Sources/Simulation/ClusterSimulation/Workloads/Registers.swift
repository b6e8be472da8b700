internal import Base
package import Checkers
internal import MartletEtcdProto
internal import MartletMemberCore
internal import Simulation

/// A workload whose clients read and write single keys. The history of their operations must be linearizable.
package final class Registers: Workload {
    /// The number of keys in use at a time. The workload moves to new keys now and then, so that no key's history gets
    /// too long.
    private static let keys = 3

    package let group: ClientGroup
    private let clients: Int
    package private(set) var history: [KeyOperation] = []
    private var lastSeen: [Int: UInt64] = [:]
    private var lastValue: UInt64 = 0
    private var firstKey = 0
    /// A logical clock that orders the calls and the responses in the history.
    private var moment: Int64 = 0

    package init(_ group: ClientGroup, clients: Int) {
        self.group = group
        self.clients = clients
    }

    package func start() {
        for client in 0..<clients { group.later { [unowned self] in try act(client) } }
    }

    private func act(_ client: Int) throws {
        try perform(drawOperation(of: client)) { [unowned self] _ in group.later { [unowned self] in try act(client) } }
    }

    private func drawOperation(of client: Int) -> KeyOperation {
        if group.random.chance(1, in: 150) { firstKey += Self.keys }
        let key = firstKey + group.random.next(below: Self.keys)
        lastValue += 1
        let action: KeyOperation.Action =
            switch group.random.next(below: 20) {
            case 0..<9: .get
            case 9..<15: .put(lastValue)
            case 15: .delete
            default: .compareAndSwap(expected: lastSeen[key], new: lastValue)
            }
        return KeyOperation(client: client, key: key, action: action, call: 0)
    }

    /// Sends an operation, and records it in the history that is checked for linearizability.
    /// - Parameter done: called with true if the operation got a response.
    private func perform(
        _ operation: KeyOperation, at member: Int? = nil, _ done: @escaping (Bool) throws -> Void
    ) throws {
        moment += 1
        let number = history.count
        history.append(operation)
        history[number].call = moment
        group.call(try operation.requestBody(), at: member) { [unowned self] result in
            moment += 1
            if case .success(let bytes) = result {
                history[number].completion = try operation.completion(at: moment, bytes)
                lastSeen[operation.key] = history[number].valueAfter
            }
            try done(history[number].completion != nil)
        }
    }

    package func readFinalState() {
        for key in Set(history.map(\.key)).sorted().suffix(4 * Self.keys) {
            for member in group.host.members { read(key, at: member) }
        }
    }

    private func read(_ key: Int, at member: Int) {
        let operation = KeyOperation(client: clients + member, key: key, action: .get, call: 0)
        group.wait(.milliseconds(10)) { [unowned self] in
            try perform(operation, at: member) { [unowned self] isAnswered in
                if !isAnswered, group.host.members.contains(member) { read(key, at: member) }
            }
        }
    }

    package func judge() throws {
        if let wrong = RevisionChecker.violation(in: history) { throw Violation("revisions are in order", "\(wrong)") }
        switch LinearizabilityChecker.check(history) {
        case .linearizable: break
        case .violation(let wrong): throw Violation("single keys are linearizable", "\(wrong)")
        case .gaveUp(let key, let operations):
            throw Violation("the history can be judged", "undecided: key \(key), \(operations) operations")
        }
    }

    package var counts: [String: Int] {
        ["register operations": history.count, "register responses": history.count { $0.completion != nil }]
    }
}

extension KeyOperation {
    /// Returns the operation as a request to a member.
    func requestBody() throws -> ClientRequest.Body {
        let message = try message()
        return switch action {
        case .get: .range(message)
        case .put: .put(message)
        case .delete: .deleteRange(message)
        case .compareAndSwap: .txn(message, .write)
        }
    }
}
