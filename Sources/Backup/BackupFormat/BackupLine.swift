internal import Base

/// Files of one history that continue each other, as their names show it. A history has several lines where its
/// directory was copied and both copies went on, and where files are missing. The files of versions 1 and 2 have no
/// links, and are one line that may have gaps.
package struct BackupLine: Sendable {
    /// The start of its history.
    package let start: Int64
    package let location: BackupLocation
    /// Changes, marks and steps, oldest first. A snapshot stands in for its missing mark.
    package let chain: [BackupName]
    /// Oldest first.
    package let snapshots: [BackupName]
    package let steps: [ClockStep]
    /// Files of changes that a merged one repeats, oldest first.
    package private(set) var superseded: [BackupName] = []
    /// What `--history` takes: the name of the history, and of the line if the history has several to restore.
    package private(set) var name: String
    /// The history's paths in the store; more than one for a file that is there in several forms.
    private let paths: [BackupName: [String]]
    /// Those before version 3, which are not in the chain.
    private let stepFiles: [BackupName]

    package var history: String { BackupName.history(start) }
    package var path: String { "\(location.store.name)/\(history)" }
    package var isLinked: Bool { chain.first?.link != nil }
    /// Whether it can be restored or not.
    package var lastRevision: Int64 { max(chain.last?.revision ?? 0, snapshots.last?.revision ?? 0) }
    /// In an order in which they may be removed: an interruption leaves no snapshot whose changes are missing.
    package var files: [BackupName] { snapshots + superseded + chain.filter { $0.kind != .snapshot } + stepFiles }

    /// By history, and then by their last revisions. Other paths are ignored.
    package static func all(_ paths: some Sequence<String>, at location: BackupLocation) -> [BackupLine] {
        var lines: [BackupLine] = []
        for (folder, listed) in Dictionary(grouping: paths, by: { String($0.prefix { $0 != "/" }) }) {
            guard let start = BackupName.history(of: folder) else { continue }
            var found: [BackupName: [String]] = [:]
            var files: [BackupName] = []
            for path in listed.sorted() {
                guard let file = BackupName.file(of: path) else { continue }
                if found[file] == nil { files.append(file) }
                found[file, default: []].append(path)
            }
            lines += linked(files.filter { $0.link != nil }).map { BackupLine(start, $0, found, at: location) }
            let older: [BackupName] = files.filter { $0.link == nil }
            if !older.isEmpty { lines.append(BackupLine(start, unlinked(older), found, at: location)) }
        }
        return named(
            lines.sorted {
                ($0.start, $0.lastRevision, $0.chain.last?.time ?? 0, $0.chain.last?.link?.after ?? 0)
                    < ($1.start, $1.lastRevision, $1.chain.last?.time ?? 0, $1.chain.last?.link?.after ?? 0)
            })
    }

    /// A line's chain, and its other files.
    private typealias Parts = (chain: [BackupName], others: [BackupName])

    private init(_ start: Int64, _ parts: Parts, _ paths: [BackupName: [String]], at location: BackupLocation) {
        (self.start, self.location, self.paths, chain) = (start, location, paths, parts.chain)
        name = BackupName.history(start)
        snapshots = parts.others.filter { $0.kind == .snapshot }.sorted { $0.precedes($1) }
        superseded = parts.others.filter { $0.kind == .changes }
        stepFiles = parts.others.filter { $0.kind == .step }
        steps = (parts.chain + parts.others).compactMap(\.step).sorted { ($0.number, $0.from) < ($1.number, $1.from) }
    }

    /// Follows the links back from each file that nothing continues.
    private static func linked(_ files: [BackupName]) -> [Parts] {
        var leading: [UInt64: BackupName] = [:]
        for file in files {
            guard let after = file.link?.after else { continue }
            // A mark before its snapshot, and a merged file before its last part.
            if let other = leading[after], other.kind != .snapshot,
                file.kind == .snapshot || other.firstRevision <= file.firstRevision
            {
                continue
            }
            leading[after] = file
        }
        let continued: Set<UInt64> = Set(files.compactMap { $0.link?.before })
        let ends: [UInt64] = leading.keys.filter { !continued.contains($0) }.sorted()
        return ends.map { end -> Parts in
            var (chain, passed, next): ([BackupName], Set<UInt64>, UInt64) = ([], [], end)
            while let file = leading[next], let link = file.link, passed.insert(next).inserted {
                chain.append(file)
                next = link.before
            }
            // The parts of a merged file lead to the end of that.
            var others: [BackupName] = files.filter { $0.kind == .snapshot && passed.contains($0.link?.after ?? 0) }
            let own: Set<BackupName> = Set(chain)
            var parts: [BackupName] = []
            for file in files.filter({ $0.kind == .changes && !own.contains($0) }).sorted(by: {
                $0.revision > $1.revision
            }) {
                guard let link = file.link, passed.contains(link.after) else { continue }
                passed.insert(link.before)
                parts.append(file)
            }
            others += parts.reversed()
            return (chain.reversed(), others)
        }
    }

    private static func unlinked(_ files: [BackupName]) -> Parts {
        var parts: Parts = ([], [])
        for file in files.sorted(by: { ($0.firstRevision, $1.revision) < ($1.firstRevision, $0.revision) }) {
            if file.kind == .changes, file.revision > parts.chain.last?.revision ?? 0 {
                parts.chain.append(file)
            } else {
                parts.others.append(file)
            }
        }
        return parts
    }

    /// A line is named by its first file that no other has.
    private static func named(_ lines: [BackupLine]) -> [BackupLine] {
        var result: [BackupLine] = lines
        for (index, line) in lines.enumerated() {
            let others: [BackupLine] = lines.indices.filter { $0 != index && lines[$0].start == line.start }
                .map { lines[$0] }
            result[index].name = line.history
            guard others.contains(where: { !$0.snapshots.isEmpty }) else { continue }
            let shared: Set<BackupName> = Set(others.flatMap(\.chain))
            // A part may be another line's, too, inside a merged file. The last file never is.
            let parts: Set<BackupName> = Set(others.flatMap(\.superseded))
            let inside: Int64 = line.chain.last { parts.contains($0) }?.revision ?? 0
            guard
                let link = (line.chain.first { !shared.contains($0) && $0.revision > inside } ?? line.chain.last)?.link
            else { continue }
            result[index].name += "@" + Hexadecimal.padded(link.after)
        }
        return result
    }

    package func isSame(as other: BackupLine) -> Bool { start == other.start && chain == other.chain }

    /// Whether `--history` with this text means it.
    package func answers(to text: String) -> Bool {
        let parts: [Substring] = text.split(separator: "@", maxSplits: 1)
        guard parts.count == 2 else { return text == history }
        let after: UInt64? = UInt64(parts[1], radix: 16)
        return parts[0] == history && after != nil && chain.contains { $0.link?.after == after }
    }

    /// Without the lines that end inside another's merged file: they are parts of that, whose last ones are missing.
    package static func folding(_ lines: [BackupLine]) throws -> [BackupLine] {
        var kept: [BackupLine] = lines
        var index: Int = 0
        while index < kept.count {
            let line: BackupLine = kept[index]
            guard let whole = try kept.indices.first(where: { try $0 != index && kept[$0].passes(line) }) else {
                index += 1
                continue
            }
            let known: Set<BackupName> = Set(kept[whole].files)
            kept[whole].superseded += line.chain.filter { $0.kind == .changes && !known.contains($0) }
            kept.remove(at: index)
        }
        return kept.count == lines.count ? lines : named(kept)
    }

    /// The files of changes that continue `revision` without a gap.
    package func changes(after revision: Int64) -> [BackupName] {
        var (found, reached): ([BackupName], Int64) = ([], revision)
        for file in chain where file.holds(reached + 1) {
            found.append(file)
            reached = file.revision
        }
        return found
    }

    /// The last revision to which the files of changes lead from `revision`.
    package func reach(from revision: Int64) -> Int64 { changes(after: revision).last?.revision ?? revision }

    /// Names what is missing before its first file behind a revision.
    package func gap(after revision: Int64) -> BackupDamage {
        let next: Int64 =
            chain.first { $0.firstRevision > revision }.map { $0.kind == .changes ? $0.firstRevision - 1 : $0.revision }
            ?? lastRevision
        guard next > revision else {
            return BackupDamage(path: path, reason: "a mark, a step or changes are missing at revision \(revision)")
        }
        let missing: String = "\(BackupName(.changes, revision + 1...next, time: 0, link: nil))"
        return BackupDamage(
            path: "\(path)/\(isLinked ? missing.replacing(".zst", with: "-*") : missing)",
            reason: "it is missing, or several files with these revisions are")
    }

    /// The files, other than snapshots, that restores from `base` on need; oldest first.
    package func needed(from base: BackupName) -> [BackupName] {
        let rest: ArraySlice<BackupName> = chain.drop { file in
            let isOwnMark: Bool = file.link != nil && file.link == base.link
            return file.revision <= base.revision && !isOwnMark && !(file.kind == .step && file.steps > base.steps)
        }
        return rest.filter { $0.kind != .snapshot } + stepFiles.filter { $0.steps > base.steps }
    }

    /// The marks behind `base` whose snapshots are missing, or not finished.
    package func marksWithoutSnapshot(after base: BackupName) -> [BackupName] {
        needed(from: base).filter { mark in mark.kind == .mark && !snapshots.contains { $0.link == mark.link } }
    }

    /// In the store; none for a missing file.
    package func storedPaths(of file: BackupName) -> [String] { paths[file] ?? [] }

    func storedPath(of file: BackupName) -> String { paths[file]?.first ?? "\(history)/\(file)" }

    package func path(of file: BackupName) -> String { "\(location.store.name)/\(storedPath(of: file))" }
}
