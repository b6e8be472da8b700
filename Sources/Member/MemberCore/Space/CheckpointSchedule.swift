internal import Platform

/// When the applied state is committed to the backend file. The log holds every change, so the file is a checkpoint:
/// it shortens the next start, frees memory, and is what a copy of the file holds. A pure state machine:
/// docs/internals/storage.md, "Checkpoints".
package struct CheckpointSchedule {
    /// What has been applied since the last commit began.
    struct Gathered {
        var bytes: Int
        /// Something other than the next start depends on the commit.
        var isUrgent: Bool
    }

    /// What applying the entries again may add to a start.
    package static let replayLimit: Duration = .milliseconds(250)

    private let shortest: Duration
    private let longest: Duration
    private let byteLimit: Int
    private var oldestChange: Instant?
    private var urgentBy: Instant?
    private var replay: Duration = .zero
    /// Nil while the file lacks nothing.
    private(set) var due: Instant?

    init(_ configuration: MemberConfiguration) {
        precondition(configuration.backendBatchInterval > .zero, "without an interval each entry would be committed")
        shortest = configuration.backendBatchInterval
        longest = configuration.checkpointAge
        // Rows count towards the quota with their pages only when they are in the file.
        let quota: Int = Int(configuration.quotaBytes ?? .max)
        byteLimit = min(configuration.checkpointBytes, quota / 64, configuration.backendBacklogBytes / 32)
    }

    /// - Parameter gathered: nil if a commit would write nothing.
    mutating func update(_ gathered: Gathered?, at now: Instant) {
        guard let gathered else { return began() }
        let since: Instant = oldestChange ?? now
        let isEnough: Bool = gathered.bytes >= byteLimit || replay >= Self.replayLimit
        let wait: Duration = isEnough ? shortest : longest
        let planned: Instant = since + max(shortest, wait)
        // Not at once: a compaction may remove the rows that wait.
        if gathered.isUrgent, urgentBy == nil { urgentBy = now + shortest }
        oldestChange = since
        due = min(planned, urgentBy ?? planned)
    }

    /// Applying entries took this long.
    mutating func applied(in duration: Duration) { replay += duration }

    /// A commit of all changes has begun.
    mutating func began() {
        oldestChange = nil
        urgentBy = nil
        replay = .zero
        due = nil
    }
}
