internal import FoundationEssentials
internal import MartletBackupFormat
internal import MartletCommandSupport

/// The job of the chart's `restore`: it fills the first volume of a new release, and never changes an existing one.
struct InstallRestore {
    private static let advice: String =
        "To keep the present data, remove `restore` from the values. To restore, install a release with another name"
    /// 2025-01-01. Revisions keep to 14 digits for 31 years: Lua's clients, such as APISIX, print no more.
    private static let epoch: Date = Date(timeIntervalSince1970: 1_735_689_600)
    private static let revisionsPerSecond: Double = 100_000

    private let volume: RestoreVolume
    /// The source and the target, as the release's values have them.
    private let source: String
    private let variables: [String: String]

    /// Nil outside that job.
    init?(_ volume: RestoreVolume, _ variables: [String: String]) {
        guard let source = variables["MARTLET_RESTORE_SOURCE"] else { return nil }
        self.volume = volume
        self.source = source
        self.variables = variables
    }

    /// With a fixed bump, two restores of one source count the same revisions, and clients of the first miss writes of
    /// the second. No record of the first outlives its namespace, so the clock orders them.
    private var bumpFlags: [String] {
        guard variables["MARTLET_BUMP_BY_CLOCK"] != nil else { return [] }
        return ["--bump-target=\(Int64(max(0, Date().timeIntervalSince(Self.epoch)) * Self.revisionsPerSecond))"]
    }

    /// - Parameter restore: runs the command with another data directory, and further flags.
    func run(_ restore: (_ directory: String, _ flags: [String]) throws -> Void) throws {
        let hasData = try volume.hasData()
        if variables["MARTLET_STATEFUL_SET"] != nil {
            // A tool that only renders the chart runs the job at every sync.
            guard hasData, variables["MARTLET_RESTORED_SOURCE"] == source else {
                throw CommandFailure(
                    .failed, "the release exists, and a restore acts only at installation. \(Self.advice)")
            }
            return Terminal.note("The release was installed with this restore. Nothing is restored again.")
        }
        // An empty first volume says nothing about the other volumes of an uninstalled release.
        guard try hasData ? volume.isUnused() : variables["MARTLET_EARLIER_RELEASE"] == nil else {
            throw CommandFailure(.failed, "a cluster has run under this release's name. \(Self.advice)")
        }
        // After the loss of a namespace, the same values would bring the old state back, and back it up as the newest.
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
