internal import MartletPlatformLinux
internal import Platform

/// Reads two clocks, both in milliseconds. The wall clock can be set. The "run time" is monotonic, and adds up all runs
/// of the backup in one directory.
package struct BackupClock: Sendable {
    package struct Reading: Sendable {
        let time: Int64
        let runTime: Int64

        package init(time: Int64, runTime: Int64) {
            self.time = time
            self.runTime = runTime
        }
    }

    /// If reading the wall clock and the monotonic clock takes longer than this, both are read again. The delay would
    /// otherwise look like a jump of the wall clock.
    private static let precision: Duration = .milliseconds(100)

    private let start: ContinuousClock.Instant = .now
    private let earlierRuns: Int64

    init(after earlierRuns: Int64) { self.earlierRuns = earlierRuns }

    /// Returns the total milliseconds for which the backup has run by `instant`, including earlier runs. The result is
    /// at least 1, because 0 stands for files of backup format 1.
    func runTime(at instant: ContinuousClock.Instant = .now) -> Int64 {
        earlierRuns + 1 + Int64((instant - start) / .milliseconds(1))
    }

    func read() -> Reading {
        while true {
            let before: ContinuousClock.Instant = .now
            let time: Int64 = LinuxClock().unixMilliseconds()
            if .now - before < Self.precision { return Reading(time: max(0, time), runTime: runTime(at: before)) }
        }
    }
}

/// Detects steps (jumps) of the wall clock, and keeps the recorded times from decreasing between two steps. Pass every
/// clock reading to `observe`.
struct StepDetector: Sendable {
    /// The wall clock counts as having jumped if it moves by more than this many milliseconds against the monotonic
    /// clock. Smaller jumps add up until they count. Slewing by NTP moves both clocks alike, and so never counts.
    private static let leastStep: Int64 = 500

    private var last: Int64
    /// The wall clock minus the backup's monotonic clock; nil before the first reading.
    private var offset: Int64?

    /// Creates a detector of clock jumps. `last` is the last time that the backup has recorded.
    init(after last: Int64) { self.last = last }

    /// Returns the time to record for a clock reading. If the wall clock has jumped, `steppedFrom` is what it would
    /// have shown without the jump.
    mutating func observe(_ reading: BackupClock.Reading) -> (time: Int64, steppedFrom: Int64?) {
        // The backup cannot know how long it was stopped, so the first reading can only show that the clock has jumped
        // back.
        let expected: Int64 = offset.map { max(last, $0 + reading.runTime) } ?? max(last, reading.time)
        let hasStepped: Bool = abs(reading.time - expected) > Self.leastStep
        if hasStepped || offset == nil { offset = reading.time - reading.runTime }
        last = hasStepped ? reading.time : max(last, reading.time)
        return (last, hasStepped ? expected : nil)
    }
}
