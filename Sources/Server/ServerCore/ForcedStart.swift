internal import Base
internal import Logging
internal import MartletMemberCore
internal import MartletMemberRuntime
internal import MartletMembership
internal import MartletPeerTransport
internal import MartletPlatformLinux
internal import NIOCore
internal import Platform

/// Guards against a `--force-new-cluster` that was left in the settings. The flag acts at every start, and would split
/// a cluster that has grown again. An empty marker file, which etcd ignores, records that the last start had the flag.
struct ForcedStart {
    private let settings: MemberConfiguration
    private let logger: Logger
    private let disk: LinuxDisk = LinuxDisk()

    init(_ settings: MemberConfiguration, logger: Logger) {
        self.settings = settings
        self.logger = logger
    }

    private var marker: String { settings.memberDirectory + "/forced-new-cluster" }
    private var wasForced: Bool { (try? disk.exists(marker)) == true }

    /// Refuses a second start in a row with `--force-new-cluster` if it would remove a quorum or a running member.
    /// Otherwise the start continues, because agents for two nodes recover from each loss of the other node in that
    /// way. Blocks until the members have answered or timed out.
    /// - Parameter removal: the members that this start would remove. All of them have joined since the last start.
    func check(_ removal: ForcedRemoval, asking directory: ClusterDirectory) throws(MemberError) {
        guard wasForced else { return }
        guard !removal.isQuorum else {
            let log: String = settings.walDirectory.map { " --wal-dir \(ShellWord.quote($0))" } ?? ""
            throw MemberError(
                .configuration,
                "--force-new-cluster was set at the last start, too, and would remove members that have joined since, "
                    + "are a quorum, and may hold writes that this member lacks: \(Self.names(of: removal.members)); "
                    + "take the flag out of the settings; if those members are gone for good, also run `martletutl "
                    + "recover \(ShellWord.quote(settings.dataDirectory))\(log)`")
        }
        let running: [ClusterMember] = (try? directory.running(removal.members, in: removal.clusterID).wait()) ?? []
        guard running.isEmpty else {
            throw MemberError(
                .configuration,
                "--force-new-cluster was set at the last start, too, and would split the cluster from members that "
                    + "have joined since and are running: \(Self.names(of: running)); take the flag out of the "
                    + "settings, or stop those members if they are to be removed")
        }
        logger.warning(
            """
            --force-new-cluster was set at the last start, too: every member that was added since is removed again, \
            and none of them answers; take the flag out of the settings, and add those members again with empty data \
            directories
            """)
    }

    private static func names(of members: [ClusterMember]) -> String {
        members.map { "\($0.id) at \($0.peerURLs.joined(separator: ","))" }.joined(separator: " and ")
    }

    /// Records in a marker file whether this start had `--force-new-cluster`. If the file cannot be written, the next
    /// start does not notice that the flag is repeated.
    func record() {
        if settings.forcesNewCluster {
            logger.warning(
                "take --force-new-cluster out of the settings now: it removes all other members at every start")
        }
        guard settings.forcesNewCluster != wasForced else { return }
        if settings.forcesNewCluster { try? disk.open(marker, .create).close() } else { try? disk.remove(marker) }
        // The marker must survive a power cut, which is when all members start again.
        try? disk.syncDirectory(settings.memberDirectory)
    }
}
