// This extension looks up times for point-in-time recovery. Jumps of the backup's wall clock (clock steps) divide the
// recorded files into periods. Within a period the recorded times never decrease.
extension Timeline {
    /// An unambiguous point in time in a backup: a wall-clock reading, and the number of clock jumps before it.
    package struct Moment {
        package let time: Int64
        package let period: Int

        package init(time: Int64, period: Int) {
            self.time = time
            self.period = period
        }
    }

    private func period(of file: BackupName) -> Int {
        if file.kind == .snapshot || file.kind == .step { return steps.count { $0.number <= file.steps } }
        guard file.kind == .mark, steps.contains(where: { $0.revision == file.revision }) else {
            return steps.count { $0.revision < file.revision }
        }
        return chain.prefix { $0 != file }.count { $0.kind == .step }
    }

    /// The earliest time in the names of these backup files.
    package var firstTime: Int64 {
        let first: Int64? = isLinked ? chain.first.map { $0.kind == .step ? $0.steppedFrom : $0.time } : nil
        let times: [Int64?] = [first, snapshots.first { period(of: $0) == 0 }?.time, steps.first?.from]
        return times.compactMap(\.self).min() ?? start
    }

    /// The time at which the backup received the last file's data. In backup formats 1 and 2, only readable files
    /// count.
    package var endTime: Int64 {
        if isLinked, let last = chain.last, last.kind != .snapshot { return last.time }
        let newest: BackupName? = chain.last { $0.kind == .changes && $0.revision > steps.last?.revision ?? 0 }
        let times: [Int64?] = [
            steps.last?.to, snapshots.last { period(of: $0) == steps.count }?.time,
            isLinked ? newest?.time : newest.flatMap { try? open($0) }?.header.position.time,
        ]
        return times.compactMap(\.self).max() ?? 0
    }

    /// The last time at which the cluster is known to have been in the newest state that these files hold.
    package var confirmedTime: Int64 {
        heartbeats.filter { $0.position.chain == chain.last?.link?.after }.map(\.confirmed).reduce(endTime, max)
    }

    /// The last time at which the backup is known to have reached its cluster.
    package var lastContact: Int64 { heartbeats.map(\.confirmed).reduce(max(start, endTime), max) }

    /// A checksum that identifies the present end of this sequence of files. It changes whenever the backup adds a file
    /// or reaches its cluster again.
    package var fingerprint: UInt64 { ChainLink.extend(chain.last?.link?.after ?? 0, by: UInt64(confirmedTime)) }

    /// Returns each moment at which the backup's clock showed `time`. There are several if the clock was set back. The
    /// period after the last clock jump has no end.
    package func moments(at time: Int64) -> [Moment] {
        (0...steps.count).filter { period in
            (period == 0 ? firstTime : steps[period - 1].to) <= time
                && (period == steps.count || time <= steps[period].from)
        }.map { Moment(time: time, period: $0) }
    }

    /// Whether the backup had received `file` by `moment`.
    package func had(_ file: BackupName, at moment: Moment) -> Bool {
        (period(of: file), file.time) <= (moment.period, moment.time)
    }

    /// Returns the last revision that the backup had received at `moment`, and when its last data before then arrived.
    /// - Returns: also `isCertain`, which is true if the backup was connected at that moment, and `damage`, which is
    ///   set if the next file of writes is unusable.
    package func state(at moment: Moment) throws -> (
        revision: Int64, time: Int64, isCertain: Bool, damage: BackupDamage?
    ) {
        if moment.period == steps.count, endTime <= moment.time {
            return (lastRevision, endTime, moment.time <= confirmedTime, nil)
        }
        let known = [snapshots, isLinked ? chain : []].compactMap { $0.last { had($0, at: moment) } }
        var revision = known.map(\.revision).max() ?? 0
        var time = known.map(\.time).max() ?? moment.time
        var line = self
        var isCertain = true
        do {
            try line.forEachFile(after: revision) { file in
                var last = (revision, time)
                try StoredChanges.read(file) { section in
                    for stored in section.revisions where stored.revision > revision {
                        let period = steps.count { $0.revision < stored.revision }
                        if (period, stored.time) <= (moment.period, moment.time) {
                            last = (stored.revision, stored.time)
                        }
                    }
                }
                (revision, time) = last
                let end = file.header.position
                isCertain = revision >= end.outageRevision || moment.time <= end.outageTime
                return revision == end.revision
            }
        } catch let damage as BackupDamage {
            return (revision, time, false, damage)
        }
        // `moment` may lie in a disconnection during which only the users changed. No file of writes shows such an
        // outage, but the header of the next file records when it began.
        if isLinked, case let rest = chain.drop(while: { had($0, at: moment) }),
            let next = try rest.first.flatMap(header)?.position, time <= next.outageTime, next.outageTime < moment.time
        {
            // If the first snapshot after the backup reconnected has the same users as before, they did not change
            // meanwhile.
            let confirmed = try rest.prefix(3).compactMap(header).first { $0.position.usersCheck == .answered }
            if next.usersCheck != .reconnected || confirmed?.position.usersChecksum != next.usersChecksum {
                isCertain = false
            }
        }
        return (revision, time, isCertain, nil)
    }
}
