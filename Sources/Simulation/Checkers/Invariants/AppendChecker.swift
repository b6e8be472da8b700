/// Checks what reads of lists show to which clients only append: each version continues all earlier ones, and what was
/// acknowledged before a linearizable read is in it, once.
package struct AppendChecker: Sendable {
    /// What a linearizable read must show, determined when it begins.
    package struct Expectation: Sendable {
        fileprivate var list: Int
        fileprivate var elements: Set<Int>
    }

    /// The longest version of each list that was read.
    private var longest: [Int: [Int]] = [:]
    private var appended: [Int: Set<Int>] = [:]

    package init() {}

    package mutating func acknowledged(_ element: Int, in list: Int) { appended[list, default: []].insert(element) }

    package func expectation(of list: Int) -> Expectation { Expectation(list: list, elements: appended[list] ?? []) }

    /// - Parameter expectation: that of a linearizable read; nil for one that may show an older state.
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
