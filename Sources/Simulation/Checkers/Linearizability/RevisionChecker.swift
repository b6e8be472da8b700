/// Checks a whole history against etcd's guarantees for revisions: each change has a unique revision, revisions
/// increase in real time across all keys, and a response with revision n shows the store after change n.
///
/// O(n log n). Where responses contain revisions, this finds the same violations as `LinearizabilityChecker`. It also
/// finds violations that span several keys.
package enum RevisionChecker {
    package struct Violation: Error, Sendable, CustomStringConvertible {
        package var rule: String
        package var operations: [KeyOperation]

        package var description: String {
            "\(rule):\n  " + operations.map(\.description).joined(separator: "\n  ")
        }
    }

    /// The first violation found, or nil. Operations without a response or without revisions are ignored.
    package static func violation(in history: [KeyOperation]) -> Violation? {
        let answered = history.filter { $0.completion?.revision != nil }
        return duplicateRevision(answered) ?? revisionRegression(answered) ?? wrongContent(answered, history)
    }

    private static func revision(_ operation: KeyOperation) -> Int64 { operation.completion?.revision ?? 0 }

    private static func duplicateRevision(_ answered: [KeyOperation]) -> Violation? {
        var changes: [Int64: KeyOperation] = [:]
        for operation in answered where operation.changedKey {
            if let other = changes.updateValue(operation, forKey: revision(operation)) {
                return Violation(rule: "two changes have the same revision", operations: [other, operation])
            }
        }
        return nil
    }

    /// An operation called after the response to another one must not return an older revision.
    private static func revisionRegression(_ answered: [KeyOperation]) -> Violation? {
        var moments: [(time: Int64, isReturn: Bool, operation: Int)] = []
        for (number, operation) in answered.enumerated() {
            moments.append((operation.call, false, number))
            moments.append((operation.completion?.time ?? .max, true, number))
        }
        moments.sort { ($0.time, $0.isReturn ? 1 : 0, $0.operation) < ($1.time, $1.isReturn ? 1 : 0, $1.operation) }
        var newest: Int?
        var newestAtCall = [Int?](repeating: nil, count: answered.count)
        for moment in moments {
            guard moment.isReturn else {
                newestAtCall[moment.operation] = newest
                continue
            }
            let operation = answered[moment.operation]
            if let before = newestAtCall[moment.operation].map({ answered[$0] }) {
                let least = revision(before) + (operation.changedKey ? 1 : 0)
                if revision(operation) < least {
                    return Violation(rule: "the revision went backwards", operations: [before, operation])
                }
            }
            if newest.map({ revision(answered[$0]) < revision(operation) }) ?? true { newest = moment.operation }
        }
        return nil
    }

    /// A read must return the key's newest change at its revision.
    private static func wrongContent(_ answered: [KeyOperation], _ history: [KeyOperation]) -> Violation? {
        var changes: [Int: [KeyOperation]] = [:]
        for operation in answered where operation.changedKey { changes[operation.key, default: []].append(operation) }
        for key in changes.keys { changes[key]?.sort { revision($0) < revision($1) } }
        // A delete with an unknown result may have happened, so the absence of its key proves nothing.
        let maybeDeleted = Set(history.filter { $0.completion == nil && $0.action == .delete }.map(\.key))
        var shown: [Int64: (value: UInt64, reader: KeyOperation)] = [:]
        for operation in answered {
            guard case .some(let seen) = operation.seen else { continue }
            let at = revision(operation) - (operation.changedKey ? 1 : 0)
            let ofKey = changes[operation.key] ?? []
            let newest = lastChange(ofKey, upTo: at)
            guard let seen else {
                if let newest, newest.writtenValue != nil, !maybeDeleted.contains(operation.key) {
                    return Violation(rule: "a change is not there", operations: [newest, operation])
                }
                continue
            }
            guard let modRevision = seen.modRevision else { continue }
            if modRevision > at {
                return Violation(rule: "a value is newer than the answer that has it", operations: [operation])
            }
            if let newest, revision(newest) > modRevision {
                return Violation(rule: "a value is older than a change before it", operations: [newest, operation])
            }
            if let newest, revision(newest) == modRevision, newest.writtenValue != seen.value {
                return Violation(rule: "a value is not what was put", operations: [newest, operation])
            }
            let other = shown[modRevision]
            if let other, other.value != seen.value {
                return Violation(rule: "one revision has two values", operations: [other.reader, operation])
            }
            shown[modRevision] = (seen.value, operation)
        }
        return nil
    }

    private static func lastChange(_ changes: [KeyOperation], upTo limit: Int64) -> KeyOperation? {
        var low = 0
        var high = changes.count
        while low < high {
            let middle = (low + high) / 2
            if revision(changes[middle]) <= limit { low = middle + 1 } else { high = middle }
        }
        return low > 0 ? changes[low - 1] : nil
    }
}
