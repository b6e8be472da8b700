internal import MartletMemberCore

/// An estimate of the usual duration of a sync of the log: it decides whether an idle event loop syncs the log itself
/// instead of waking a thread.
///
/// The estimate follows the median, not the mean, because one stall among a hundred syncs does not predict the next.
/// However, a stall that blocks an event loop for long raises the estimate at once.
package struct FsyncLatencyEstimate: Equatable, Sendable {
    /// The longest sync that counts as quick. Waking the WAL thread and being woken by it costs some 50 µs, which is
    /// negligible for slower syncs.
    static let quickSeconds = 250e-6
    /// The duration from which a sync counts as a stall. An event loop that is blocked for this long delays requests
    /// and heartbeats.
    static let stallSeconds = 20e-3
    /// A lower bound for the estimate: from a much smaller value it would take too long to rise again.
    private static let shortestSeconds = 10e-6
    /// The fraction by which each sync changes the estimate.
    private static let step = 1.0 / 8

    /// The estimated median. It starts high, so that the disk counts as slow until the first syncs have shown
    /// otherwise.
    private var medianSeconds = 1.0

    package init() {}

    /// Whether a usual sync takes less time than handing it to the WAL thread.
    package var isQuick: Bool { medianSeconds < Self.quickSeconds }

    /// Adds the duration of a sync. O(1).
    package mutating func note(_ seconds: Double) {
        if seconds >= Self.stallSeconds {
            medianSeconds = max(medianSeconds, seconds)
        } else {
            let change = medianSeconds * (seconds > medianSeconds ? Self.step : -Self.step)
            medianSeconds = max(medianSeconds + change, Self.shortestSeconds)
        }
    }
}
