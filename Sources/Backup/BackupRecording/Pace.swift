/// Decides how often a recurring job of the backup runs: at the operator's interval, or else so that the job takes at
/// most a tenth of the time, however large the database is.
package struct Pace: Sendable {
    private static let share: Int = 10

    /// The shortest interval, which applies to a job that takes no time.
    package let least: Duration
    private let isFixed: Bool

    /// Creates the schedule of a recurring job. The interval is fixed at `chosen`, or else adapts to the job's duration
    /// and is at least `usual`.
    /// - Parameter chosen: the operator's interval, if any.
    package init(_ chosen: Duration?, default usual: Duration) {
        least = chosen ?? usual
        isFixed = chosen != nil
    }

    /// Returns the time until the next run, if the last run lasted for `took`.
    package func interval(after took: Duration) -> Duration { max(least, rest(after: took)) }

    /// Returns the minimum time until the next attempt, if the last attempt failed after `took`.
    package func rest(after took: Duration) -> Duration { isFixed ? .zero : took * Self.share }
}
