import MartletWatch
import TestSupport
import Testing

/// Whatever happens to a watch, it tells every event of its range once, in order, and in whole revisions.
@Suite struct RandomWatchTests {
    private static func limits(seed: UInt64) -> WatchLimits {
        var limits = WatchLimits()
        limits.logBytes = seed % 2 == 0 ? 2_000 : 100_000
        limits.unsentBytes = seed % 3 == 0 ? 90 : 400
        limits.responseBytes = 300
        limits.fragmentBytes = 200
        return limits
    }

    @Test(arguments: 1...UInt64(60)) func tellsEverythingOnce(seed: UInt64) throws {
        var run = try RandomWatches(seed: seed, Self.limits(seed: seed))
        let violation = try run.run(steps: 600)
        #expect(violation == nil, "seed \(seed)")
        #expect(run.eventCount > 20, "seed \(seed)")
    }

    /// The limits are so low that most work waits for a turn.
    @Test(arguments: 1...UInt64(30)) func tellsEverythingOnceWhileTenantsComeAndGo(seed: UInt64) throws {
        var limits = Self.limits(seed: seed)
        limits.stepWork = seed % 5 < 2 ? 250 : 1000
        limits.fewWatches = Int(seed % 7 % 3)
        limits.readersOfTenant = seed % 4 < 2 ? 3 : 512
        var run = try RandomWatches(seed: seed, limits, hasTenants: true)
        let violation = try run.run(steps: 600)
        #expect(violation == nil, "seed \(seed)")
        #expect(run.eventCount > 20, "seed \(seed)")
    }

    #if DEBUG
        /// The control: every mistake of the list is seen by the checker, and not without it.
        @Test(arguments: WatchFault.allCases) func checkerSees(fault: WatchFault) throws {
            for seed in UInt64(1)...60 {
                var limits = Self.limits(seed: seed)
                limits.fault = fault
                var run = try RandomWatches(seed: seed, limits)
                guard let violation = try run.run(steps: 600) else { continue }
                print("watch: fault \(fault.rawValue), seed \(seed): \(violation)")
                return
            }
            Issue.record("\(fault) goes unnoticed")
        }
    #endif
}
