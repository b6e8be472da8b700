internal import Platform

/// Decides when the applied state is committed to the backend file. The WAL holds every change, so that commit is a
/// checkpoint: it shortens the next start, frees memory, and determines what a copy of the file holds. This is a pure
/// state machine; see docs/internals/storage.md, "Checkpoints".
package struct CheckpointSchedule {
    /// A summary of the changes that have been applied since the last commit began.
    struct Gathered {
        var bytes: Int
        /// Whether the commit is needed soon for another reason than to shorten the next start, for example to free
        /// space.
        var isUrgent: Bool
    }

    /// The maximum time that a restart may spend on replaying the entries applied since the last backend commit.
    package static let replayLimit: Duration = .milliseconds(250)

    private let shortest: Duration
    private let longest: Duration
    private let byteLimit: Int
    private var oldestChange: Instant?
    private var urgentBy: Instant?
    private var replay: Duration = .zero
    /// The time at which the next commit to the backend file is due, or nil while the file is up to date.
    private(set) var due: Instant?

    init(_ configuration: MemberConfiguration) {
        precondition(configuration.backendBatchInterval > .zero, "without an interval each entry would be committed")
        shortest = configuration.backendBatchInterval
        longest = configuration.checkpointAge
        // The limit on unwritten bytes also depends on the quota, because a row's pages count towards the quota only
        // once they are in the file.
        let quota: Int = Int(configuration.quotaBytes ?? .max)
        byteLimit = min(configuration.checkpointBytes, quota / 64, configuration.backendBacklogBytes / 32)
    }

    /// Recomputes when the next commit to the backend file is due.
    /// - Parameter gathered: The unwritten changes, or nil if a commit would write nothing.
    mutating func update(_ gathered: Gathered?, at now: Instant) {
        guard let gathered else { return began() }
        let since: Instant = oldestChange ?? now
        let isEnough: Bool = gathered.bytes >= byteLimit || replay >= Self.replayLimit
        let wait: Duration = isEnough ? shortest : longest
        let planned: Instant = since + max(shortest, wait)
        // Even an urgent commit waits briefly, because a compaction may still remove the unwritten rows.
        if gathered.isUrgent, urgentBy == nil { urgentBy = now + shortest }
        oldestChange = since
        due = min(planned, urgentBy ?? planned)
    }

    /// Adds the time spent on applying entries to the estimate of how long a restart would take to replay them.
    mutating func applied(in duration: Duration) { replay += duration }

    /// Resets the schedule, because a commit of all changes has begun.
    mutating func began() {
        oldestChange = nil
        urgentBy = nil
        replay = .zero
        due = nil
    }
}
