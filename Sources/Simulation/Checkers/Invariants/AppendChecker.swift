/// Checks reads of append-only lists. Of any two versions of a list, one must be a prefix of the other. A linearizable
/// read must contain, exactly once, every element that was acknowledged before the read began.
package struct AppendChecker: Sendable {
    /// The elements that a linearizable read must return, captured when the read begins.
    package struct Expectation: Sendable {
        fileprivate var list: Int
        fileprivate var elements: Set<Int>
    }

    /// For each list, the longest version that any read has returned.
    private var longest: [Int: [Int]] = [:]
    private var appended: [Int: Set<Int>] = [:]

    package init() {}

    package mutating func acknowledged(_ element: Int, in list: Int) { appended[list, default: []].insert(element) }

    package func expectation(of list: Int) -> Expectation { Expectation(list: list, elements: appended[list] ?? []) }

    /// Checks the result of one read of a list.
    /// - Parameter expectation: the elements that were acknowledged before a linearizable read began; nil for a read
    ///   that may be stale.
    package mutating func read(_ elements: [Int], of list: Int, _ expectation: Expectation?) throws(Violation) {
        let known = longest[list] ?? []
        guard elements.starts(with: known) || known.starts(with: elements) else {
            throw Violation("lists only grow", "list \(list): \(known.suffix(9)) and \(elements.suffix(9))")
        }
        if elements.count > known.count { longest[list] = elements }
        let all = Set(elements)
        if all.count < elements.count { throw Violation("an append happens once", "list \(list): \(elements)") }
        if let lost = expectation?.elements.subtracting(all), !lost.isEmpty {
            throw Violation("acknowledged appends stay", "list \(list) has lost \(lost.sorted().prefix(9))")
        }
    }
}
