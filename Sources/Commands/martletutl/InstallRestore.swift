internal import MartletBackupFormat
internal import MartletCommandSupport
internal import MartletOperations

/// Implements the Kubernetes job that runs when the Helm chart's `restore` value is set. The job restores a backup into
/// the first pod's volume of a new release, and never changes an existing release.
struct InstallRestore {
    private static let advice: String =
        "To keep the present data, remove `restore` from the values. To restore, install a release with another name"

    private let volume: RestoreVolume
    /// Which backup to restore, and to which point, as given in the Helm release's values.
    private let source: String
    private let variables: [String: String]

    /// Returns nil unless the environment variables show that this process is the chart's `restore` job.
    init?(_ volume: RestoreVolume, _ variables: [String: String]) {
        guard let source = variables["MARTLET_RESTORE_SOURCE"] else { return nil }
        self.volume = volume
        self.source = source
        self.variables = variables
    }

    /// The flags that derive the restored cluster's revision from the clock, if the Helm chart asks for that.
    private var bumpFlags: [String] {
        guard variables["MARTLET_BUMP_BY_CLOCK"] != nil else { return [] }
        return ["--bump-target=\(RevisionBump.clockRevision)"]
    }

    /// Restores into the volume if the release is new, and otherwise does nothing or throws.
    /// - Parameter restore: runs the restore command with another data directory and further flags.
    func run(_ restore: (_ directory: String, _ flags: [String]) throws -> Void) throws {
        let hasData = try volume.hasData()
        if variables["MARTLET_STATEFUL_SET"] != nil {
            // The Helm release is already installed. That is normal with a deployment tool that only renders the chart,
            // because such a tool runs this restore job at every sync.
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
        // Refuse to restore if the new cluster's backup location is not empty. Otherwise a reinstall with the same Helm
        // values, after the namespace was lost, would restore the old state again and back it up as the newest.
        if let place = variables["MARTLET_BACKUP_LOCATION"],
            try !volume.options.keys.location(place).store.list().isEmpty
        {
            throw CommandFailure(
                .failed,
                "backup.location \(place) already has a backup, which may be newer than this restore's source. Give "
                    + "the new release an empty location. To restore that backup, name it in restore.bucket")
        }
        try volume.fill(from: source, by: { try restore($0, bumpFlags) })
        Terminal.note("The restored data are in \(volume.directory).")
    }
}
