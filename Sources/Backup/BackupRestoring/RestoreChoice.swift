internal import Base
package import MartletBackupFormat
internal import MartletOperations

/// The line that has the target of a restore, and what of it belongs to the target.
package struct RestoreChoice {
    package enum Target: Equatable {
        case newest
        case revision(Int64)
        /// Milliseconds since 1970: all that the backup had received by then.
        case time(Int64)

        /// Whether it may mean a state of these files, were they a line of their own.
        fileprivate func mayLie(in offshoot: [BackupName]) -> Bool {
            guard let first = offshoot.first, let last = offshoot.last else { return false }
            switch self {
            case .newest: return false
            case .revision(let revision): return first.firstRevision <= revision && revision <= last.revision
            // The merged file spans a minute of run time, which leaves out the pause of a revert.
            case .time(let time): return first.time - 60_000 <= time && time <= last.time + 3_600_000
            }
        }
    }

    private static let attempts: Int = 3

    package let line: BackupLine
    /// No later one belongs to it.
    let lastRevision: Int64
    let moment: BackupLine.Moment?
    /// A later history, which has no snapshot.
    private(set) var passedOver: BackupLine?

    /// Those from which the target can be reached, newest first. There is at least one.
    var snapshots: [BackupName] { line.snapshots.reversed().filter(reaches) }

    /// Whether the target lies at a snapshot or behind it.
    func reaches(_ snapshot: BackupName) -> Bool {
        snapshot.revision <= lastRevision && moment.map { line.had(snapshot, at: $0) } ?? true
    }

    func includes(_ revision: Int64, of time: Int64) -> Bool {
        revision <= lastRevision && moment.map { line.had(revision: revision, of: time, at: $0) } ?? true
    }

    init(_ line: BackupLine, upTo revision: Int64? = nil, at moment: BackupLine.Moment? = nil) {
        (self.line, lastRevision, self.moment) = (line, revision ?? line.lastRevision, moment)
    }

    /// - Parameters:
    ///   - name: of the history or the line, if the operator has chosen one.
    ///   - warn: gets the reasons to doubt the choice.
    package init(
        _ target: Target, named name: String?, among lines: [BackupLine], at location: BackupLocation,
        _ warn: (String) -> Void
    ) throws {
        let all: [BackupLine] = lines.filter { line in name.map(line.answers) ?? true }
        guard !all.isEmpty else { throw OperationError("there is no \(name ?? "backup") in \(location.store.name)") }
        guard all.contains(where: { !$0.snapshots.isEmpty }) else {
            let paths: String = Set(all.map(\.path)).sorted().joined(separator: ", ")
            throw OperationError("the snapshot is missing in \(paths): nothing can be restored")
        }
        let chosen: RestoreChoice? =
            switch target {
            case .newest: try Self.newest(among: all, warn)
            case .revision(let revision): try Self.revision(revision, among: all, warn)
            case .time(let time): try Self.time(time, among: all, warn)
            }
        guard let chosen else {
            throw OperationError("the backup does not have that state; it has:" + Self.offers(lines))
        }
        self = chosen
        if let other = try neighbourWithLaterUsers(among: lines) {
            warn(
                "users and roles may be older than the keys: a backup beside \(line.name) has later ones, and keys up "
                    + "to revision \(other.lastRevision). For those, use --history \(other.name)")
        }
        if let other = formerCluster(among: all), target != .newest || other.lastRevision <= lastRevision {
            warn(
                "\(line.name) is of another cluster than an earlier history: its successor, or one of the two is "
                    + "foreign here. For the earlier one, use --history \(other.name)")
        }
    }

    /// Lists the location, and chooses. Running backups merge and remove files that the choice has to read, so a
    /// refusal counts only if the files that it was made from are still there.
    /// - Returns: also all lines.
    package static func make(
        _ target: Target, named name: String?, at location: BackupLocation, _ warn: (String) -> Void
    )
        throws -> (choice: RestoreChoice, lines: [BackupLine])
    {
        var attempt: Int = 1
        while true {
            let lines: [BackupLine] = try location.lines { target.mayLie(in: $0) }
            var warnings: [String] = []
            do {
                let choice: RestoreChoice = try RestoreChoice(target, named: name, among: lines, at: location) {
                    warnings.append($0)
                }
                warnings.forEach(warn)
                return (choice, lines)
            } catch {
                guard attempt < attempts, error is OperationError || (error as? BackupDamage)?.isMissing == true,
                    case let present = Set(try location.store.list()),
                    lines.contains(where: { !present.isSuperset(of: $0.chain.flatMap($0.storedPaths)) })
                else { throw error }
                attempt += 1
            }
        }
    }

    private static func offers(_ lines: [BackupLine]) -> String {
        lines.compactMap { line in
            line.snapshots.first.map { first in
                "\n  \(line.name): revisions \(first.revision) to \(line.lastRevision), from "
                    + "\(RFC3339.text(milliseconds: first.time)) to \(RFC3339.text(milliseconds: line.endTime))"
            }
        }.joined()
    }

    private static func undecided(_ ends: [LineEnd]) -> OperationError {
        OperationError(
            "the files do not show which line the cluster went on with; name one with --history:"
                + offers(ends.map(\.line)))
    }

    /// The one that the cluster went on with, among those that can be restored.
    /// - Returns: also the later lines, which cannot.
    static func latest(among ends: [LineEnd]) throws -> (end: LineEnd, later: [BackupLine])? {
        func isRestorable(_ end: LineEnd) -> Bool { !RestoreChoice(end.line, at: end.moment).snapshots.isEmpty }
        var (rest, later): ([LineEnd], [BackupLine]) = (ends, [])
        while rest.contains(where: isRestorable) {
            let found: [LineEnd] = try LineEnd.latest(among: rest)
            if found.count == 1, isRestorable(found[0]) { return (found[0], later) }
            let unusable: [BackupLine] = found.filter { !isRestorable($0) }.map(\.line)
            guard !unusable.isEmpty else { throw undecided(found.isEmpty ? rest : found) }
            later += unusable
            rest.removeAll { end in unusable.contains(where: end.line.isSame) }
        }
        return nil
    }

    /// The refusal for a line that files are missing before.
    static func broken(_ line: BackupLine, behind chosen: BackupLine) -> OperationError {
        let before: Int64 = line.chain.first.map { $0.kind == .changes ? $0.firstRevision - 1 : $0.revision } ?? 0
        return OperationError(
            "\(line.gap(after: min(before, chosen.lastRevision))); the last revision that can be had is "
                + "\(chosen.lastRevision), of \(RFC3339.text(milliseconds: chosen.endTime)): use --revision "
                + "\(chosen.lastRevision)")
    }

    private static func newest(among all: [BackupLine], _ warn: (String) -> Void) throws -> RestoreChoice? {
        guard let (end, later) = try latest(among: all.map { LineEnd($0) }) else { return nil }
        var choice: RestoreChoice = RestoreChoice(end.line)
        for line in later {
            let other: LineEnd = LineEnd(line)
            let isBeside: Bool = try end.ranBeside(other)
            if isBeside, end.revision >= other.revision || other.time - end.time <= LineEnd.lag {
                guard end.revision < other.revision || end.time + LineEnd.lag < other.time else { continue }
                warn(
                    "\(line.name) goes on to revision \(other.revision), of \(RFC3339.text(milliseconds: other.time)), "
                        + "but lacks files; restoring revision \(end.revision) from \(end.line.name)")
                continue
            }
            if let part = all.last(where: { $0.start == line.start && !$0.snapshots.isEmpty }) {
                guard isBeside else { throw broken(line, behind: line.start == end.line.start ? end.line : part) }
                throw OperationError(
                    "\(line.gap(after: part.lastRevision)); the last revision that can be had is \(end.revision), of "
                        + "\(RFC3339.text(milliseconds: end.time)): use --history \(end.line.name) --revision "
                        + "\(end.revision)")
            }
            warn("the snapshot is missing in \(line.path), or not finished; restoring from \(end.line.name)")
            choice.passedOver = line
        }
        if let fuller = all.last(where: { !$0.snapshots.isEmpty && $0.lastRevision > end.revision }) {
            warn(
                "the cluster had reached revision \(fuller.lastRevision), and was restored or emptied, before "
                    + "\(end.line.name) began; for the state before that, use --history \(fuller.name)")
        }
        return choice
    }

    private static func revision(_ revision: Int64, among all: [BackupLine], _ warn: (String) -> Void) throws
        -> RestoreChoice?
    {
        guard let (line, source) = try Self.line(with: revision, among: all) else { return nil }
        for rival in all.reversed() where !rival.snapshots.isEmpty && !rival.isSame(as: line) {
            if rival.lastRevision >= revision {
                guard let theirs = try rival.position(at: revision)?.checksums.last,
                    let ours = try line.position(at: revision)?.checksums.last, ours != theirs
                else { continue }
            }
            let pair: [LineEnd] = all.filter { $0.isSame(as: line) || $0.isSame(as: rival) }.map { LineEnd($0) }
            let found: [LineEnd] = try LineEnd.latest(among: pair)
            guard found.count == 1 else { throw undecided(pair) }
            guard found[0].line.isSame(as: rival) else { continue }
            warn(
                "the cluster has lost revision \(revision) of \(line.name): it was restored or reverted, and went on "
                    + "with \(rival.name), up to revision \(rival.lastRevision)")
            break
        }
        return RestoreChoice(source, upTo: revision)
    }

    /// - Returns: the line that goes furthest from the revision, and the one to read it from.
    /// - Throws: if several lines have different states at the revision.
    private static func line(with revision: Int64, among all: [BackupLine]) throws -> (BackupLine, BackupLine)? {
        let fitting: [LineEnd] = all.filter {
            revision <= $0.lastRevision && !RestoreChoice($0, upTo: revision).snapshots.isEmpty
        }.map { LineEnd($0) }
        guard fitting.count > 1 else { return fitting.first.map { ($0.line, $0.line) } }
        // Lines that were recorded side by side are one past of the cluster if one continues the other.
        let distinct: [BackupLine] = try fitting.filter { end in
            try !fitting.contains { try !end.follows($0) && $0.continues(end) }
        }.map(\.line)
        guard let last = distinct.last else { return nil }
        if distinct.count > 1 {
            // They agree before their fork.
            let isOneHistory: Bool = distinct.allSatisfy { $0.start == last.start && $0.isLinked }
            let chains: [UInt64?] = isOneHistory ? try distinct.map { try $0.position(at: revision)?.chain } : [nil]
            let isShared: Bool = distinct.allSatisfy { line in
                line.snapshots.contains { $0.revision == revision && last.snapshots.contains($0) }
            }
            guard (isOneHistory && isShared) || (chains[0] != nil && Set(chains).count == 1) else {
                throw OperationError(
                    "revision \(revision) is in several histories; name one with --history:" + offers(distinct))
            }
        }
        // Which of several running backups is ahead changes between the restores of two members, so among those with
        // the same past the choice goes only by what precedes the revision: the newest users win.
        let furthest: LineEnd = LineEnd(last)
        let equals: [BackupLine] = try fitting.filter { end in
            try end.line.start != last.start && !end.follows(furthest) && !furthest.follows(end)
                && furthest.continues(end)
        }.map(\.line)
        func rank(_ line: BackupLine) -> (Int64, Int64) {
            let mark: BackupName? = line.chain.last { $0.kind == .mark && $0.revision <= revision }
            return (max(mark?.time ?? 0, RestoreChoice(line, upTo: revision).snapshots.first?.time ?? 0), line.start)
        }
        // One that has stopped at this very revision may lack later changes of users.
        let sources: [BackupLine] = equals.filter {
            $0.lastRevision > revision || $0.endTime + LineEnd.lag >= last.endTime
        }
        return (last, (sources + [last]).max { rank($0) < rank($1) } ?? last)
    }
}
