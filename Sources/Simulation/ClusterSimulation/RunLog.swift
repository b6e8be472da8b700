package import Platform
package import Simulation

/// Records what happens in a simulated run, in three forms: a hash for checking determinism, a text trace, and events
/// for an SVG timeline.
package final class RunLog {
    /// An event to draw in the run's SVG timeline. Members are identified by their index.
    package enum Event: Sendable {
        case started(Int)
        case ended(Int)
        case leads(Int, term: UInt64)
        case follows(Int, term: UInt64)
        /// The commit index that a member knows.
        case committed(Int, index: UInt64)
        /// A fault has begun, and affects `members`.
        case fault(String, members: [Int], number: Int)
        case faultEnded(number: Int)
    }

    /// The number of recent trace lines that the report of a violation includes.
    private static let reportedLines = 40

    package private(set) var hash = RunHash()
    package private(set) var events: [(time: Instant, event: Event)] = []
    /// The most recent lines passed to `note(_:)`. They are printed when a check fails.
    private var recent: [String] = []
    private let clock: ManualClock
    /// Receives each line of the trace; nil if there is no trace.
    private let trace: ((String) -> Void)?
    private let recordsEvents: Bool

    package init(clock: ManualClock, recordsEvents: Bool = false, trace: ((String) -> Void)? = nil) {
        self.clock = clock
        self.recordsEvents = recordsEvents
        self.trace = trace
    }

    package var tail: [String] { recent.suffix(Self.reportedLines) }

    /// Adds a frequent event to the hash that checks the run's determinism. `text` is computed only if tracing is on.
    package func record(_ values: UInt64..., text: @autoclosure () -> String) {
        hash.combine(clock.time.nanoseconds)
        for value in values { hash.combine(value) }
        if let trace { trace(stamped(text())) }
    }

    /// Adds the content of a response to the hash that checks the run's determinism.
    package func combine(_ bytes: [UInt8]) { hash.combine(bytes) }

    /// Records a notable event. It is added to the run's determinism hash and to the trace, and is kept for the report
    /// of a failed check.
    package func note(_ text: String) {
        hash.combine(clock.time.nanoseconds)
        hash.combine(text.utf8)
        let line = stamped(text)
        trace?(line)
        recent.append(line)
        if recent.count > 2 * Self.reportedLines { recent.removeFirst(Self.reportedLines) }
    }

    package func add(_ event: Event) { if recordsEvents { events.append((clock.time, event)) } }

    /// The time of a line of the trace, rounded down to a microsecond; nil for any other line.
    package static func time(of line: Substring) -> Instant? {
        let parts = line.prefix { $0 != " " }.split(separator: ".").compactMap { UInt32($0) }
        guard parts.count == 2 else { return nil }
        return Instant(nanoseconds: UInt64(parts[0]) * 1_000_000_000 + UInt64(parts[1]) * 1_000)
    }

    private func stamped(_ text: String) -> String {
        let microseconds = clock.time.nanoseconds / 1_000
        let fraction = String(microseconds % 1_000_000)
        return "\(microseconds / 1_000_000).\(String(repeating: "0", count: 6 - fraction.count))\(fraction) \(text)"
    }
}
