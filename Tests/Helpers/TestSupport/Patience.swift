/// How long a test waits for a condition before it fails. Only a failing test waits that long, so the limit is far
/// above what a busy machine needs.
package let patience: Duration = .seconds(180)

/// Polls `condition` until it holds: `#expect(await becomesTrue { member.isReady })`.
/// - Parameter limit: shorter than ``patience`` only where the test expects the condition not to hold.
/// - Returns: false if the condition does not hold after `limit`, or if the task is cancelled first.
package func becomesTrue(
    within limit: Duration = patience, _ condition: () async throws -> Bool
) async rethrows -> Bool {
    let end = ContinuousClock.now + limit
    var pause = Duration.microseconds(250)
    while true {
        // The clock is read first, so that the condition gets a last look after a stall of this process.
        let isLate = ContinuousClock.now >= end
        if try await condition() { return true }
        if isLate || Task.isCancelled { return false }
        try? await Task.sleep(for: pause)
        pause = min(pause * 2, .milliseconds(10))
    }
}
