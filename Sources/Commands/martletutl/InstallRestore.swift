internal import FoundationEssentials
internal import MartletBackupFormat
internal import MartletCommandSupport

/// Runs a restore as the job for the Helm chart's `restore` value. The job fills the first volume of a new release, and
/// never changes an existing release.
struct InstallRestore {
    private static let advice: String =
        "To keep the present data, remove `restore` from the values. To restore, install a release with another name"
    /// The time, 2025-01-01, from which the clock-based revision bump counts. Revisions then fit in 14 digits for 31
    /// years, which is all that Lua clients such as APISIX print.
    private static let epoch: Date = Date(timeIntervalSince1970: 1_735_689_600)
    private static let revisionsPerSecond: Double = 100_000

    private let volume: RestoreVolume
    /// The backup to restore and the target state in it, as the release's values give them.
    private let source: String
    private let variables: [String: String]

    /// Returns nil unless the environment variables show that this process is the chart's `restore` job.
    init?(_ volume: RestoreVolume, _ variables: [String: String]) {
        guard let source = variables["MARTLET_RESTORE_SOURCE"] else { return nil }
        self.volume = volume
        self.source = source
        self.variables = variables
    }

    /// The flags that derive the restored revision from the clock, if the chart asks for that. With a fixed bump, two
    /// restores of one source would reuse the same revisions, and clients of the first would miss writes of the second.
    /// No record of the first restore outlives its namespace, so only the clock can order the two.
    private var bumpFlags: [String] {
        guard variables["MARTLET_BUMP_BY_CLOCK"] != nil else { return [] }
        return ["--bump-target=\(Int64(max(0, Date().timeIntervalSince(Self.epoch)) * Self.revisionsPerSecond))"]
    }

    /// Restores into the volume if the release is new, and otherwise does nothing or throws.
    /// - Parameter restore: runs the restore command with another data directory and further flags.
    func run(_ restore: (_ directory: String, _ flags: [String]) throws -> Void) throws {
        let hasData = try volume.hasData()
        if variables["MARTLET_STATEFUL_SET"] != nil {
            // The release exists. That is normal with a tool that only renders the chart, and so runs this job at every
            // sync.
            guard hasData, variables["MARTLET_RESTORED_SOURCE"] == source else {
                throw CommandFailure(
                    .failed, "the release exists, and a restore acts only at installation. \(Self.advice)")
            }
            return Terminal.note("The release was installed with this restore. Nothing is restored again.")
        }
        // An empty first volume does not prove that the release is new: an uninstalled release may have left other
        // volumes.
        guard try hasData ? volume.isUnused() : variables["MARTLET_EARLIER_RELEASE"] == nil else {
            throw CommandFailure(.failed, "a cluster has run under this release's name. \(Self.advice)")
        }
        // Refuse a backup location that is not empty. After the loss of a namespace, the same values would restore the
        // old state again, and then back it up as the newest.
        if let place = variables["MARTLET_BACKUP_LOCATION"],
            try !volume.options.keys.location(place).store.list().isEmpty
        {
            throw CommandFailure(
                .failed,
                "backup.location \(place) already has a backup, which may be newer than this restore's source. Give "
                    + "the new release an empty location. To restore that backup, name it in restore.bucket")
        }
        try volume.fill(from: source, by: { try restore($0, bumpFlags) }, check: { _, _ in })
        Terminal.note("The restored data are in \(volume.directory).")
    }
}
