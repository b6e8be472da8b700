internal import ArgumentParser
internal import FoundationEssentials
internal import MartletCommandSupport
internal import MartletOperations
internal import MartletPlatformLinux
internal import Platform

/// The volume of a cluster's first pod, which the Helm chart's restore job fills. Data that have served clients are
/// never changed.
struct RestoreVolume {
    /// The record that a restore job stores next to the restored data: the new cluster's ID, and the backup it came
    /// from.
    struct RestoreRecord: Codable {
        let cluster: UInt64
        let entry: String
    }

    let options: RestoreOptions
    let directory: String
    private let disk: LinuxDisk = LinuxDisk()

    /// Returns nil unless the command is a restore with valid flags. The command itself reports invalid ones.
    init?(_ command: any ParsableCommand) {
        guard let options = (command as? Backup.Restore)?.options ?? (command as? Snapshot.Restore)?.options,
            let settings = try? options.settings(impliesMark: command is Backup.Restore)
        else { return nil }
        self.options = options
        directory = settings.dataDirectory
    }

    private var recordPath: String { directory + "/restore-receipt" }

    func hasData() throws -> Bool { try disk.exists(directory + "/member") }

    /// Returns whether the volume holds data that a restore job wrote and that no cluster has run on yet. Data from
    /// `martletutl recover` do not count, because a recovery changes the cluster ID.
    func isUnused() throws -> Bool {
        guard let made = try restoreRecord(), let stored = try StoredIdentity(dataDirectory: directory, on: disk) else {
            return false
        }
        return stored.isNewClusterOfOne && stored.cluster == made.cluster
    }

    /// Restores into a staging directory, and moves the result into place.
    func fill(from entry: String, by restore: (_ staging: String) throws -> Void) throws {
        let staging: String = directory + ".new"
        if try disk.exists(staging) { try disk.removeTree(staging) }
        defer { try? disk.removeTree(staging) }
        try restore(staging)
        guard let made = try StoredIdentity(dataDirectory: staging, on: disk) else {
            throw CommandFailure(.arguments, "remove --wal-dir: the log must stay in --data-dir")
        }
        try publish(staging, RestoreRecord(cluster: made.cluster, entry: entry))
    }

    /// Reads the record that a restore job has left in the volume. Returns nil if there is none: an older version of
    /// the job filled the volume, or the pod got its data by joining a cluster.
    func restoreRecord() throws -> RestoreRecord? {
        guard try disk.exists(recordPath) else { return nil }
        let data: Data = try Data(contentsOf: URL(filePath: recordPath))
        guard let record = try? JSONDecoder().decode(RestoreRecord.self, from: data) else {
            throw CommandFailure(
                .failed, "\(recordPath) is damaged. To use the data as they are, remove `restore` from the values")
        }
        return record
    }

    /// Moves restored data from the staging directory into the data directory. `record` is moved first, so that the
    /// data are never in place without it.
    private func publish(_ staging: String, _ record: RestoreRecord) throws {
        let bytes: [UInt8] = Array(try JSONEncoder().encode(record))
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
        try disk.rename(staging + "/receipt", to: recordPath)
        try disk.syncDirectory(directory)
        try disk.rename(staging + "/member", to: directory + "/member")
        try disk.syncDirectory(directory)
    }
}
