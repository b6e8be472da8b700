internal import MartletBackupFormat
internal import MartletBackupRestoring
internal import MartletCommandSupport
internal import MartletOperations

/// Implements the Kubernetes job for the Helm chart's deprecated `restores` value, which replaces a release's cluster
/// with a restored one. The job may run many times. The chart selects this mode with environment variables rather than
/// flags, so that the same job also restores with an older image.
///
/// 1. The job never changes data that a server has started on.
/// 2. Once a restored cluster has run, its restore is never repeated, because that would bring an old state back as the
///    newest.
struct RestoreJob {
    /// The smallest revision bump that lets a restored cluster be recognized in a backup. After such a bump, only a
    /// restored cluster can have written revisions as high as the new cluster's first one.
    private static let distinguishingBump: UInt64 = 1_000_000_000

    private let number: Int
    /// Which backup to restore, and to which point, as given in the Helm release's values.
    private let entry: String
    /// The number of the entry in the Helm chart's `restores` value that created the running cluster. It is 0 for the
    /// original cluster, and nil if no release is installed.
    private let running: Int?
    /// The number of the entry in the Helm chart's `restores` value that created the running cluster. After
    /// `helm uninstall`, it refers to the cluster that ran last.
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

    /// Restores the backup, unless this job has already done so. Throws if restoring would bring an old state back.
    /// - Parameter restore: runs the restore command with another data directory.
    func run(_ restore: (_ directory: String) throws -> Void) throws {
        Terminal.note(
            "warning: `restores` is deprecated: a rollback can change which data serve. See docs/operating/chart.md")
        if try volume.hasData() {
            // If an earlier run restored data that no cluster has used, restore again. That run may have been long ago,
            // and the backup may have newer data by now.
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

    /// Looks in the backup for data written by the cluster that this restore creates, or by a later restored cluster.
    /// Returns the name of the part of the backup that holds those data, or nil if there are none.
    private func successorHistory(of made: StoredIdentity, in staging: String) throws -> String? {
        let source: BackupLocation = try options.keys.location(options.file[0])
        guard options.bumpRevision ?? 0 >= Self.distinguishingBump else {
            // Without a large revision bump, look for the cluster's ID instead. The Helm chart then passes a fixed
            // cluster token, so restoring the same state always gives the same ID.
            return try BackupListing(of: source, verifying: false).stretches.last { $0.clusterID == made.cluster }?
                .history
        }
        let first: Int64 = try DatabaseFile(inDirectory: staging, lockTimeout: .zero).status().revision
        return try source.timelines().last { $0.lastRevision >= first }?.name
    }
}
