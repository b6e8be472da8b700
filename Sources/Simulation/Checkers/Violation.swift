/// What a run has shown to be wrong.
package struct Violation: Error, CustomStringConvertible {
    /// What must hold, in a few words; the same for all violations of its kind.
    package var rule: String
    package var detail: String

    package init(_ rule: String, _ detail: String) {
        self.rule = rule
        self.detail = detail
    }

    package var description: String { "\(rule): \(detail)" }
}
