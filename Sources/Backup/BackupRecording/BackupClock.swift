internal import MartletPlatformLinux
internal import Platform

/// The time of day, which may step, and the time that backups have run in a directory, which does not. Both are in
/// milliseconds.
package struct BackupClock: Sendable {
    package struct Reading: Sendable {
        let time: Int64
        let runTime: Int64

        package init(time: Int64, runTime: Int64) { (self.time, self.runTime) = (time, runTime) }
    }

    /// A reading that took longer would look like a step.
    private static let precision: Duration = .milliseconds(100)

    private let start: ContinuousClock.Instant = .now
    private let earlierRuns: Int64

    init(after earlierRuns: Int64) { self.earlierRuns = earlierRuns }

    /// Above 0, which stands for files of version 1.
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

/// Gives the times of one history, which ascend but for the steps that it reports.
struct StepDetector: Sendable {
    /// A clock that is slewed takes the run time with it, so even this is a step. Smaller ones add up.
    private static let leastStep: Int64 = 500

    private var last: Int64
    /// The time of day less the run time; nil before the first reading.
    private var offset: Int64?

    /// - Parameter last: the history's last time.
    init(after last: Int64) { self.last = last }

    /// - Returns: the time to record; and after a step, what the clock would have shown without it.
    mutating func observe(_ reading: BackupClock.Reading) -> (time: Int64, steppedFrom: Int64?) {
        // How long the backup was stopped is unknown, so at its start only a step back shows.
        let expected: Int64 = offset.map { max(last, $0 + reading.runTime) } ?? max(last, reading.time)
        let hasStepped: Bool = abs(reading.time - expected) > Self.leastStep
        if hasStepped || offset == nil { offset = reading.time - reading.runTime }
        last = hasStepped ? reading.time : max(last, reading.time)
        return (last, hasStepped ? expected : nil)
    }
}
