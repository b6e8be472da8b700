internal import MartletPlatformLinux
internal import Platform

/// Reads the wall clock, which can be set, and the run time: a monotonic total of all runs of the backup in one
/// directory. Both are in milliseconds.
package struct BackupClock: Sendable {
    package struct Reading: Sendable {
        let time: Int64
        let runTime: Int64

        package init(time: Int64, runTime: Int64) {
            self.time = time
            self.runTime = runTime
        }
    }

    /// If reading both clocks takes longer than this, they are read again, because the delay would look like a jump of
    /// the wall clock.
    private static let precision: Duration = .milliseconds(100)

    private let start: ContinuousClock.Instant = .now
    private let earlierRuns: Int64

    init(after earlierRuns: Int64) { self.earlierRuns = earlierRuns }

    /// Returns the run time at `instant`. It is at least 1, because 0 stands for files of format 1.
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
    /// A jump of more than this many milliseconds counts as a step. Smaller jumps add up until they do. Slewing by NTP
    /// moves both clocks alike, and so never counts.
    private static let leastStep: Int64 = 500

    private var last: Int64
    /// The wall clock minus the run time; nil before the first reading.
    private var offset: Int64?

    /// Creates a detector for a history whose last recorded time is `last`.
    init(after last: Int64) { self.last = last }

    /// Returns the time to record for a reading, and after a step also what the clock would have shown without the
    /// step.
    mutating func observe(_ reading: BackupClock.Reading) -> (time: Int64, steppedFrom: Int64?) {
        // The backup cannot know how long it was stopped, so at its start it detects only a step back.
        let expected: Int64 = offset.map { max(last, $0 + reading.runTime) } ?? max(last, reading.time)
        let hasStepped: Bool = abs(reading.time - expected) > Self.leastStep
        if hasStepped || offset == nil { offset = reading.time - reading.runTime }
        last = hasStepped ? reading.time : max(last, reading.time)
        return (last, hasStepped ? expected : nil)
    }
}
