internal import MartletBackupFormat

/// Caches the names of the backup's newest files: those that a restore of the newest state needs, and those that may
/// still be merged. Frequent work reads this cache instead of the directory, so its cost does not grow with the
/// backup's age.
struct RecentFiles: Sendable {
    /// The cache keeps the files of the last three minutes, in milliseconds. Older small files have already been
    /// merged.
    private static let span: Int64 = 180_000
    /// The cache is trimmed only when it has more than this many older files.
    private static let slack: Int = 64

    private var paths: Set<String>
    /// `paths`, grouped into gapless sequences of files; nil after `paths` has changed.
    private var known: [Timeline]?

    init(_ paths: [String]) { self.paths = Set(paths) }

    mutating func insert(_ path: String) { if paths.insert(path).inserted { known = nil } }

    mutating func remove(_ path: String) { if paths.remove(path) != nil { known = nil } }

    mutating func timelines(at location: BackupLocation) -> [Timeline] {
        if let known { return known }
        var lines: [Timeline] = Timeline.all(paths, at: location)
        if let kept = lines.last.map(Self.end), kept.count + Self.slack < paths.count {
            paths = Set(kept)
            lines = Timeline.all(paths, at: location)
        }
        known = lines
        return lines
    }

    private static func end(of line: Timeline) -> [String] {
        let end: Int64 = line.chain.last?.time ?? 0
        let late: Int = line.chain.reversed().prefix { abs(end - $0.time) < span }.count
        let needed: BackupName? = line.snapshots.last.flatMap { line.needed(from: $0).first }
        let first: Int = min(line.chain.count - late, needed.flatMap(line.chain.lastIndex) ?? 0)
        let chain: ArraySlice<BackupName> = line.chain[first...]
        let links = Set(chain.map(\.link))
        let revision = chain.first?.firstRevision ?? 0
        let others: [BackupName] =
            line.snapshots.filter { links.contains($0.link) } + line.superseded.filter { $0.revision >= revision }
        return (chain + others).flatMap(line.storedPaths)
    }
}

/// Paces the work that lists a whole backup, so that it takes the same small share of a core at any size.
struct FullPass: Sendable {
    /// The pause between two listings of the whole backup grows by this much per file. That is about 2,000 times the
    /// CPU time that one file name costs.
    private static let pausePerFile: Duration = .milliseconds(20)

    private var next: ContinuousClock.Instant = .now

    var isDue: Bool { next <= .now }

    mutating func note(_ lines: [Timeline]) { next = .now + Self.pausePerFile * lines.flatMap(\.chain).count }
}
