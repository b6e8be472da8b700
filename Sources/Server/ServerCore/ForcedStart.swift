internal import Logging
internal import MartletPlatformLinux
internal import Platform

/// Warns of a `--force-new-cluster` that stays in the settings: it acts at every start, and then removes the members
/// that were added since. An empty file records that the last start had the flag; etcd ignores it.
struct ForcedStart {
    private let isForced: Bool
    private let marker: String
    private let logger: Logger
    private let disk: LinuxDisk = LinuxDisk()

    init(isForced: Bool, dataDirectory: String, logger: Logger) {
        (self.isForced, self.logger) = (isForced, logger)
        marker = dataDirectory + "/member/forced-new-cluster"
    }

    func warnIfRepeated() {
        guard isForced, (try? disk.exists(marker)) == true else { return }
        logger.warning(
            """
            --force-new-cluster was set at the last start, too: every member that was added since is removed again; \
            take the flag out of the settings, and add those members again with empty data directories
            """)
    }

    /// The member has started. A failure here only costs the warning.
    func record() {
        guard isForced else {
            try? disk.remove(marker)
            return
        }
        logger.warning("take --force-new-cluster out of the settings now: it removes all other members at every start")
        try? disk.open(marker, .create).close()
    }
}
