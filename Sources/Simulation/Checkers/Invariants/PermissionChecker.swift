/// Checks that a user's writes are accepted after an administrator has granted the permission, and refused after the
/// administrator has revoked it.
package struct PermissionChecker: Sendable {
    /// What is known about a user's write permission at the moment when that user begins a write.
    package struct Expectation: Sendable {
        /// Whether the permission is granted; nil while a grant or a revocation is in flight, or has an unknown result.
        fileprivate var isGranted: Bool?
        fileprivate var changes: Int
    }

    private var isGranted: Bool?
    private var changes = 0

    package init() {}

    package var expectation: Expectation { Expectation(isGranted: isGranted, changes: changes) }
    package var isKnownAsGranted: Bool { isGranted ?? false }

    /// Records that a grant or a revocation has been sent, so that the permission is unknown until its response.
    package mutating func willChange() {
        isGranted = nil
        changes += 1
    }

    /// Records the response to a grant or a revocation.
    package mutating func changed(isGranted: Bool) { self.isGranted = isGranted }

    /// Checks that a user's write was accepted exactly if the user had permission. Checks nothing if the permission was
    /// unknown, or changed while the write was in flight.
    package func check(_ expectation: Expectation, isAccepted: Bool) throws(Violation) {
        guard expectation.changes == changes, let isGranted = expectation.isGranted, isGranted != isAccepted else {
            return
        }
        throw isGranted
            ? Violation("a granted permission holds", "a change was refused after the permission had been granted")
            : Violation("a revoked permission is gone", "a change was accepted after the permission had been revoked")
    }
}
