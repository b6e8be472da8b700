/// How often a recurring job of the backup runs: at the operator's interval, or else so that it takes at most a tenth
/// of the time, however large the store is.
package struct Pace: Sendable {
    private static let share: Int = 10

    /// The interval of a job that takes no time.
    package let least: Duration
    private let isFixed: Bool

    /// - Parameter chosen: the operator's interval, if any.
    package init(_ chosen: Duration?, default usual: Duration) {
        least = chosen ?? usual
        isFixed = chosen != nil
    }

    /// The time until the next run, if the last one has taken `took`.
    package func interval(after took: Duration) -> Duration { max(least, rest(after: took)) }

    /// The least time until the next attempt, if the last one has failed after `took`.
    package func rest(after took: Duration) -> Duration { isFixed ? .zero : took * Self.share }
}
