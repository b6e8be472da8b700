// The static runtime, with which `make sim` links this module, has no Swift Testing.
#if canImport(Testing)
    import Testing
#endif

/// Reports what a test leaves out: to `Tests/Runner/run` by a line `skipped: REASON`, and to Swift Testing, so that
/// `swift test` and editors show no plain pass. A reason has the form `PURPOSE (CAUSE)`.
package enum Skip {
    @TaskLocal private static var isPartial: Bool = false

    /// Skips the current test, or its current case. The caller must return, because the test's task is now cancelled.
    package static func test(_ reason: String) { report(reason, cancels: !isPartial) }

    /// Skips a part of the current test, which goes on and ends with a warning.
    package static func part(_ reason: String) { report(reason, cancels: false) }

    /// Looks up what only a part of the test needs, so that a failed lookup does not cancel the rest:
    /// `Skip.partWithout(Programs.etcd37(for: purpose))`.
    package static func partWithout<Found>(_ lookup: @autoclosure () -> Found?) -> Found? {
        $isPartial.withValue(true) { lookup() }
    }

    private static func report(_ reason: String, cancels: Bool) {
        print("skipped: \(reason)")
        #if canImport(Testing)
            // No test runs while a test's arguments are computed, or in a program such as martlet-transcripts.
            guard let test = Test.current, Test.Case.current != nil else { return }
            let comment = Comment(rawValue: reason)
            // Swift Testing 6.3 prints that a parameterised test has passed even if all its cases were cancelled.
            if !cancels || test.isParameterized {
                Issue.record(comment, severity: .warning, sourceLocation: test.sourceLocation)
            }
            // The cancellation is recorded before the error is thrown; the error would only end the test's function.
            if cancels { _ = try? Test.cancel(comment, sourceLocation: test.sourceLocation) }
        #endif
    }
}
