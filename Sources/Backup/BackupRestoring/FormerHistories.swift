package import MartletBackupFormat
package import MartletOperations

/// The plan of `backup prune`, which removes whole histories. A history is one unbroken recording of a cluster. The
/// initializer selects the histories, and `remove` deletes their files.
///
/// A history may be removed only if its backup has recorded a clean stop, and another history continues it. That
/// successor must be restorable, or be replaced in turn. Timestamps can be a reason to keep a history, but never decide
/// which history is ahead.
package struct FormerHistories {
    package enum Selection {
        /// Selects the recordings that are not needed to restore this time or a later one.
        case before(Int64)
        /// Selects recordings by name. With `force`, they are removed even if no other recording replaces them.
        case named([String], force: Bool = false)
    }

    package struct History {
        package let name: String
        package let lastRevision: Int64
        package let endTime: Int64
        /// The paths of the files to remove. Snapshots come first, so that an interrupted removal leaves no snapshot
        /// without the writes after it.
        package let paths: [String]
    }

    /// The recordings to remove, oldest first.
    package private(set) var histories: [History] = []
    /// The reasons why some of the selected recordings may still be needed. Those recordings stay unless their removal
    /// is forced.
    package private(set) var doubts: [String] = []
    /// The newest state that can still be restored after the selected recordings are removed.
    package private(set) var newest: RestoredPoint
    private let store: any FileStore
    private let listed: Set<String>

    /// Plans which recordings to remove, and removes nothing. It reads all files that the newest remaining state needs,
    /// and throws if that state cannot be restored.
    package init(_ selection: Selection, at location: BackupLocation, now: Int64) throws {
        store = location.store
        listed = Set(try location.store.list())
        let lines = try location.timelines()
        let (names, force, horizon): ([String], Bool, Int64) =
            switch selection {
            case .before(let time): ([], false, time)
            case .named(let names, let force): (names, force, .min)
            }
        if let name = names.first(where: { name in !lines.contains { $0.answers(to: name) } }) {
            throw OperationError("there is no history \(name) in \(location.store.name)")
        }
        let rest = lines.filter { !names.contains(where: $0.answers) }
        let choice: RestoreChoice
        do {
            guard !rest.isEmpty else { throw OperationError("there is no other history") }
            let found = try RestoreChoice(.newest, named: nil, among: rest, now: nil) { _ in }
            newest = try found.restore(
                { _ in }, load: { try $0.read { _ in } }, replay: { try found.advance(&$0) { _, _ in } })
            choice = found
        } catch {
            throw OperationError("nothing was removed: the histories to keep do not restore. A restore says: \(error)")
        }
        let head = choice.head
        let ends = try lines.map(TimelineEnd.init)
        var kept = [head.line, newest.line]
        // A backup whose snapshots fail records only that the users changed. Another backup of the same cluster may
        // then have the only copy of the new users, so all such backups (`replicas`) are kept.
        if newest.users != nil { kept += choice.replicas.map(\.line) }
        let outdated = try head.outdated(among: ends, before: horizon).map(\.line)
        let witnesses = try head.witnesses(among: ends)
        for end in ends where !kept.contains(where: end.line.isSame) {
            let line = end.line
            let isNamed = names.contains(where: end.line.answers)
            if isNamed,
                line.heartbeats.contains(where: { beat in beat.isFresh(at: now) && !rest.contains { $0.has(beat) } })
            {
                throw OperationError("a backup is still writing to \(line.name); nothing was removed")
            }
            var doubt = try isNamed || line.lastContact < horizon ? head.doubt(replacing: end, among: ends) : nil
            if isNamed, doubt == nil, let former = witnesses.first(where: { $0.line.isSame(as: line) })?.former {
                doubt = "shows that \(former.name) is of a former cluster, which may expire without it"
            }
            if let doubt { doubts.append("\(line.name) \(doubt)") }
            if !(isNamed || outdated.contains(where: line.isSame)) || (doubt != nil && !force) { kept.append(line) }
        }
        // Forks of one recording share files, so a path must not be removed if a fork that is kept uses it.
        var taken = Set(kept.flatMap { $0.allPaths + $0.heartbeats.map(\.path) })
        histories = lines.filter { !kept.contains(where: $0.isSame) }.map { line in
            let paths = (line.allPaths + line.heartbeats.map(\.path)).filter { taken.insert($0).inserted }
            return History(name: line.name, lastRevision: line.lastRevision, endTime: line.endTime, paths: paths)
        }
    }

    /// Removes the files of the recordings that the plan has selected.
    /// - Throws: before any removal, if one of those recordings has got a new file since the plan was made, or if the
    ///   recording to keep has lost its snapshots.
    package func remove(progress: Progress) throws {
        let paths = histories.flatMap(\.paths)
        let others = try Set(store.list()).subtracting(paths)
        let written = Set(others.subtracting(listed).map(BackupName.history(of:))).subtracting([newest.line.start])
        if let running = histories.first(where: { written.contains($0.paths.first.flatMap(BackupName.history(of:))) }) {
            throw OperationError("a backup is still writing to \(running.name); nothing was removed")
        }
        guard others.contains(where: { $0.hasPrefix("\(newest.line.history)/snapshot") }) else {
            throw OperationError("\(newest.history) has lost its snapshots meanwhile; nothing was removed")
        }
        for (index, path) in paths.enumerated() {
            try store.remove(path)
            progress(Int64(index + 1), Int64(paths.count))
        }
    }
}

