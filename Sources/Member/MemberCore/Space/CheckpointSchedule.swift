package import Platform

/// When the applied state is committed to the backend file. The log holds every change, so the file is a checkpoint:
/// it only shortens the next start and frees memory. A pure state machine: docs/internals/storage.md, "Checkpoints".
package struct CheckpointSchedule {
    /// What has been applied since the last commit began.
    package struct Gathered {
        package var bytes: Int
        /// Something other than the next start depends on the commit.
        package var isUrgent: Bool

        package init(bytes: Int, isUrgent: Bool) { (self.bytes, self.isUrgent) = (bytes, isUrgent) }
    }

    /// What applying the entries again may add to a start.
    package static let replayLimit: Duration = .milliseconds(250)

    private let shortest: Duration
    private let longest: Duration
    private let byteLimit: Int
    private var oldestChange: Instant?
    private var replay: Duration = .zero
    /// Nil while the file lacks nothing.
    package private(set) var due: Instant?

    package init(_ configuration: MemberConfiguration) {
        precondition(configuration.backendBatchInterval > .zero, "without an interval each entry would be committed")
        shortest = configuration.backendBatchInterval
        longest = max(shortest, configuration.checkpointAge)
        // Rows count towards the quota with their pages only when they are in the file.
        byteLimit = min(configuration.checkpointBytes, Int((configuration.quotaBytes ?? .max) / 64))
    }

    /// - Parameter gathered: nil if a commit would write nothing.
    package mutating func update(_ gathered: Gathered?, at now: Instant) {
        guard let gathered else { return began() }
        let since: Instant = oldestChange ?? now
        let isEnough: Bool = gathered.isUrgent || gathered.bytes >= byteLimit || replay >= Self.replayLimit
        (oldestChange, due) = (since, since + (isEnough ? shortest : longest))
    }

    /// Applying entries took this long.
    package mutating func applied(in duration: Duration) { replay += duration }

    /// A commit of all changes has begun.
    package mutating func began() { (oldestChange, replay, due) = (nil, .zero, nil) }
}
