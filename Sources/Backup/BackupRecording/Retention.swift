package import MartletBackupFormat
internal import MartletPlatformLinux
internal import Platform
internal import Synchronization

/// Enforces `--keep` in the local directory. It finds the newest intact snapshot that is older than `--keep`, and
/// removes the files before that snapshot.
package struct Retention: Sendable {
    /// The oldest snapshot that a restore within `--keep` needs.
    package struct Base: Equatable, Sendable {
        package let history: Int64
        package let snapshot: BackupName
        /// The time at which the first recording of this cluster began. Earlier recordings never expire, because they
        /// may be the only copy of another cluster's data.
        var origin: Int64

        /// Returns the paths that expire because they precede `snapshot`, in the order in which to remove them. The
        /// result is empty if `lines` do not contain `snapshot`.
        package func expired(among lines: [Timeline]) -> [String] {
            let bearing: [Timeline] = lines.filter { $0.start == history && $0.snapshots.contains(snapshot) }
            guard !bearing.isEmpty else { return [] }
            var kept: Set<BackupName> = Set(bearing.flatMap { $0.needed(from: snapshot) })
            var paths: [String] = []
            for line in lines where origin <= line.start && line.start <= history {
                for file in line.files {
                    let isBefore: Bool =
                        file.kind == .snapshot ? file.precedes(snapshot) : file.revision <= snapshot.revision
                    // Forks of a recording share files, so `kept.insert` makes sure that each file is listed only once.
                    guard line.start < history || (isBefore && kept.insert(file).inserted) else { continue }
                    paths += line.storedPaths(of: file)
                }
                if line.start < history { paths += line.heartbeats.map(\.path) }
            }
            return paths
        }
    }

    /// The oldest snapshot to keep: only files before it expire. Its checksum has been verified.
    package private(set) var base: Base?
    private var damaged: [Base] = []

    package init() {}

    /// Removes the files before the newest intact snapshot that is old enough by two clocks. `time` is the limit by the
    /// wall clock, and `runTime` by the total time that the backup has run. Neither is enough alone: the wall clock can
    /// be set, and files copied from another directory have another run time.
    /// - Parameters:
    ///   - known: all files of the directory; nil to list it.
    ///   - interrupt: called often; it throws to stop the work.
    /// - Returns: the number of removed files, and the snapshots that were found damaged.
    package mutating func removeExpired(
        _ known: [Timeline]? = nil, in writer: BackupWriter, time: Int64, runTime: Int64,
        interrupt: () throws -> Void = {}
    ) throws -> (removed: Int, damaged: [BackupDamage]) {
        let lines: [Timeline] = try known ?? writer.location.timelines()
        var found: [BackupDamage] = []
        base = try newestSound(in: lines, time: time, runTime: runTime, &found, interrupt)
        guard let base else { return (0, found) }
        writer.bases.withLock { $0[base.history] = base.snapshot.link?.after }
        let expired: [String] = base.expired(among: lines)
        for path in expired {
            try interrupt()
            try writer.remove(path)
        }
        // Removes the emptied directories. One that still has files stays.
        for old in lines where old.start < base.history { try? LinuxDisk().remove(old.path) }
        return (expired.count, found)
    }

    private mutating func newestSound(
        in lines: [Timeline], time: Int64, runTime: Int64, _ found: inout [BackupDamage],
        _ interrupt: () throws -> Void
    ) throws -> Base? {
        for line in lines.reversed() {
            for snapshot in line.snapshots.reversed() where snapshot.time <= time {
                var candidate: Base = Base(history: line.start, snapshot: snapshot, origin: line.start)
                if line.start == base?.history, snapshot == base?.snapshot { return base }
                if damaged.contains(candidate) { continue }
                do {
                    let file: BackupFile = try line.open(snapshot)
                    guard file.header.position.runTime <= runTime else { continue }
                    try file.read { _ in try interrupt() }
                    if file.header.position.origin.history > 0 {
                        candidate.origin = file.header.position.origin.history
                    }
                    return candidate
                } catch let damage as BackupDamage {
                    damaged.append(candidate)
                    found.append(damage)
                }
            }
        }
        return nil
    }
}
