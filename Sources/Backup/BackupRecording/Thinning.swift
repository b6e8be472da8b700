package import MartletBackupFormat

/// Removes older snapshots that no restore needs. Their users and leases are saved separately, and their keys can be
/// rebuilt from an earlier snapshot and the recorded writes.
///
/// One snapshot is kept per `span`. Another is kept whenever the writes since the last kept snapshot exceed its size. A
/// replay does not compact, so this keeps a restored database below about twice a snapshot's size.
package struct Thinning: Sendable {
    /// The number of newest snapshots that are always kept. Of the older ones, one is kept per this many snapshot
    /// intervals.
    package static let usualCount: Int = 24
    /// A snapshot may be removed if replaying up to this many bytes of writes rebuilds it, however small the snapshot
    /// is.
    private static let leastBytes: Int64 = 16 << 20

    private let newest: Int
    private let span: Int64
    /// The snapshots that were found to be needed. They are remembered, since deciding again would mean reading all
    /// earlier files.
    package var staying: Set<BackupName> = []
    /// The uncompressed size of each file that has been verified since the last snapshot that stays.
    private var sound: [BackupName: Int64] = [:]

    /// Creates a policy that always keeps the `newest` most recent snapshots.
    /// - Parameter span: the longest time between two snapshots that stay, in milliseconds.
    package init(keeping newest: Int, span: Int64) {
        self.newest = newest
        self.span = span
    }

    /// Removes the snapshots that can be rebuilt from an earlier snapshot and the recorded writes.
    /// - Parameter lines: all files of the directory.
    /// - Returns: the number of removed snapshots, and the files that were found damaged. The snapshot after a damaged
    ///   file stays.
    package mutating func thin(_ lines: [Timeline], in writer: BackupWriter, interrupt: () throws -> Void = {}) throws
        -> (removed: Int, damaged: [BackupDamage])
    {
        let all: [BackupName] = lines.flatMap(\.snapshots)
        let young: Set<BackupName> = Set(all.suffix(newest))
        staying.formIntersection(all)
        var removed = 0
        var damaged: [BackupDamage] = []
        // A recording that has forked keeps all its snapshots: the forks share files, but need different snapshots.
        for line in lines where line.isLinked && lines.count(where: { $0.chain.first == line.chain.first }) == 1 {
            guard var base = line.snapshots.first else { continue }
            for snapshot in line.snapshots.dropFirst().dropLast() where !young.contains(snapshot) {
                do {
                    if !staying.contains(snapshot), try replaces(base, snapshot, in: line, interrupt) {
                        for path in line.storedPaths(of: snapshot) { try writer.remove(path) }
                        removed += 1
                        continue
                    }
                } catch let damage as BackupDamage {
                    damaged.append(damage)
                }
                if staying.insert(snapshot).inserted { sound = [:] }
                base = snapshot
            }
        }
        return (removed, damaged)
    }

    private mutating func replaces(
        _ base: BackupName, _ snapshot: BackupName, in line: Timeline, _ interrupt: () throws -> Void
    ) throws -> Bool {
        guard (0..<span).contains(snapshot.time - base.time), let files = line.files(from: base, toMark: snapshot.link),
            let mark = files.last, try MarkedState(reading: line.open(mark)) != nil
        else { return false }
        var headroom: Int64 = max(Self.leastBytes, try soundBytes(of: base, in: line, interrupt))
        for file in files {
            let bytes: Int64 = try soundBytes(of: file, in: line, interrupt)
            if file.kind == .changes { headroom -= bytes }
            if headroom <= 0 { return false }
        }
        return true
    }

    private mutating func soundBytes(of name: BackupName, in line: Timeline, _ interrupt: () throws -> Void) throws
        -> Int64
    {
        if let known = sound[name] { return known }
        let file: BackupFile = try line.open(name)
        try file.read { _ in try interrupt() }
        sound[name] = file.header.contentBytes
        return file.header.contentBytes
    }
}

extension Timeline {
    /// Returns the files after the snapshot `base`, up to and including the file that marks the position of the
    /// snapshot with `link`. Returns nil if one of the files is missing.
    func files(from base: BackupName, toMark link: ChainLink?) -> [BackupName]? {
        guard let start = chain.index(reaching: base.revision),
            let end = chain[start...].firstIndex(where: { $0.link == link }), chain[end].kind == .mark,
            chain[start].firstRevision <= base.revision + (chain[start].kind == .changes ? 1 : 0)
        else { return nil }
        let files: ArraySlice<BackupName> = chain[start...end].drop {
            $0.revision <= base.revision && $0.link != base.link
        }
        // A snapshot appears in `files` only if the file that marked its position is lost. Such a snapshot must stay,
        // since it alone connects the files around it.
        return files.isEmpty || files.contains { $0.kind == .snapshot } ? nil : Array(files)
    }
}
