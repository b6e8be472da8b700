internal import Base
internal import Logging
internal import MartletMemberCore
internal import MartletMembership
internal import MartletPeerTransport
internal import MartletPlatformLinux
internal import NIOCore
internal import Platform

/// Guards against a `--force-new-cluster` that was left in the settings. The flag acts at every start, and would split
/// a cluster that has grown again. An empty marker file, which etcd ignores, records that the last start had the flag.
struct ForcedStart {
    private let isForced: Bool
    private let marker: String
    private let logger: Logger
    private let disk: LinuxDisk = LinuxDisk()

    init(isForced: Bool, dataDirectory: String, logger: Logger) {
        self.isForced = isForced
        self.logger = logger
        marker = dataDirectory + "/member/forced-new-cluster"
    }

    /// Refuses a second start in a row with `--force-new-cluster` if it would remove a running member. If none of the
    /// other members runs, the start continues, because automation recovers from the loss of a second member in that
    /// way. Blocks until the members have answered or timed out.
    /// - Parameter others: the members that this start would remove. All of them have joined since the last start.
    func check(_ others: [ClusterMember], in cluster: ClusterID, asking directory: ClusterDirectory) throws(MemberError)
    {
        guard (try? disk.exists(marker)) == true else { return }
        let running: [ClusterMember] = (try? directory.running(others, in: cluster).wait()) ?? []
        guard running.isEmpty else {
            let names: String = running.map { "\($0.id) at \($0.peerURLs.joined(separator: ","))" }
                .joined(separator: " and ")
            throw MemberError(
                .configuration,
                "--force-new-cluster was set at the last start, too, and would split the cluster from members that "
                    + "have joined since and are running: \(names); take the flag out of the settings, or stop those "
                    + "members if they are to be removed")
        }
        logger.warning(
            """
            --force-new-cluster was set at the last start, too: every member that was added since is removed again, \
            and none of them answers; take the flag out of the settings, and add those members again with empty data \
            directories
            """)
    }

    /// Records in a marker file whether this start had `--force-new-cluster`. If the file cannot be written, the next
    /// start does not notice that the flag is repeated.
    func record() {
        guard isForced else {
            try? disk.remove(marker)
            return
        }
        logger.warning("take --force-new-cluster out of the settings now: it removes all other members at every start")
        try? disk.open(marker, .create).close()
    }
}
