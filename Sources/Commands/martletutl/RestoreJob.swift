internal import ArgumentParser
internal import FoundationEssentials
internal import MartletBackupFormat
internal import MartletBackupRestoring
internal import MartletCommandSupport
internal import MartletOperations
internal import MartletPlatformLinux
internal import Platform

/// A restore as the Helm chart's job runs it, any number of times, into the volume of a cluster's first pod.
///
/// The chart asks for this with variables, so that the same job restores with an older image, too.
/// 1. Data that a server has started on are never changed.
/// 2. A restore whose cluster has run is not made a second time: it would bring an old state back as the newest.
struct RestoreJob {
    /// What the job leaves beside the data that it has made.
    private struct Receipt: Codable {
        let cluster: UInt64
        let entry: String
    }

    /// With at least this bump, a revision in the source that reaches the new cluster's first is of a restored cluster.
    private static let tellingBump: UInt64 = 1_000_000_000

    private let number: Int
    /// The source and the target, as the release's values have them.
    private let entry: String
    /// The number of the cluster that the release runs; 0 is the first one. Nil without a release.
    private let running: Int?
    /// The same, or after `helm uninstall` that of the cluster which ran last.
    private let named: Int?
    /// The number of the last restore that has succeeded in this namespace.
    private let finished: Int
    private let options: RestoreOptions
    private let isFromBackup: Bool
    private let directory: String
    private let disk: LinuxDisk = LinuxDisk()

    /// Nil for other commands, and outside the chart's job.
    init?(_ command: any ParsableCommand, _ variables: [String: String]) throws {
        guard let text = variables["MARTLET_RESTORE_NUMBER"],
            let options = (command as? Backup.Restore)?.options ?? (command as? Snapshot.Restore)?.options
        else { return nil }
        guard let number = Int(text), (1...99).contains(number) else {
            throw CommandFailure(.arguments, "MARTLET_RESTORE_NUMBER must be from 1 to 99")
        }
        self.number = number
        self.options = options
        isFromBackup = command is Backup.Restore
        entry = variables["MARTLET_RESTORE_ENTRY"] ?? ""
        running = variables["MARTLET_RUNNING_RESTORE"].flatMap { Int($0) }
        named = running ?? variables["MARTLET_LAST_RESTORE"].flatMap { Int($0) }
        finished = variables["MARTLET_FINISHED_RESTORE"].flatMap { Int8($0) }.map { Int($0) } ?? 0
        directory = try options.settings().dataDirectory
    }

    private var receiptPath: String { directory + "/restore-receipt" }
    private var advice: String { "To restore anew, give the entry the number \(max(number, finished) + 1)" }

    /// - Parameter restore: runs the command with another data directory.
    func run(_ restore: (_ directory: String) throws -> Void) throws {
        if try disk.exists(directory + "/member") {
            // An attempt that the release has not taken up may be long ago, and its source may have more by now.
            guard running != number, try isUnused() else { return try acceptData() }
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
        let staging: String = directory + ".new"
        if try disk.exists(staging) { try disk.removeTree(staging) }
        defer { try? disk.removeTree(staging) }
        try restore(staging)
        guard let made = try StoredIdentity(dataDirectory: staging, on: disk) else {
            throw CommandFailure(.arguments, "remove --wal-dir: the log must stay in --data-dir")
        }
        if isFromBackup, let history = try sequel(of: made, in: staging) {
            throw CommandFailure(
                .failed,
                "the source shows that the cluster went on after restore \(number), in \(history), so this would "
                    + "bring an older state back. For the newest state, replace the entry by one with the number "
                    + "\(max(number, finished) + 1) and without time, revision and history. For this older state, "
                    + "only raise the number")
        }
        try publish(staging, Receipt(cluster: made.cluster, entry: entry))
        Terminal.note("Restore \(number) is in \(directory).")
    }

    private func acceptData() throws {
        if let made = try receipt(), made.entry != entry {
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

    /// Whether the data are this job's own, and have never had a leader. A recovery gives another cluster ID.
    private func isUnused() throws -> Bool {
        guard let made = try receipt(), let stored = try StoredIdentity(dataDirectory: directory, on: disk) else {
            return false
        }
        return stored.isNewClusterOfOne && stored.cluster == made.cluster
    }

    /// The history in the source that a cluster from this restore, or from a later one, has written.
    private func sequel(of made: StoredIdentity, in staging: String) throws -> String? {
        let source: BackupLocation = try options.keys.location(options.file[0])
        guard try options.settings().revisionBump >= Self.tellingBump else {
            // Here the chart gives a fixed token, so the same state gets the same cluster ID.
            return try BackupListing(of: source, verifying: false).stretches.last { $0.clusterID == made.cluster }?
                .history
        }
        let first: Int64 = try DatabaseFile(inDirectory: staging, patience: .zero).status().revision
        return try source.lines().last { $0.lastRevision >= first }?.name
    }

    /// Nil for the volume of an older job, or of a pod that has joined.
    private func receipt() throws -> Receipt? {
        guard try disk.exists(receiptPath) else { return nil }
        let data: Data = try Data(contentsOf: URL(filePath: receiptPath))
        guard let receipt = try? JSONDecoder().decode(Receipt.self, from: data) else {
            throw CommandFailure(
                .failed, "\(receiptPath) is damaged. To use the data as they are, set restores.\(number).done=true")
        }
        return receipt
    }

    /// The receipt comes before the data, so no data of this job are ever without theirs.
    private func publish(_ staging: String, _ receipt: Receipt) throws {
        let bytes: [UInt8] = Array(try JSONEncoder().encode(receipt))
        let file: any DiskFile = try disk.open(staging + "/receipt", .truncate)
        try file.write(bytes.span.bytes, at: 0)
        try file.sync()
        try file.close()
        try disk.createDirectories(directory)
        if try disk.exists(directory + "/member") {
            guard try isUnused() else {
                throw CommandFailure(.failed, "a member has started in \(directory) meanwhile")
            }
            try disk.rename(directory + "/member", to: staging + "/unused")
        }
        try disk.rename(staging + "/receipt", to: receiptPath)
        try disk.syncDirectory(directory)
        try disk.rename(staging + "/member", to: directory + "/member")
        try disk.syncDirectory(directory)
    }
}
