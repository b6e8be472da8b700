internal import Base

/// A sequence of backup files that follow each other without a gap, like a timeline in PostgreSQL.
///
/// A history, which is one unbroken recording of a cluster, normally has one timeline. It has several if files are
/// missing, or if a cloned or rolled-back host has forked it. Files of backup formats 1 and 2 do not name their
/// predecessor, so they count as one timeline, which may have gaps.
package struct Timeline: Sendable {
    /// The time at which the backup began this recording of the cluster (a history). The time also serves as the
    /// history's ID.
    package let start: Int64
    package let location: BackupLocation
    /// The files in recorded order, oldest first. They hold writes, record clock jumps, or mark the position of a
    /// snapshot. A snapshot itself is listed only if the file that marks its position is lost.
    package let chain: [BackupName]
    /// The snapshots that a restore can start from, oldest first.
    package let snapshots: [BackupName]
    package let steps: [ClockStep]
    /// The small files of writes that are redundant, because a merged file has their revisions too.
    package let superseded: [BackupName]
    /// The heartbeat files, which show when the backup was running, oldest first. Each clone of the backup's directory
    /// writes its own.
    package private(set) var heartbeats: [Heartbeat] = []
    /// The heartbeat files (a running backup's signs of life) of other recordings in the store that have lost all their
    /// other files.
    package private(set) var orphanedHeartbeats: [Heartbeat] = []
    /// The files in `chain` whose predecessor is lost, where that predecessor held no writes (a mark or clock-step
    /// file).
    package private(set) var afterLostMarks: [BackupName] = []
    package private(set) var lacksClockStep: Bool = false
    /// The value of `--history` that selects these files for a restore. It is their directory's name, followed by `@ID`
    /// if the directory has several restorable sequences of files.
    package private(set) var name: String
    /// The paths of each backup file. A file has two or more if it is stored both encrypted and unencrypted.
    private let paths: [BackupName: [String]]
    /// The files that record clock jumps in backup format 2, where they are not part of `chain`.
    private let stepFiles: [BackupName]

    package var history: String { BackupName.history(start) }
    package var path: String { "\(location.store.name)/\(history)" }
    /// Whether the file names carry running checksums, which link each file to the one before. Backup formats 1 and 2
    /// have none.
    package var isLinked: Bool { chain.first?.link != nil }
    /// The highest revision in these files, even if it cannot be restored for lack of a snapshot.
    package var lastRevision: Int64 { max(chain.last?.revision ?? 0, snapshots.last?.revision ?? 0) }
    /// All files, in a safe order for removal. Snapshots come first, so that an interrupted removal leaves no snapshot
    /// without the writes after it.
    package var files: [BackupName] { snapshots + superseded + chain.filter { $0.kind != .snapshot } + stepFiles }
    package var allPaths: [String] { files.flatMap(storedPaths) }

    /// Groups paths into timelines (gapless sequences of files) without opening a file. Small files that end within the
    /// revisions of a merged file are assumed to be the inputs of that merge, never a fork.
    package static func all(_ paths: some Sequence<String>, at location: BackupLocation) -> [Timeline] {
        all(paths, at: location) { _, _ in true }
    }

    /// Groups paths into timelines (gapless sequences of files), sorted by start time and last revision. Paths that are
    /// not backup files are ignored.
    /// - Parameter isPart: gets a merged file, as a timeline of one file, and a small file. It returns whether the
    ///   small file is one of the merge's inputs. If not, the small file belongs to a fork.
    package static func all(
        _ paths: some Sequence<String>, at location: BackupLocation,
        presuming isPart: (Timeline, BackupName) throws -> Bool
    ) rethrows -> [Timeline] {
        var histories: [Int64: [BackupName: [String]]] = [:]
        var beats: [Heartbeat] = []
        for path in paths {
            if let (start, file) = BackupName.parse(path: path) {
                histories[start, default: [:]][file, default: []].append(path)
            } else if let beat = Heartbeat(path: path) {
                beats.append(beat)
            }
        }
        beats.sort { $0.time < $1.time }
        var lines: [Timeline] = []
        for (start, found) in histories {
            let files: [BackupName] = Array(found.keys)
            func line(_ parts: Parts) -> Timeline { Timeline(start, parts, found, at: location) }
            lines += try LinkedFiles(files).timelines { try isPart(line(Parts(chain: [$1])), $0) }.map(line)
            let older: [BackupName] = files.filter { $0.link == nil }
            if !older.isEmpty { lines.append(line(unlinked(older))) }
        }
        for (index, line) in lines.enumerated() { lines[index].heartbeats = beats.filter { $0.history == line.start } }
        let orphaned = beats.filter { histories[$0.history] == nil }
        for index in lines.indices { lines[index].orphanedHeartbeats = orphaned }
        return named(
            lines.sorted {
                ($0.start, $0.lastRevision, $0.chain.last?.time ?? 0, $0.chain.last?.link?.after ?? 0)
                    < ($1.start, $1.lastRevision, $1.chain.last?.time ?? 0, $1.chain.last?.link?.after ?? 0)
            })
    }

    private typealias Parts = LinkedFiles.Parts

    private init(_ start: Int64, _ parts: Parts, _ paths: [BackupName: [String]], at location: BackupLocation) {
        self.start = start
        self.location = location
        self.paths = paths
        chain = parts.chain
        name = BackupName.history(start)
        snapshots = parts.others.filter { $0.kind == .snapshot }.sorted { $0.precedes($1) }
        superseded = parts.others.filter { $0.kind == .changes }
        stepFiles = parts.others.filter { $0.kind == .step }
        steps = (parts.chain + parts.others).compactMap(\.step).sorted { ($0.number, $0.from) < ($1.number, $1.from) }
    }

    private static func unlinked(_ files: [BackupName]) -> Parts {
        var parts: Parts = Parts()
        for file in files.sorted(by: {
            ($0.firstRevision, $1.revision, $0.time) < ($1.firstRevision, $0.revision, $1.time)
        }) {
            if file.kind == .changes, file.revision > parts.chain.last?.revision ?? 0 {
                parts.chain.append(file)
            } else {
                parts.others.append(file)
            }
        }
        return parts
    }

    /// Gives unique names to the timelines (sequences of files) that share a directory. Each name is derived from the
    /// timeline's first file that no other timeline has.
    private static func named(_ lines: [Timeline]) -> [Timeline] {
        var result: [Timeline] = lines
        for (start, indices) in Dictionary(grouping: lines.indices, by: { lines[$0].start }) {
            for index in indices { result[index].name = BackupName.history(start) }
            let bearing: [Int] = indices.filter { !lines[$0].snapshots.isEmpty }
            guard indices.count > 1, !bearing.isEmpty else { continue }
            var uses: [BackupName: Int] = [:]
            for index in indices { for file in lines[index].chain { uses[file, default: 0] += 1 } }
            // A small file that has also been merged into a larger one may belong to another fork too, so it cannot
            // provide a unique name.
            let parts: Set<BackupName> = Set(indices.flatMap { lines[$0].superseded })
            for index in indices where bearing != [index] {
                let chain: [BackupName] = lines[index].chain
                let inside: Int64 = chain.last { parts.contains($0) }?.revision ?? 0
                guard let link = (chain.first { uses[$0] == 1 && $0.revision > inside } ?? chain.last)?.link else {
                    continue
                }
                result[index].name += "@" + Hexadecimal.padded(link.after)
            }
        }
        return result
    }

    /// Whether the backup that wrote the heartbeat file `beat` was continuing these files. That is so if `beat` has the
    /// running checksum after one of the files.
    package func has(_ beat: Heartbeat) -> Bool { chain.contains { $0.link?.after == beat.position.chain } }

    package func isSame(as other: Timeline) -> Bool { start == other.start && chain == other.chain }

    /// Whether `--history` with the value `text` selects these files for a restore.
    package func answers(to text: String) -> Bool {
        let parts: [Substring] = text.split(separator: "@", maxSplits: 1)
        guard parts.count == 2 else { return text == history }
        let after: UInt64? = UInt64(parts[1], radix: 16)
        return parts[0] == history && after != nil && chain.contains { $0.link?.after == after }
    }

    /// Joins sequences of files across gaps where the lost files held no writes, so that the keys can still be
    /// restored.
    static func joining(_ lines: [Timeline]) throws -> [Timeline] {
        var joined: [Timeline] = []
        for var line in lines {
            for (index, old) in joined.enumerated() where old.start == line.start && old.isLinked {
                guard let first = line.chain.first, first.revisionBefore == old.lastRevision,
                    !old.chain.contains(first), let next = try line.header(first),
                    let end = try old.chain.last.flatMap(old.header)?.position
                else { continue }
                // Martlet 0.3.0 did not write the header field `changesBefore`. Its files are matched by the checksums
                // of earlier revisions instead, which the header of a file with few revisions repeats.
                let overlaps = end.origin.history == 0 && next.position.checksums.count > first.revision - end.revision
                guard next.changesBefore == end.changesChain || (overlaps && end.agrees(with: next.position)),
                    end.users <= next.position.users || !next.position.users.isKnown
                else { continue }
                let others = old.snapshots + old.superseded + line.snapshots + line.superseded
                line = Timeline(
                    old.start, Parts(chain: old.chain + line.chain, others: others), old.paths, at: old.location)
                line.heartbeats = old.heartbeats
                line.afterLostMarks = old.afterLostMarks + [first]
                line.lacksClockStep = old.lacksClockStep || next.position.steps != end.steps
                line.orphanedHeartbeats = old.orphanedHeartbeats
                joined.remove(at: index)
                break
            }
            joined.append(line)
        }
        return joined.count == lines.count ? lines : named(joined)
    }

    /// Returns the files with the writes after `revision`, up to the first gap.
    package func changes(after revision: Int64) -> [BackupName] {
        var found: [BackupName] = []
        var reached = revision
        for file in chain where file.holds(reached + 1) {
            found.append(file)
            reached = file.revision
        }
        return found
    }

    /// Returns the highest revision that can be reached by replaying the recorded writes after `revision`.
    package func reach(from revision: Int64) -> Int64 { changes(after: revision).last?.revision ?? revision }

    /// Returns the error that names the files that are missing after `revision`.
    package func gap(after revision: Int64) -> BackupDamage {
        let next: Int64 = chain.first { $0.firstRevision > revision }?.revisionBefore ?? lastRevision
        guard next > revision else {
            return BackupDamage(path: path, reason: "a mark, a step or changes are missing at revision \(revision)")
        }
        let missing: String = "\(BackupName(.changes, revision + 1...next, time: 0, link: nil))"
        return BackupDamage(
            path: "\(path)/\(isLinked ? missing.replacing(".zst", with: "-*") : missing)",
            reason: "it is missing, or several files with these revisions are")
    }

    /// Returns the files, other than snapshots, that restores from the snapshot `base` need, oldest first.
    package func needed(from base: BackupName) -> [BackupName] {
        let rest: ArraySlice<BackupName> = chain.drop { file in
            let isOwnMark: Bool = file.link != nil && file.link == base.link
            return file.revision <= base.revision && !isOwnMark && !(file.kind == .step && file.steps > base.steps)
        }
        return rest.filter { $0.kind != .snapshot } + stepFiles.filter { $0.steps > base.steps }
    }

    /// Returns the mark files after the snapshot `base` whose own snapshots are missing or still being written. A mark
    /// file records a snapshot's position, users and leases.
    package func marksWithoutSnapshot(after base: BackupName) -> [BackupName] {
        let present: Set<ChainLink?> = Set(snapshots.map(\.link))
        return needed(from: base).filter { $0.kind == .mark && !present.contains($0.link) }
    }

    /// Returns the paths under which the store has `file`, or an empty array if the file is missing.
    package func storedPaths(of file: BackupName) -> [String] { paths[file]?.sorted() ?? [] }

    func storedPath(of file: BackupName) -> String { paths[file]?.min() ?? "\(history)/\(file)" }

    package func path(of file: BackupName) -> String { "\(location.store.name)/\(storedPath(of: file))" }
}