extension TimelineEnd {
    /// Returns the earlier recordings of the same cluster that are not needed to restore the time `horizon` or a later
    /// one.
    func outdated(among ends: [TimelineEnd], before horizon: Int64) throws -> [TimelineEnd] {
        let own = try ends.filter { try continues($0, among: ends) }
        let witnesses = try witnesses(among: ends).map(\.line)
        return own.filter { old in
            // If the cluster was idle, restores need an old recording until a later recording has its own snapshot.
            // That snapshot may have expired already if the later recording has a shorter `--keep`.
            let hasSuccessor = (own + [self]).map(\.line).contains { next in
                let bases = next.snapshots.filter { $0.revision >= old.revision }
                return next.lastContact > old.line.lastContact && next.start <= horizon
                    && bases.contains { $0.time <= horizon || next.firstTime > horizon }
            }
            return hasSuccessor && old.line.lastContact < horizon && !witnesses.contains(where: old.line.isSame)
        }
    }

    /// Returns the recordings that must be kept because they show that another recording is of a former cluster.
    /// Without them, the former cluster's files would look like this cluster's past, and would expire.
    ///
    /// None is needed if this recording itself shows that a restore replaced the former cluster. Otherwise the first
    /// recording that shows the restore is kept, or else the one that tells the two clusters apart.
    fileprivate func witnesses(among ends: [TimelineEnd]) throws -> [(line: Timeline, former: Timeline)] {
        let own = try ends.filter { try continues($0, among: ends) }
        return try ends.filter { try !continues($0, among: ends) && !showsRestore(of: $0, among: ends) }
            .map { former in
                let first = try own.first { try $0.showsRestore(of: former, among: ends) }
                let witness = try first ?? inheritor(against: former, among: ends) ?? successor(of: former, among: ends)
                return (witness.line, former.line)
            }
    }

    private func showsRestore(of former: TimelineEnd, among ends: [TimelineEnd]) throws -> Bool {
        try succession(of: former) == .branches && replaces(former, among: ends)
    }

    /// Whether `other` is an earlier recording of the same cluster. A yes permits removing `other`, so it needs
    /// evidence: the backup has compared the keys (`isLineageChecked`), has named `other` as its predecessor, or has
    /// equal checksums.
    private func continues(_ other: TimelineEnd, among ends: [TimelineEnd]) throws -> Bool {
        guard try position?.isLineageChecked == true || hasPredecessor(other) || agrees(with: other) == true else {
            return false
        }
        return try carriesOn(other) && successor(of: other, among: ends).carriesOn(other)
            && inheritor(against: other, among: ends) == nil
    }

    /// Looks for a recording of this cluster that shows that it does not continue `other`. That recording must have
    /// inherited its origin (the first sighting of the cluster) from a time between the end of `other` and the start of
    /// its `successor`. The recording that made the first sighting may have expired.
    private func inheritor(against other: TimelineEnd, among ends: [TimelineEnd]) throws -> TimelineEnd? {
        guard origin.history != other.origin.history else { return nil }
        let start = try successor(of: other, among: ends).line.start
        return try ends.first { end in
            guard other.line.lastContact < end.origin.history, end.origin.history < min(start, end.line.start) else {
                return false
            }
            return try sharesCluster(with: end) && !end.carriesOn(other)
        }
    }

    fileprivate func doubt(replacing old: TimelineEnd, among ends: [TimelineEnd]) throws -> String? {
        guard try continues(old, among: ends) else {
            return "has revision \(old.revision), and no history that stays is known to continue it"
        }
        if try RestoreChoice.users(at: self) < RestoreChoice.users(at: old) { return "has the newest users and roles" }
        // A backup that stops cleanly marks its last heartbeat file as final. Without that mark, the old backup may
        // just be cut off from the store.
        let hasEnded = old.line.heartbeats.last.map { $0.isFinal && $0.position.revision >= old.revision } == true
        return hasEnded ? nil : "is replaced by \(line.name), but its backup has recorded no stop, and may be running"
    }
}
