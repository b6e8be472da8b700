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
    /// Runs of files that end inside a merged file of the chain, the newest first. A copy that removes nothing has one
    /// for each time that it was made. Only reading shows that such a run is parts of that file, and no fork.
    package private(set) var offshoots: [[BackupName]]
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
    package var files: [BackupName] {
        let changes = chain.filter { $0.kind != .snapshot }
        return snapshots + superseded + Array(offshoots.joined()) + changes + stepFiles
    }
    package var allPaths: [String] { files.flatMap(storedPaths) }

    /// By history, and then by their last revisions. Other paths are ignored.
    /// - Parameter isPart: gets the history and the last file of each offshoot. False makes a line of that.
    package static func all(
        _ paths: some Sequence<String>, at location: BackupLocation,
        presuming isPart: (Int64, BackupName) -> Bool = { _, _ in true }
    ) -> [BackupLine] {
        var histories: [Int64: [BackupName: [String]]] = [:]
        for path in paths {
            guard let (start, file) = BackupName.parse(path: path) else { continue }
            histories[start, default: [:]][file, default: []].append(path)
        }
        var lines: [BackupLine] = []
        for (start, found) in histories {
            let files: [BackupName] = Array(found.keys)
            lines += LinkedFiles(files).lines { isPart(start, $0) }.map { BackupLine(start, $0, found, at: location) }
            let older: [BackupName] = files.filter { $0.link == nil }
            if !older.isEmpty { lines.append(BackupLine(start, unlinked(older), found, at: location)) }
        }
        return named(
            lines.sorted {
                ($0.start, $0.lastRevision, $0.chain.last?.time ?? 0, $0.chain.last?.link?.after ?? 0)
                    < ($1.start, $1.lastRevision, $1.chain.last?.time ?? 0, $1.chain.last?.link?.after ?? 0)
            })
    }

    private typealias Parts = LinkedFiles.Parts

    private init(_ start: Int64, _ parts: Parts, _ paths: [BackupName: [String]], at location: BackupLocation) {
        (self.start, self.location, self.paths, chain) = (start, location, paths, parts.chain)
        (name, offshoots) = (BackupName.history(start), parts.offshoots)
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

    /// A line is named by its first file that no other has.
    private static func named(_ lines: [BackupLine]) -> [BackupLine] {
        var result: [BackupLine] = lines
        for (start, indices) in Dictionary(grouping: lines.indices, by: { lines[$0].start }) {
            for index in indices { result[index].name = BackupName.history(start) }
            let bearing: [Int] = indices.filter { !lines[$0].snapshots.isEmpty }
            guard indices.count > 1, !bearing.isEmpty else { continue }
            var uses: [BackupName: Int] = [:]
            for index in indices { for file in lines[index].chain { uses[file, default: 0] += 1 } }
            // A part may be another line's, too, inside a merged file. The last file never is.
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

    /// Whether its first file is the one with which a history of this cluster begins.
    package func isWhole(of cluster: UInt64) -> Bool {
        guard let first = chain.first else { return false }
        let before: Int64 = first.kind == .changes ? first.firstRevision - 1 : first.revision
        return first.link?.before == ChainLink.extend(0, by: UInt64(start), cluster, UInt64(before))
    }

    package func isSame(as other: BackupLine) -> Bool { start == other.start && chain == other.chain }

    /// Whether `--history` with this text means it.
    package func answers(to text: String) -> Bool {
        let parts: [Substring] = text.split(separator: "@", maxSplits: 1)
        guard parts.count == 2 else { return text == history }
        let after: UInt64? = UInt64(parts[1], radix: 16)
        return parts[0] == history && after != nil && chain.contains { $0.link?.after == after }
    }

    /// Reads the merged files of the chosen offshoots. Those that are its parts become `superseded`.
    /// - Parameter all: reads those of the others, too, as far as they can be read.
    /// - Returns: the last files of forks, and of chosen offshoots whose merged files cannot be read.
    mutating func readOffshoots(all: Bool, where isChosen: (_ age: Int, [BackupName]) -> Bool) throws -> [BackupName] {
        var (forks, unread): ([BackupName], [[BackupName]]) = ([], [])
        for (age, files) in offshoots.enumerated() {
            let matters: Bool = isChosen(age, files)
            guard let last = files.last, all || matters else {
                unread.append(files)
                continue
            }
            let found: UInt64? = try position(at: last.revision)?.chain
            if found == last.link?.after {
                superseded += files
            } else if found != nil || matters {
                forks.append(last)
            } else {
                unread.append(files)
            }
        }
        offshoots = unread
        superseded.sort { $0.revision < $1.revision }
        return forks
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
            kept[whole].offshoots += line.offshoots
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
        let present: Set<ChainLink?> = Set(snapshots.map(\.link))
        return needed(from: base).filter { $0.kind == .mark && !present.contains($0.link) }
    }

    /// In the store; none for a missing file.
    package func storedPaths(of file: BackupName) -> [String] { paths[file]?.sorted() ?? [] }

    func storedPath(of file: BackupName) -> String { paths[file]?.min() ?? "\(history)/\(file)" }

    package func path(of file: BackupName) -> String { "\(location.store.name)/\(storedPath(of: file))" }
}
