internal import MartletBackupFormat

/// A line up to its end or a moment, as a candidate for the state that the cluster went on with.
struct LineEnd {
    /// Milliseconds by which the clocks of two hosts may differ, and a writer may lag.
    private static let skew: Int64 = 500
    /// Milliseconds by which the last files of two running backups may lie apart.
    static let lag: Int64 = 10_000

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
        let late: [LineEnd] = try ends.filter { end in try !ends.contains { try $0.follows(end) } }
        let left: [LineEnd] = try late.filter { end in try !late.contains { try $0.continues(end) } }
        // Versions 1 and 2 have only the order of their histories' names.
        return left.contains(where: \.line.isLinked) ? left : Array(left.suffix(1))
    }

    /// Whether all that it has of its own has arrived after the other's end.
    func follows(_ other: LineEnd) throws -> Bool {
        guard line.start == other.line.start else {
            guard line.isLinked || other.line.isLinked || line.start > other.line.start else { return false }
            // A history's start lies behind the ends of those before it in its directory, whatever the clock shows.
            return max(line.start, min(line.firstTime, time)) > max(other.line.start, other.time)
        }
        guard files.last != other.files.last else { return false }
        let shared: Set<BackupName> = Set(other.files)
        let own: [BackupName] = files.filter { !shared.contains($0) }
        let early: ArraySlice<BackupName> = own.prefix { ($0.time, $0.revision) <= (other.time, other.revision) }
        guard early.count < own.count else { return false }
        // The other may have merged files that both had.
        guard let last = early.last else { return true }
        return try last.kind == .changes && other.line.position(at: last.revision)?.chain == last.link?.after
    }

    /// Whether both are of backups that ran at the same time, and have the same checksums where the shorter one ends.
    func ranBeside(_ other: LineEnd) throws -> Bool {
        let shared: Int64 = min(revision, other.revision)
        guard line.start != other.line.start, other.line.start <= time, line.start <= other.time,
            let theirs = try other.line.position(at: shared) ?? other.line.position(at: other.firstRevision),
            let ours = try line.position(at: shared)
        else { return false }
        let overlap: Int64 = Int64(theirs.checksums.count) - (theirs.revision - shared)
        return overlap > 0 && !ours.checksums.isEmpty && ours.agrees(with: theirs)
    }

    private var firstRevision: Int64 { files.first?.revision ?? revision }

    /// Whether it has the other's last revisions with the same checksums, and is neither shorter nor older.
    func continues(_ other: LineEnd) throws -> Bool {
        let (own, others): (UInt64, UInt64) = (
            line.chain.last?.link?.after ?? 0, other.line.chain.last?.link?.after ?? 0
        )
        guard (revision, time, line.start, own) > (other.revision, other.time, other.line.start, others) else {
            return false
        }
        if line.start == other.line.start, let last = other.files.last, files.contains(last) { return true }
        // A shorter line that ends later may be that of a cluster that went back.
        guard time + Self.skew >= other.time else { return false }
        guard let theirs = try other.line.position(at: other.revision), let ours = try line.position(at: other.revision)
        else { return false }
        // All histories begin with the same empty store.
        let canCompare: Bool = other.revision == 1 || !(ours.checksums.isEmpty || theirs.checksums.isEmpty)
        return canCompare && ours.agrees(with: theirs)
    }
}
