package import MartletBackupFormat

// This extension selects the files to upload. Files of backup formats 1 and 2 are never uploaded. Their names have no
// running checksum, so they could be mixed up with the files of a cloned backup host.
extension CopyState {
    /// A file that the remote store lacks.
    package struct Unsent {
        package let path: String
        /// If this file is a snapshot, the files that must be uploaded before it. Without them, the snapshot would look
        /// unconnected to the rest of the backup.
        package let after: [String]
    }

    /// Returns the newest files, from the one after the last uploaded file on, in order, so that the remote store never
    /// has a gap. A merged file counts as uploaded if the last of its inputs is. If no file of this sequence has been
    /// uploaded, the result starts at the newest snapshot.
    package func continuation(of local: [Timeline]) -> [String] {
        guard let line = local.last, line.isLinked else { return [] }
        func isThere(_ file: BackupName) -> Bool { line.storedPaths(of: file).contains { has($0 + suffix) } }
        if line.chain.last.map(isThere) != false { return [] }
        let ends: Set<UInt64?> = Set(recent.values.lazy.filter { $0.kind != .snapshot }.map(\.link?.after))
        let last: Int? = line.chain.lastIndex { $0.kind != .snapshot && (isThere($0) || ends.contains($0.link?.after)) }
        let files: [BackupName] =
            if let last {
                Array(line.chain[(last + 1)...])
            } else if let snapshot = line.snapshots.last, !ends.contains(line.chain.first?.link?.before) {
                line.needed(from: snapshot)
            } else {
                line.chain
            }
        return files.filter { $0.kind != .snapshot }.compactMap { line.storedPaths(of: $0).first }
            .filter { wants($0 + suffix) }
    }

    package func unsentSnapshot(of local: [Timeline]) -> Unsent? {
        guard let line = local.last, line.isLinked, let snapshot = line.snapshots.last else { return nil }
        return unsent(snapshot, of: line)
    }

    /// Returns the files that the store lacks, apart from those of `continuation` and `unsentSnapshot`. The newest come
    /// first, so that each upload extends the restorable range backwards.
    package func backlog(of local: [Timeline]) -> [Unsent] {
        let urgent: Set<String> = Set(continuation(of: local) + [unsentSnapshot(of: local)?.path].compactMap(\.self))
        return local.reversed().filter(\.isLinked).flatMap { line in
            (line.snapshots + line.chain.filter { $0.kind != .snapshot }).reversed()
                .compactMap { unsent($0, of: line) }.filter { !urgent.contains($0.path) }
        }
    }

    private func unsent(_ file: BackupName, of line: Timeline) -> Unsent? {
        guard let path = line.storedPaths(of: file).first, wants(path + suffix) else { return nil }
        guard file.kind == .snapshot else { return Unsent(path: path, after: []) }
        return Unsent(
            path: path, after: line.files(from: file, toMark: file.link)?.flatMap(line.storedPaths) ?? [])
    }

    /// Returns the local files of the old backup formats 1 and 2 that the remote store lacks. Such files are never
    /// uploaded.
    package func leftBehind(of local: [Timeline]) -> [String] {
        local.filter { !$0.isLinked }.flatMap { line in (line.snapshots + line.chain).flatMap(line.storedPaths) }
            .filter { !has($0 + suffix) }
    }
}
