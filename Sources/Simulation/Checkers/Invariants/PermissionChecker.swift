/// Checks that changes of a user are accepted and refused by the permission that an administrator has granted or
/// revoked before.
package struct PermissionChecker: Sendable {
    /// What is known about the permission when a client's change begins.
    package struct Expectation: Sendable {
        /// Nil while a change of the permission is under way, or has an unknown result.
        fileprivate var isGranted: Bool?
        fileprivate var changes: Int
    }

    private var isGranted: Bool?
    private var changes = 0

    package init() {}

    package var expectation: Expectation { Expectation(isGranted: isGranted, changes: changes) }
    package var isKnownAsGranted: Bool { isGranted ?? false }

    /// A change of the permission begins.
    package mutating func willChange() {
        isGranted = nil
        changes += 1
    }

    /// The response to a change of the permission has come.
    package mutating func changed(isGranted: Bool) { self.isGranted = isGranted }

    /// The response to a user's change has come.
    package func check(_ expectation: Expectation, isAccepted: Bool) throws(Violation) {
        guard expectation.changes == changes, let isGranted = expectation.isGranted, isGranted != isAccepted else {
            return
        }
        throw isGranted
            ? Violation("a granted permission holds", "a change was refused after the permission had been granted")
            : Violation("a revoked permission is gone", "a change was accepted after the permission had been revoked")
    }
}
