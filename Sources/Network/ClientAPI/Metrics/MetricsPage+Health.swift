internal import MartletMemberCore
internal import MartletPrometheus
internal import Platform

// These metrics cover a member that is degraded by a slow disk or CPU. etcd has no counterpart.
extension MetricsPage {
    func addDegradation(to out: inout MetricsText) {
        out.gauge("martlet_disk_full", "1 while a write waits for space on the disk.", member.isDiskFull ? 1 : 0)
        out.gauge(
            "martlet_disk_stall_seconds", "Time for which the current write of the WAL or the backend has run.",
            member.diskStall.inSeconds)
        out.gauge(
            "martlet_disk_backlog_bytes", "Bytes of entries and changes that wait in memory for the disk.",
            Double(member.diskBacklogBytes))
        out.gauge(
            "martlet_disk_refusing_clients", "1 while this member refuses clients because its disk is stalled or full.",
            member.refusesForDisk ? 1 : 0)
        out.gauge(
            "martlet_server_commit_stalled", "1 while a leader is known, and no quorum stores its entries.",
            member.isCommitStalled ? 1 : 0)
        out.counter(
            "martlet_server_slow_leader_transfers_total", "Leadership transfers begun because this member was slow.",
            member.slowLeaderTransfers)
    }
}
