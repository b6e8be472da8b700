internal import MartletBackupFormat
internal import MartletBackupRestoring
internal import MartletCommandSupport
internal import MartletOperations

/// The job of the Helm chart's deprecated `restores`, which replaces a release's cluster. It may run many times.
///
/// The chart asks for this with variables, so that the same job restores with an older image, too.
/// 1. Data that a server has started on are never changed.
/// 2. A restore whose cluster has run is not made a second time: it would bring an old state back as the newest.
struct RestoreJob {
    /// With at least this bump, a revision in the source that reaches the new cluster's first is of a restored cluster.
    private static let distinguishingBump: UInt64 = 1_000_000_000

    private let number: Int
    /// The source and the target, as the release's values have them.
    private let entry: String
    /// The number of the cluster that the release runs; 0 is the first one. Nil without a release.
    private let running: Int?
    /// The same, or after `helm uninstall` that of the cluster which ran last.
    private let named: Int?
    /// The number of the last restore that has succeeded in this namespace.
    private let finished: Int
    private let volume: RestoreVolume

    /// Nil outside that job.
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

    /// - Parameter restore: runs the command with another data directory.
    func run(_ restore: (_ directory: String) throws -> Void) throws {
        Terminal.note(
            "warning: `restores` is deprecated: a rollback can change which data serve. See docs/operating/chart.md")
        if try volume.hasData() {
            // An attempt that the release has not taken up may be long ago, and its source may have more by now.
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

    /// The history in the source that a cluster from this restore, or from a later one, has written.
    private func successorHistory(of made: StoredIdentity, in staging: String) throws -> String? {
        let source: BackupLocation = try options.keys.location(options.file[0])
        guard options.bumpRevision ?? 0 >= Self.distinguishingBump else {
            // Here the chart gives a fixed token, so the same state gets the same cluster ID.
            return try BackupListing(of: source, verifying: false).stretches.last { $0.clusterID == made.cluster }?
                .history
        }
        let first: Int64 = try DatabaseFile(inDirectory: staging, patience: .zero).status().revision
        return try source.lines().last { $0.lastRevision >= first }?.name
    }
}
