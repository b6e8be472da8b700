internal import MartletBackupFormat
internal import Synchronization

/// What a running backup tells about itself: its log and its metrics. Ages are measured by a clock that does not step.
package final class BackupStatus: Sendable {
    /// Instants are nil for never.
    struct Figures {
        /// All that the cluster had committed at this instant can be restored.
        var completeAt: ContinuousClock.Instant?
        var snapshotAt: ContinuousClock.Instant?
        var verifiedAt: ContinuousClock.Instant?
        var revision: Int64 = 0
        var failures: Int = 0
        var isTakingSnapshot: Bool = false
        /// Nil if the files stay where they are written.
        var remote: RemoteAge?
    }

    /// A failure that repeats itself is logged once in this time.
    private static let silence: Duration = .seconds(60)

    package let log: @Sendable (String) -> Void
    private let state: Mutex<Figures> = Mutex(Figures())
    private let logged: Mutex<[String: ContinuousClock.Instant]> = Mutex([:])

    package init(log: @escaping @Sendable (String) -> Void) { self.log = log }

    var figures: Figures { state.withLock { $0 } }

    func update(_ change: (inout Figures) -> Void) { state.withLock { change(&$0) } }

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
        let figures: Figures = figures
        func age(_ instant: ContinuousClock.Instant?) -> String {
            instant.map { "\(((.now - $0) / .milliseconds(1)).rounded() / 1000)" } ?? "+Inf"
        }
        // Both the trial restore and the reading back of the copy.
        let verifiedAt: ContinuousClock.Instant? = figures.verifiedAt.flatMap { local in
            figures.remote == nil ? local : figures.remote?.verifiedAt.map { min($0, local) }
        }
        var families: [(name: String, type: String, help: String, value: String)] = [
            ("age_seconds", "gauge", "Time since the backup last had all changes.", age(figures.completeAt)),
            ("snapshot_age_seconds", "gauge", "Age of the newest snapshot.", age(figures.snapshotAt)),
            ("verified_age_seconds", "gauge", "Time since the newest state was verified.", age(verifiedAt)),
            ("revision", "gauge", "The newest revision that can be restored.", "\(figures.revision)"),
            ("failures_total", "counter", "Failed connections, writes, snapshots and checks.", "\(figures.failures)"),
        ]
        if let remote = figures.remote {
            families += [
                ("remote_age_seconds", "gauge", "Time since the copy last had all changes.", age(remote.completeAt)),
                ("remote_revision", "gauge", "The newest revision in the copy.", "\(remote.reach?.revision ?? 0)"),
            ]
        }
        return families.map { family in
            let name: String = "martlet_backup_\(family.name)"
            return "# HELP \(name) \(family.help)\n# TYPE \(name) \(family.type)\n\(name) \(family.value)\n"
        }.joined()
    }
}

/// Until when the remote copy has all that the cluster had committed.
struct RemoteAge {
    private static let markLimit: Int = 1024

    /// When the last round of reading back began that found no fault.
    var verifiedAt: ContinuousClock.Instant?
    private var copiedAt: ContinuousClock.Instant?
    /// Since when the comparisons with the store fail.
    private var failingSince: ContinuousClock.Instant?
    /// Of the newest history. Nil while the copy cannot restore that.
    private(set) var reach: CopyState.Reach?
    /// States that the copy lacks, each with the last instant at which it was the cluster's; oldest first.
    private var marks: [(state: CopyState.Reach, instant: ContinuousClock.Instant)] = []

    var completeAt: ContinuousClock.Instant? { copiedAt.map { min($0, failingSince ?? $0) } }

    mutating func noteComparison(hasFailed: Bool) { failingSince = hasFailed ? failingSince ?? .now : nil }

    /// The local files reach `state`, which is all that the cluster had at `instant`.
    mutating func mark(_ state: CopyState.Reach, at instant: ContinuousClock.Instant) {
        marks.removeAll { $0.state == state || $0.state.history != state.history }
        // Without a mark the age is too high, never too low.
        if marks.count >= Self.markLimit { marks = stride(from: 0, to: marks.count, by: 2).map { marks[$0] } }
        marks.append((state, instant))
        copied(reach)
    }

    mutating func copied(_ new: CopyState.Reach?) {
        if let reach, new?.history ?? reach.history == reach.history, new?.includes(reach) != true {
            // Files were lost.
            copiedAt = nil
        }
        reach = new
        let reached: Int = marks.prefix { new?.includes($0.state) == true }.count
        if reached > 0 { copiedAt = marks[reached - 1].instant }
        marks.removeFirst(reached)
    }
}
