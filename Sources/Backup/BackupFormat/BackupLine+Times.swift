// Between two steps of the clock the times of a line ascend. Such a period has the number of steps before it.
extension BackupLine {
    /// A time, as the clock read it in one period.
    package struct Moment {
        package let time: Int64
        package let period: Int

        package init(time: Int64, period: Int) { (self.time, self.period) = (time, period) }
    }

    private func period(of snapshot: BackupName) -> Int { steps.count { $0.number <= snapshot.steps } }

    /// The clock's first reading that the names show.
    package var firstTime: Int64 {
        let first: Int64? = isLinked ? chain.first.map { $0.kind == .step ? $0.steppedFrom : $0.time } : nil
        let times: [Int64?] = [first, snapshots.first { period(of: $0) == 0 }?.time, steps.first?.from]
        return times.compactMap(\.self).min() ?? start
    }

    /// The clock's reading when the backup received the last of it; without links, as far as its files can be read.
    package var endTime: Int64 {
        if isLinked, let last = chain.last, last.kind != .snapshot { return last.time }
        let newest: BackupName? = chain.last { $0.kind == .changes && $0.revision > steps.last?.revision ?? 0 }
        let times: [Int64?] = [
            steps.last?.to, snapshots.last { period(of: $0) == steps.count }?.time,
            isLinked ? newest?.time : newest.flatMap { try? open($0) }?.header.position.time,
        ]
        return times.compactMap(\.self).max() ?? 0
    }

    /// `endTime` as if the clock had never been set back, which must not make the files look older.
    package var latestTime: Int64 { max(start, steps.reduce(endTime) { $0 + max(0, $1.from - $1.to) }) }

    /// Those at which the clock has shown `time`: more than one if it was set back. The last period has no end.
    package func moments(at time: Int64) -> [Moment] {
        (0...steps.count).filter { period in
            (period == 0 ? firstTime : steps[period - 1].to) <= time
                && (period == steps.count || time <= steps[period].from)
        }.map { Moment(time: time, period: $0) }
    }

    package func had(_ snapshot: BackupName, at moment: Moment) -> Bool {
        (period(of: snapshot), snapshot.time) <= (moment.period, moment.time)
    }

    /// - Parameter time: of the revision's arrival.
    package func had(revision: Int64, of time: Int64, at moment: Moment) -> Bool {
        (steps.count { $0.revision < revision }, time) <= (moment.period, moment.time)
    }

    /// The chain as it was at a moment. A file of changes that had arrived in part is read, and gets that part's end.
    package func arrived(by moment: Moment) throws -> [BackupName] {
        var (files, period): ([BackupName], Int) = ([], 0)
        for file in chain {
            if file.kind == .step { period += 1 }
            if (period, file.time) <= (moment.period, moment.time) {
                files.append(file)
                continue
            }
            guard file.kind == .changes, file.firstRevision < file.revision else { break }
            var part: BackupName?
            try StoredChanges.read(open(file)) { section in
                guard let last = section.revisions.last(where: { $0.time <= moment.time }) else { return }
                part = BackupName(.changes, file.firstRevision...last.revision, time: last.time, link: file.link)
            }
            if let part { files.append(part) }
            break
        }
        return files
    }
}
