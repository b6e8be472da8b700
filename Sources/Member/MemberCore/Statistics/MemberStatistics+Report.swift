package import Base

extension MemberStatistics {
    /// The status that a member reports to the web consoles of its cluster. The format is in docs/operating/console.md.
    package var report: JSON {
        let stored: [JSON.Member] = matches.map { .init("\($0.member)", .string("\($0.index.rawValue)")) }
        return .object([
            .init("id", .string("\(memberID)")), .init("cluster", .string("\(clusterID)")),
            .init("martlet", .string(Version.martlet)), .init("etcdserver", .string(Version.api)),
            .init("term", .string("\(term.rawValue)")), .init("leader", hasLeader ? .string("\(leader)") : .null),
            .init("committed", .string("\(committedIndex.rawValue)")),
            .init("applied", .string("\(appliedIndex.rawValue)")), .init("matches", .object(stored)),
            .init("size_in_use", .number("\(databaseSizeInUse)")), .init("is_disk_full", .bool(isDiskFull)),
            .init("disk_stall_seconds", .number("\(diskStall.components.seconds)")),
            .init("refuses_for_disk", .bool(refusesForDisk)),
            .init("is_installing_snapshot", .bool(isInstallingSnapshot)),
            .init("leader_priority", .number("\(leaderPriority)")),
            .init("quarantine", quarantine.map(JSON.string) ?? .null),
        ])
    }
}
