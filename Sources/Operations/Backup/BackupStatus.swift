internal import MartletPlatformLinux
internal import Platform
internal import Synchronization

/// What a running backup tells about itself: its log and its metrics.
package final class BackupStatus: Sendable {
    /// Times are milliseconds since 1970; nil for never.
    struct Figures {
        /// All that the cluster had committed at this time can be restored.
        var completeAt: Int64?
        var snapshotTime: Int64?
        var revision: Int64 = 0
        var failures: Int = 0
        var isTakingSnapshot: Bool = false
    }

    /// A failure that repeats itself is logged once in this time.
    private static let silence: Duration = .seconds(60)

    let log: @Sendable (String) -> Void
    private let figures: Mutex<Figures> = Mutex(Figures())
    private let logged: Mutex<[String: ContinuousClock.Instant]> = Mutex([:])

    package init(log: @escaping @Sendable (String) -> Void) { self.log = log }

    var isTakingSnapshot: Bool { figures.withLock { $0.isTakingSnapshot } }

    func update(_ change: (inout Figures) -> Void) { figures.withLock { change(&$0) } }

    func failed(_ text: String) {
        update { $0.failures += 1 }
        let isNews: Bool = logged.withLock { logged in
            logged = logged.filter { .now - $0.value < Self.silence }
            if logged[text] != nil { return false }
            logged[text] = .now
            return true
        }
        if isNews { log("warning: \(text)") }
    }

    /// In the text format of Prometheus.
    var metrics: String {
        let (figures, now): (Figures, Int64) = (figures.withLock { $0 }, LinuxClock().unixMilliseconds())
        func age(_ time: Int64?) -> String { time.map { "\(Double(max(0, now - $0)) / 1000)" } ?? "+Inf" }
        let families: [(name: String, type: String, help: String, value: String)] = [
            ("age_seconds", "gauge", "Time since the backup last had all changes.", age(figures.completeAt)),
            ("snapshot_age_seconds", "gauge", "Age of the newest snapshot.", age(figures.snapshotTime)),
            ("revision", "gauge", "The newest revision that can be restored.", "\(figures.revision)"),
            ("failures_total", "counter", "Failed connections, writes and snapshots.", "\(figures.failures)"),
        ]
        return families.map { family in
            let name: String = "martlet_backup_\(family.name)"
            return "# HELP \(name) \(family.help)\n# TYPE \(name) \(family.type)\n\(name) \(family.value)\n"
        }.joined()
    }
}
