/// Decides whether a history of concurrent operations is linearizable: each operation takes effect on a single copy of
/// the data at one moment between its call and its response (Herlihy and Wing, 1990).
///
/// Each key is checked separately, because linearizability is a local property. The search algorithm is from Wing and
/// Gong (1993). As in Lowe (2017), it remembers the search states already tried, each a set of linearized operations
/// and the key's state. If the history has revisions, they must increase along the order found, which also prunes the
/// search.
package enum LinearizabilityChecker {
    /// The limits of a search. They are counts instead of times, so that the result is the same on every machine.
    package struct Limits: Sendable {
        /// The maximum number of configurations (search states) to try for one key.
        package var configurations = 4_000_000
        /// The maximum memory for the visited search states of one key, in words of eight bytes.
        package var words = 64_000_000

        package init() {}
    }

    package enum Verdict: Sendable {
        case linearizable
        case violation(Violation)
        /// The search reached its limits without a result. This does not count as linearizable.
        case gaveUp(key: Int, operations: Int)

        package var isLinearizable: Bool { if case .linearizable = self { true } else { false } }
        package var isViolation: Bool { if case .violation = self { true } else { false } }
    }

    /// A key without a linear order, and the longest partial order found.
    package struct Violation: Sendable, CustomStringConvertible {
        package var key: Int
        /// The last operations of the longest valid sequence that the search for a linearization found.
        package var explained: [KeyOperation]
        /// The operations whose timing would let them follow `explained`, but none of which leads to a linearization.
        package var unexplained: [KeyOperation]

        package var description: String {
            "key \(key) has no linear order. After\n  "
                + explained.map(\.description).joined(separator: "\n  ") + "\nnone of these can be next:\n  "
                + unexplained.map(\.description).joined(separator: "\n  ")
        }
    }

    /// Checks a history, in which every written value must be unique. The search is O(n log n) for histories with
    /// revisions, and at worst exponential in the number of concurrent operations; `limits` bounds it.
    package static func check(_ history: [KeyOperation], limits: Limits = Limits()) -> Verdict {
        let keys = Dictionary(grouping: history, by: \.key).sorted { $0.key < $1.key }
        var undecided: Verdict?
        for (key, operations) in keys {
            var search = KeySearch(key: key, operations, limits)
            switch search.run() {
            case .linearizable: break
            case .gaveUp(let key, let count): undecided = undecided ?? .gaveUp(key: key, operations: count)
            // A violation is definite, even if other keys are undecided.
            case .violation(let violation): return .violation(violation)
            }
        }
        return undecided ?? .linearizable
    }
}

/// The state of one key, as far as an order of operations determines it.
struct KeyState: Hashable {
    var value: UInt64?
    /// A lower bound of the store's revision.
    var revision: Int64 = 0

    /// The state after `operation`, or nil if its response is impossible in this state.
    /// - Parameter revision: if `operation` got no response, the revision at which a read saw its value.
    func after(_ operation: KeyOperation, seenAt revision: Int64?) -> KeyState? {
        guard let completion = operation.completion else { return changed(by: operation.action, at: revision) }
        switch completion.answer {
        case .read(let seen), .refused(let seen):
            guard seen?.value == value else { return nil }
            return unchanged(at: completion.revision)
        case .deleted(nil):
            return value == nil ? unchanged(at: completion.revision) : nil
        case .deleted(let seen?):
            return seen.value == value ? changed(by: operation.action, at: completion.revision) : nil
        case .put, .swapped:
            return changed(by: operation.action, at: completion.revision)
        }
    }

    private func unchanged(at revision: Int64?) -> KeyState? {
        guard let revision else { return self }
        return revision >= self.revision ? KeyState(value: value, revision: revision) : nil
    }

    private func changed(by action: KeyOperation.Action, at revision: Int64?) -> KeyState? {
        if let revision, revision <= self.revision { return nil }
        let revision = revision ?? self.revision
        switch action {
        case .put(let value): return KeyState(value: value, revision: revision)
        case .delete: return value == nil ? nil : KeyState(value: nil, revision: revision)
        case .compareAndSwap(let expected, let new):
            return expected == value ? KeyState(value: new, revision: revision) : nil
        case .get: return nil
        }
    }
}
