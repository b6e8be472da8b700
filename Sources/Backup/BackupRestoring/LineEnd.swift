internal import MartletBackupFormat

/// A line up to its end or a moment, as a candidate for the state that the cluster went on with.
struct LineEnd {
    let line: BackupLine
    /// Nil for its end.
    let moment: BackupLine.Moment?
    let revision: Int64
    /// The clock's last reading.
    let time: Int64
    private let files: [BackupName]

    init(_ line: BackupLine) {
        (self.line, moment, files) = (line, nil, line.chain)
        (revision, time) = (line.lastRevision, line.endTime)
    }

    init(_ line: BackupLine, at moment: BackupLine.Moment) throws {
        (self.line, self.moment) = (line, moment)
        guard line.isLinked else {
            // Its names have no times, so its revision is known only behind its end.
            let end: Int64 = line.endTime
            let isWhole: Bool = moment.period == line.steps.count && end <= moment.time
            (files, revision, time) = ([], isWhole ? line.lastRevision : 0, isWhole ? end : moment.time)
            return
        }
        let arrived: [BackupName] = try line.arrived(by: moment)
        let snapshot: BackupName? = line.snapshots.last { line.had($0, at: moment) }
        files = arrived
        revision = max(arrived.last?.revision ?? 0, snapshot?.revision ?? 0)
        time = arrived.last?.time ?? snapshot?.time ?? moment.time
    }

    /// Those that no other replaces. The files show what the cluster went on with if that is exactly one.
    static func latest(among ends: [LineEnd]) throws -> [LineEnd] {
        // Names alone drop most, so that old files need neither to be readable nor their keys.
        let late: [LineEnd] = ends.filter { end in !ends.contains { $0.follows(end) } }
        let left: [LineEnd] = try late.filter { end in try !late.contains { try $0.continues(end) } }
        // Versions 1 and 2 have only the order of their histories' names.
        return left.contains(where: \.line.isLinked) ? left : Array(left.suffix(1))
    }

    /// Whether all that it has of its own has arrived after the other's end.
    func follows(_ other: LineEnd) -> Bool {
        guard line.start == other.line.start else {
            guard line.isLinked || other.line.isLinked || line.start > other.line.start else { return false }
            // A history's start lies behind the ends of those before it in its directory, whatever the clock shows.
            return max(line.start, min(line.firstTime, time)) > max(other.line.start, other.time)
        }
        guard files.last != other.files.last else { return false }
        let shared: Set<BackupName> = Set(other.files)
        guard let own = files.first(where: { !shared.contains($0) }) else { return false }
        return (own.time, own.revision) > (other.time, other.revision)
    }

    /// Whether it has the other's last revisions with the same checksums, and is the later of the two.
    func continues(_ other: LineEnd) throws -> Bool {
        let (own, others): (UInt64, UInt64) = (
            line.chain.last?.link?.after ?? 0, other.line.chain.last?.link?.after ?? 0
        )
        guard (revision, time, line.start, own) > (other.revision, other.time, other.line.start, others) else {
            return false
        }
        if line.start == other.line.start, let last = other.files.last, files.contains(last) { return true }
        guard let theirs = try other.line.position(at: other.revision), let ours = try line.position(at: other.revision)
        else { return false }
        // All histories begin with the same empty store.
        let canCompare: Bool = other.revision == 1 || !(ours.checksums.isEmpty || theirs.checksums.isEmpty)
        return canCompare && ours.agrees(with: theirs)
    }
}
