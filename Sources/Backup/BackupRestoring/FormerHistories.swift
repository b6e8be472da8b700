package import MartletBackupFormat
package import MartletOperations

/// The plan of `backup prune`. A history may go only if another one of the same cluster has a later revision, and that
/// one restores or is replaced in turn. Times can keep a history, but never decide which is ahead.
package struct FormerHistories {
    package enum Selection {
        /// The histories that no restore to this time or a later one needs.
        case before(Int64)
        /// With `force`, also if no other history replaces them.
        case named([String], force: Bool = false)
    }

    package struct History {
        package let name: String
        package let lastRevision: Int64
        package let endTime: Int64
        /// Snapshots first: an interruption leaves none whose changes are missing.
        package let paths: [String]
    }

    /// The histories to remove, oldest first.
    package private(set) var histories: [History] = []
    /// Why selected histories may still be needed. They stay unless their removal is forced.
    package private(set) var doubts: [String] = []
    /// What a restore without a target gives afterwards.
    package private(set) var newest: RestoredPoint
    private let store: any FileStore

    /// Changes nothing. It reads all files of the newest state that stays, and throws if that does not restore.
    package init(_ selection: Selection, at location: BackupLocation) throws {
        store = location.store
        let lines = try location.lines()
        let (names, force, horizon): ([String], Bool, Int64) =
            switch selection {
            case .before(let time): ([], false, time)
            case .named(let names, let force): (names, force, .min)
            }
        if let name = names.first(where: { !lines.map(\.history).contains($0) }) {
            throw OperationError("there is no history \(name) in \(location.store.name)")
        }
        let choice: RestoreChoice
        do {
            let rest = lines.filter { !names.contains($0.history) }
            choice = try RestoreChoice(.newest, named: nil, among: rest, at: location) { _ in }
            newest = try choice.loadSnapshot({ _ in }, load: { try $0.read { _ in } })
            try choice.advance(&newest) { _, _ in }
        } catch {
            throw OperationError("nothing was removed: the histories to keep do not restore. A restore says: \(error)")
        }
        var (successors, kept) = ([choice.line], Set([choice.line.start]))
        for line in lines.sorted(by: { $0.lastRevision > $1.lastRevision }) where line.start != choice.line.start {
            let next = successors.last { $0.lastRevision > line.lastRevision } ?? choice.line
            let doubt = Self.doubt(that: next, replaces: line)
            let (isNamed, end) = (names.contains(line.history), line.latestTime)
            // Restores need this history up to a successor's snapshot, if the cluster was quiet until then.
            let hasExpired = successors.contains { other in
                other.snapshots.contains { $0.revision >= line.lastRevision && max(other.start, $0.time) <= horizon }
            }
            if let doubt, isNamed || end < horizon { doubts.append("\(line.name) \(doubt)") }
            if doubt == nil, !line.snapshots.isEmpty { successors.append(line) }
            if !(isNamed || (hasExpired && end < horizon)) || (doubt != nil && !force) { kept.insert(line.start) }
        }
        histories = Set(lines.map(\.start)).subtracting(kept).sorted().map { start in
            let own = lines.filter { $0.start == start }
            let files = own.flatMap { $0.snapshots.flatMap($0.storedPaths) } + own.flatMap(\.allPaths)
            var seen: Set<String> = []
            return History(
                name: BackupName.history(start), lastRevision: own.map(\.lastRevision).max() ?? 0,
                endTime: own.map(\.endTime).max() ?? 0, paths: files.filter { seen.insert($0).inserted })
        }
    }

    /// - Throws: before any removal, if a history has got a file since the plan was made, or the one to keep is gone.
    package func remove(progress: Progress) throws {
        let paths = histories.flatMap(\.paths)
        let others = try Set(store.list()).subtracting(paths).filter { BackupName.file(of: $0) != nil }
        if let running = histories.first(where: { old in others.contains { $0.hasPrefix(old.name) } }) {
            throw OperationError("a backup is still writing to \(running.name); nothing was removed")
        }
        guard others.contains(where: { $0.hasPrefix("\(newest.history.prefix { $0 != "@" })/snapshot") }) else {
            throw OperationError("\(newest.history) has lost its snapshots meanwhile; nothing was removed")
        }
        for (index, path) in paths.enumerated() {
            try store.remove(path)
            progress(Int64(index + 1), Int64(paths.count))
        }
    }

    private static func doubt(that next: BackupLine, replaces old: BackupLine) -> String? {
        let last = old.lastRevision
        guard let end = old.lastPosition, let later = next.lastPosition else { return "cannot be read and compared" }
        if end.clusterID != later.clusterID { return "is of another cluster than \(next.name)" }
        if last > next.lastRevision { return "has revision \(last), and \(next.name) only \(next.lastRevision)" }
        if last == next.lastRevision { return "is as far as \(next.name), so its backup may be running" }
        if let shared = try? next.position(at: last), !shared.checksums.isEmpty, !end.checksums.isEmpty {
            guard shared.agrees(with: end) else { return "has other writes than \(next.name) at revision \(last)" }
        } else if later.raftIndex < end.raftIndex || old.latestTime >= min(next.firstTime, next.endTime - 86_400_000) {
            // Two installations can have one ID. The backup of a quiet one would have sent a snapshot within a day.
            return "shares no revision with \(next.name), and may be of another cluster with the same ID"
        }
        let hasUsers = try? RestoreChoice(next).hasUsers(asNewAs: RestoreChoice(old))
        return hasUsers == true ? nil : "may have newer users and roles than \(next.name)"
    }
}
