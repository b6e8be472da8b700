internal import MartletBackupFormat
internal import MartletOperations

extension RestoreChoice {
    /// The line as it was at a time. It refuses a time that the clock has skipped, or shown twice.
    static func time(_ time: Int64, among all: [BackupLine], _ warn: (String) -> Void) throws -> RestoreChoice? {
        var doubts: [String] = []
        for step in all.flatMap(\.steps) where !doubts.contains("\(step)") { doubts.append("\(step)") }
        func unclear(_ how: String) -> OperationError {
            OperationError(
                "the backup's clock has shown that time \(how); use --revision:" + doubts.map { "\n  \($0)" }.joined())
        }
        var (moments, skipping): ([(line: BackupLine, moment: BackupLine.Moment)], [[BackupName]]) = ([], [])
        for line in all {
            let found: [BackupLine.Moment] = line.moments(at: time)
            // It was named after a history that had ended later than the clock showed.
            if !found.isEmpty, line.isLinked, line.start > time,
                moments.contains(where: { $0.line.start < line.start && time <= $0.line.endTime })
            {
                doubts.append("the backup's clock went back before \(line.name)")
                throw unclear("more than once")
            }
            guard found.count <= 1 else { throw unclear("more than once") }
            if let moment = found.first {
                moments.append((line, moment))
            } else if let period = line.steps.lastIndex(where: { $0.from < time && time < $0.to }) {
                moments.append((line, BackupLine.Moment(time: time, period: period)))
                skipping.append(line.chain)
            }
        }
        let chosen: RestoreChoice
        var later: [BackupLine] = []
        if moments.count == 1 {
            chosen = RestoreChoice(moments[0].line, at: moments[0].moment)
            if chosen.snapshots.isEmpty, skipping.isEmpty { return nil }
        } else {
            guard let found = try latest(among: moments.map { try LineEnd($0.line, at: $0.moment) }) else { return nil }
            (chosen, later) = (RestoreChoice(found.end.line, at: found.end.moment), found.later)
        }
        let line: BackupLine = chosen.line
        guard !skipping.contains(line.chain) else { throw unclear("never") }
        if chosen.moment?.period == line.steps.count, line.endTime < time {
            later += all.filter { other in
                other.start == line.start && !moments.contains { $0.line.chain == other.chain }
            }
            if let next = later.first {
                guard next.start != line.start else { throw broken(next, behind: line) }
                throw OperationError(
                    "\(next.path) has no snapshot for that time; for the state before it, use --history \(line.name)")
            }
            if let next = all.first(where: { $0.start != line.start && $0.endTime > time }) {
                warn("\(line.name) ends before that time, and \(next.name) goes on later: changes may be missing")
            }
        }
        for (earlier, next) in zip(all, all.dropFirst()) where earlier.start < next.start {
            guard next.firstTime < next.start || !next.isLinked, next.firstTime < earlier.endTime else { continue }
            doubts.append("the backup's clock went back between \(earlier.name) and \(next.name)")
        }
        for doubt in doubts { warn("\(doubt), so the times on one side of that are wrong; check the result") }
        return chosen
    }
}
