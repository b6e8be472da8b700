internal import MartletBackupFormat
internal import MartletBackupRestoring
internal import MartletCommandSupport
internal import MartletOperations

/// Runs a restore as the job for the Helm chart's deprecated `restores` value, which replaces a release's cluster. The
/// job may run many times. The chart selects this mode with environment variables, so that the same job also restores
/// with an older image.
///
/// 1. Data that a server has started on are never changed.
/// 2. A restore whose cluster has run is not made a second time, because it would bring an old state back as the
///    newest.
struct RestoreJob {
    /// The smallest revision bump by which a restored cluster can be recognized. With such a bump, any revision in the
    /// backup that reaches the new cluster's first revision was written by a restored cluster.
    private static let distinguishingBump: UInt64 = 1_000_000_000

    private let number: Int
    /// The backup to restore and the target state in it, as the release's values give them.
    private let entry: String
    /// The restore number of the cluster that the release runs, where 0 is the original cluster. It is nil if no
    /// release is installed.
    private let running: Int?
    /// The restore number of the running cluster or, after `helm uninstall`, of the cluster that ran last.
    private let named: Int?
    /// The number of the last restore that has succeeded in this namespace.
    private let finished: Int
    private let volume: RestoreVolume

    /// Returns nil unless the environment variables show that this process is the chart's `restores` job.
    init?(_ volume: RestoreVolume, _ variables: [String: String]) throws {
        guard let text = variables["MARTLET_RESTORE_NUMBER"] else { return nil }
        guard let number = Int(text), (1...99).contains(number) else {
            throw CommandFailure(.arguments, "MARTLET_RESTORE_NUMBER must be from 1 to 99")
        }
        self.number = number
        self.volume = volume
        entry = variables["MARTLET_RESTORE_ENTRY"] ?? ""
        running = variables["MARTLET_RUNNING_RESTORE"].flatMap { Int($0) }
        named = running ?? variables["MARTLET_LAST_RESTORE"].flatMap { Int($0) }
        finished = variables["MARTLET_FINISHED_RESTORE"].flatMap { Int8($0) }.map { Int($0) } ?? 0
    }

    private var options: RestoreOptions { volume.options }
    private var advice: String { "To restore anew, give the entry the number \(max(number, finished) + 1)" }

    /// Makes the restore unless it has been made before, and throws if it would bring an old state back.
    /// - Parameter restore: runs the restore command with another data directory.
    func run(_ restore: (_ directory: String) throws -> Void) throws {
        Terminal.note(
            "warning: `restores` is deprecated: a rollback can change which data serve. See docs/operating/chart.md")
        if try volume.hasData() {
            // Data that the release has never used are restored again: that attempt may be old, and the backup may be
            // newer by now.
            guard running != number, try volume.isUnused() else { return try acceptData() }
        } else if running == number {
            return Terminal.note(
                "The release runs restore \(number) already, so nothing is restored. The first pod has no data, and "
                    + "joins the others. If they have none either: \(advice.lowercased()).")
        } else if finished >= number {
            throw CommandFailure(
                .failed,
                "restore \(finished) has been made before, and the first volume of restore \(number) is empty. "
                    + "\(advice). If its other volumes have a quorum, set restores.\(number).done=true instead")
        }
        try volume.fill(from: entry, by: restore) { made, staging in
            guard volume.isFromBackup, let history = try successorHistory(of: made, in: staging) else { return }
            throw CommandFailure(
                .failed,
                "the source shows that the cluster went on after restore \(number), in \(history), so this would "
                    + "bring an older state back. For the newest state, replace the entry by one with the number "
                    + "\(max(number, finished) + 1) and without time, revision and history. For this older state, "
                    + "only raise the number")
        }
        Terminal.note("Restore \(number) is in \(volume.directory).")
    }

    private func acceptData() throws {
        if let made = try volume.restoreRecord(), made.entry != entry {
            throw CommandFailure(
                .failed, "restore \(number) was made from \(made.entry), and cannot be changed. \(advice)")
        }
        if let named, named < number {
            throw CommandFailure(
                .failed,
                "the cluster of restore \(number) has run, and the release has gone back from it. \(advice). To return "
                    + "to that cluster, which lacks all writes since, set restores.\(number).done=true")
        }
        Terminal.note("Restore \(number) has been made before. Its data stay as they are, and nothing is restored.")
    }

    /// Returns the name of a history in the backup that the cluster of this restore, or of a later one, has written.
    /// Returns nil if there is none.
    private func successorHistory(of made: StoredIdentity, in staging: String) throws -> String? {
        let source: BackupLocation = try options.keys.location(options.file[0])
        guard options.bumpRevision ?? 0 >= Self.distinguishingBump else {
            // Without a large bump the chart passes a fixed cluster token, so restoring the same state gives the same
            // cluster ID.
            return try BackupListing(of: source, verifying: false).stretches.last { $0.clusterID == made.cluster }?
                .history
        }
        let first: Int64 = try DatabaseFile(inDirectory: staging, lockTimeout: .zero).status().revision
        return try source.timelines().last { $0.lastRevision >= first }?.name
    }
}
