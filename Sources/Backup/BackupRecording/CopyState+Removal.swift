package import MartletBackupFormat

// This extension selects the objects to remove from the remote store. An object is removed only if the store has its
// replacement. A merged file replaces small files. A snapshot is replaced by a later snapshot, or by an older one
// together with the writes, users and leases recorded since.
extension CopyState {
    /// Returns the objects to remove, in order: expired files, redundant snapshots, and small files that have been
    /// merged. This method reads some local files.
    /// - Parameter local: all files of the local directory.
    package func needless(before base: Retention.Base?, local: [Timeline]) -> [String] {
        var kept: Set<String> = Set(local.flatMap(\.allPaths).map { $0 + suffix })
        // A clone of the backup host inherits `uploadRecords`, and so takes the original's objects for its own. A
        // heartbeat file that we did not upload shows that another backup still uses a recording. None of that
        // recording's objects are removed, unless it is our current recording.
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

    /// Returns the recent small files in the remote store that are redundant, because an uploaded merged file has their
    /// revisions.
    package func repeatedParts(local: [Timeline]) -> [String] {
        let parts: [String] = recent.filter { $0.value.kind == .changes && isRepeated($0.key, local) }.keys.sorted()
        if parts.isEmpty { return [] }
        let kept: Set<String> = Set(forks.flatMap { $0.chain.flatMap($0.storedPaths) })
        return parts.filter { !kept.contains($0) }
    }

    /// Returns the newest intact snapshot in the remote store that is not newer than the snapshot `base`. Removing
    /// expired files cannot wait for the upload of `base` itself, because a full store may never accept it.
    private func stored(upTo base: Retention.Base, among own: [Timeline]) -> Retention.Base? {
        var found: Retention.Base?
        for line in own where line.start <= base.history {
            for snapshot in line.snapshots where line.storedPaths(of: snapshot).contains(where: has) {
                if line.start == base.history, snapshot == base.snapshot { return base }
                // A snapshot counts only if the store also has the recorded writes up to the file that marks the
                // snapshot's position.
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
