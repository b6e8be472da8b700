/// How long a test waits for a condition before it fails. Only a failing test waits that long, so the limit is far
/// above what a busy machine needs.
package let patience: Duration = .seconds(180)

/// Polls `condition` until it holds: `#expect(await becomesTrue { member.isReady })`.
/// - Parameter limit: shorter than ``patience`` only where the test expects the condition not to hold.
/// - Returns: false if the condition does not hold after `limit`, or if the task is cancelled first.
package func becomesTrue(
    within limit: Duration = patience, _ condition: () async throws -> Bool
) async rethrows -> Bool {
    let start = ContinuousClock.now
    while true {
        // The clock is read first, so that the condition gets a last look after a stall of this process.
        let isLate = ContinuousClock.now >= start + limit
        if try await condition() { return true }
        if isLate || Task.isCancelled { return false }
        // The pause grows with the wait, so that a long wait leaves the processor to the servers.
        try? await Task.sleep(for: min(.microseconds(250) + (ContinuousClock.now - start) / 8, .milliseconds(50)))
    }
}
