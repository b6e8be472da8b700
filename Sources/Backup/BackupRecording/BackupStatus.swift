internal import MartletPrometheus
internal import Synchronization

/// Collects the log messages and the metrics of a running backup, from any thread. Ages are measured by a monotonic
/// clock.
package final class BackupStatus: Sendable {
    /// The values behind the metrics. An instant is nil if the event has not happened.
    struct Figures {
        /// The last instant up to which all of the cluster's committed writes can be restored.
        var completeAt: ContinuousClock.Instant?
        var snapshotAt: ContinuousClock.Instant?
        var verifiedAt: ContinuousClock.Instant?
        /// The interval between snapshots that is in effect. `verifyInterval` is the interval between the trial
        /// restores that test the backup. See ``Pace``.
        var snapshotInterval: Duration = .zero
        var verifyInterval: Duration = .zero
        /// The earliest instants for the next snapshot: `regular` for a scheduled one, and `users` for one that is
        /// taken because the users have changed.
        var snapshotRest: (regular: ContinuousClock.Instant, users: ContinuousClock.Instant) = (.now, .now)
        /// Whether the last attempt at a snapshot has failed.
        var hasSnapshotFailed: Bool = false
        /// Whether the last scrub (the periodic check of the local files) found no damaged or missing file. It is false
        /// before the first scrub.
        var isIntact: Bool = false
        var revision: Int64 = 0
        var failures: Int = 0
        /// Whether the remote store has ever accepted a snapshot, or the backup has no remote store.
        var isReady: Bool = false
        var isTakingSnapshot: Bool = false
        /// The replication lag of the remote store, or nil if the backup has no remote store.
        var remote: RemoteAge?
    }

    /// The same failure message is logged at most once in this time.
    private static let duplicateLogInterval: Duration = .seconds(60)

    package let log: @Sendable (String) -> Void
    private let state: Mutex<Figures> = Mutex(Figures())
    private let logged: Mutex<[String: ContinuousClock.Instant]> = Mutex([:])

    package init(log: @escaping @Sendable (String) -> Void) { self.log = log }

    var figures: Figures { state.withLock { $0 } }

    func update(_ change: (inout Figures) -> Void) { state.withLock { change(&$0) } }

    package func failed(_ text: String) {
        update { $0.failures += 1 }
        let isNews: Bool = logged.withLock { logged in
            logged = logged.filter { .now - $0.value < Self.duplicateLogInterval }
            if logged[text] != nil { return false }
            logged[text] = .now
            return true
        }
        if isNews { log("warning: \(text)") }
    }

    /// The metrics in the text format of Prometheus.
    var metrics: String {
        let figures: Figures = figures
        func seconds(_ time: Duration) -> String { "\((time / .milliseconds(1)).rounded() / 1000)" }
        func age(_ instant: ContinuousClock.Instant?) -> String { instant.map { seconds(.now - $0) } ?? "+Inf" }
        // A backup counts as verified only if both a trial restore of the local files and a check of the uploaded files
        // have succeeded.
        let verifiedAt: ContinuousClock.Instant? = figures.verifiedAt.flatMap { local in
            guard figures.isIntact else { return nil }
            guard let remote = figures.remote else { return local }
            return remote.hasConflictingHistory || remote.lacksForeignFiles
                ? nil : remote.verifiedAt.map { min($0, local) }
        }
        var text = MetricsText()
        func add(_ name: String, _ kind: MetricsText.Kind, _ help: String, _ value: String) {
            text.sample("martlet_backup_\(name)", kind, help, formatted: value)
        }
        add("age_seconds", .gauge, "Time since the backup last had all changes.", age(figures.completeAt))
        add("snapshot_age_seconds", .gauge, "Age of the newest snapshot.", age(figures.snapshotAt))
        add("verified_age_seconds", .gauge, "Time since a check last found no fault.", age(verifiedAt))
        add("snapshot_interval_seconds", .gauge, "Time between snapshots.", seconds(figures.snapshotInterval))
        add("verify_interval_seconds", .gauge, "Time between trial restores.", seconds(figures.verifyInterval))
        add("revision", .gauge, "The newest revision that can be restored.", "\(figures.revision)")
        add("failures_total", .counter, "Failed connections, writes, snapshots and checks.", "\(figures.failures)")
        if let remote = figures.remote {
            add("remote_age_seconds", .gauge, "Time since the copy last had all changes.", age(remote.completeAt))
            add("remote_revision", .gauge, "The newest revision in the copy.", "\(remote.reach?.revision ?? 0)")
        }
        return text.unsortedPage
    }
}
