package import MartletBackupFormat

// This extension selects the objects to remove from the remote store. A backup removes an object only if the store has
// its replacement: a merged file, a later snapshot, or an older snapshot with the change files and the mark file.
extension CopyState {
    /// Returns the expired, thinned and merged objects, in the order in which to remove them. It reads local mark
    /// files.
    /// - Parameter local: all timelines of the local directory.
    package func needless(before base: Retention.Base?, local: [Timeline]) -> [String] {
        var kept: Set<String> = Set(local.flatMap(\.allPaths).map { $0 + suffix })
        // A clone of the backup host inherits the original's upload records (`uploadRecords`). If the store has a
        // heartbeat that we did not upload, another backup still uses that history, so none of its objects are removed,
        // unless it is our current history.
        let beats = (objects ?? [:]).keys.filter { uploadRecords[$0] == nil }.compactMap {
            Heartbeat(path: $0)?.history
        }
        let shared = Set(beats).subtracting(local.suffix(1).map(\.start))
        let sent = (objects ?? [:]).keys.filter {
            uploadRecords[$0] != nil && !shared.contains(BackupName.history(of: $0) ?? 0)
        }
        let gone: [String] = sent.filter { !kept.contains($0) }.sorted()
        if gone.allSatisfy({ Heartbeat(path: $0) != nil }) { return [] }
        let own: [Timeline] = Timeline.all(sent, at: location)
        let accepted: Retention.Base? = base.flatMap { stored(upTo: $0, among: own) }
        var paths: [String] = accepted?.expired(among: own) ?? []
        paths += gone.filter { isThinned($0, local) } + gone.filter { isRepeated($0, local) }
        kept.formUnion(forks.flatMap { ($0.snapshots + $0.chain).flatMap($0.storedPaths) })
        return paths.filter { kept.insert($0).inserted }
    }

    /// Returns the recent change files in the store whose revisions are also in an uploaded merged file.
    package func repeatedParts(local: [Timeline]) -> [String] {
        let parts: [String] = recent.filter { $0.value.kind == .changes && isRepeated($0.key, local) }.keys.sorted()
        if parts.isEmpty { return [] }
        let kept: Set<String> = Set(forks.flatMap { $0.chain.flatMap($0.storedPaths) })
        return parts.filter { !kept.contains($0) }
    }

    /// Returns the newest intact snapshot in the store that is not newer than `base`. Expiry cannot wait for `base`
    /// itself, because a full store may never receive it.
    private func stored(upTo base: Retention.Base, among own: [Timeline]) -> Retention.Base? {
        var found: Retention.Base?
        for line in own where line.start <= base.history {
            for snapshot in line.snapshots where line.storedPaths(of: snapshot).contains(where: has) {
                if line.start == base.history, snapshot == base.snapshot { return base }
                // A snapshot restores nothing without the change files up to its mark file.
                guard line.start < base.history || snapshot.precedes(base.snapshot),
                    line.files(from: snapshot, toMark: snapshot.link) != nil,
                    found.map({ $0.history < line.start || $0.snapshot.precedes(snapshot) }) ?? true
                else { continue }
                found = Retention.Base(history: line.start, snapshot: snapshot, origin: base.origin)
            }
        }
        return found
    }

    private func isRepeated(_ object: String, _ local: [Timeline]) -> Bool {
        guard let (history, part) = BackupName.parse(path: object), part.kind == .changes else { return false }
        return local.contains { line in
            guard line.start == history, let whole = line.chain.file(holding: part.revision) else { return false }
            return whole != part && whole.holds(part.firstRevision) && hasCopy(of: whole, in: line)
        }
    }

    private func isThinned(_ object: String, _ local: [Timeline]) -> Bool {
        guard let (history, snapshot) = BackupName.parse(path: object), snapshot.kind == .snapshot else { return false }
        return local.contains { line in
            guard line.start == history, line.snapshots.last.map(snapshot.precedes) == true,
                let base = line.snapshots.last(where: { $0.precedes(snapshot) }),
                let files = line.files(from: base, toMark: snapshot.link), let mark = files.last,
                ([base] + files).allSatisfy({ hasCopy(of: $0, in: line) })
            else { return false }
            return (try? MarkedState(reading: line.open(mark))) != nil
        }
    }

    private func hasCopy(of file: BackupName, in line: Timeline) -> Bool {
        line.storedPaths(of: file).contains { has($0 + suffix) }
    }
}
