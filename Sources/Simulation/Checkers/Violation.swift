/// A broken guarantee that a checker or a simulated run has found.
package struct Violation: Error, CustomStringConvertible {
    /// The guarantee that was broken, in a few words. All violations of one kind have the same text.
    package var rule: String
    package var detail: String

    package init(_ rule: String, _ detail: String) {
        self.rule = rule
        self.detail = detail
    }

    package var description: String { "\(rule): \(detail)" }
}
