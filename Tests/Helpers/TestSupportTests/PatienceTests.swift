import TestSupport
import Testing

@Suite(.needsOwnProcess) struct PatienceTests {
    @Test func aWaitEndsWithItsCondition() async {
        var looks = 0
        let holds = await becomesTrue {
            looks += 1
            return looks == 5
        }
        #expect(holds && looks == 5)
    }

    @Test func aWaitEndsAtItsLimitOrItsCancellation() async {
        #expect(await !becomesTrue(within: .milliseconds(20)) { false })
        let start = ContinuousClock.now
        let waiting = Task { await becomesTrue { false } }
        waiting.cancel()
        #expect(await !waiting.value)
        #expect(ContinuousClock.now - start < patience)
    }

    /// The first look takes longer than the limit, as in a process that had no processor meanwhile.
    @Test func aStallIsFollowedByALastLook() async throws {
        var looks = 0
        let start = ContinuousClock.now
        var isFirstLookLate = false
        let holds = try await becomesTrue(within: .milliseconds(200)) {
            looks += 1
            if looks > 1 { return true }
            isFirstLookLate = ContinuousClock.now - start >= .milliseconds(200)
            try await Task.sleep(for: .milliseconds(250))
            return false
        }
        #expect(holds || isFirstLookLate)
    }
}
