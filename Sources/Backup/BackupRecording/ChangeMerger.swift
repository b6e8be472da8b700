package import MartletBackupFormat

/// Merges each minute's small files of recorded writes into one file. It never merges across the position of a
/// snapshot, a change of users, a clock jump or a disconnection.
package struct ChangeMerger: Sendable {
    /// The time that one merged file covers, in milliseconds of the backup's monotonic clock.
    private static let span: Int64 = 60_000

    /// A checksum of the present `--encrypt-to` keys. Files that were recorded for other keys are not merged, because
    /// the merged file would be uploaded under the present keys.
    private let recipients: UInt32
    /// The revision up to which files have been merged, by the start time of their recording.
    private var done: [Int64: Int64] = [:]

    package init(recipients: UInt32 = 0) { self.recipients = recipients }

    /// Merges the small files of each minute that is over. The small files are removed only by the next call, so that a
    /// restore that has listed them can still read them.
    /// - Parameters:
    ///   - known: the directory's files, or only the recent ones; nil to list the directory.
    ///   - interrupt: called often; it throws to stop the work.
    /// - Returns: the files that were found damaged. Their minutes stay unmerged.
    package mutating func merge(
        _ known: [Timeline]? = nil, in writer: BackupWriter, runTime: Int64, interrupt: () throws -> Void = {}
    ) throws -> [BackupDamage] {
        let lines: [Timeline] = try known ?? writer.location.timelines()
        var damaged: [BackupDamage] = try lines.flatMap { try removeParts(in: $0, writer, interrupt) }
        for line in lines where line.isLinked {
            for group in try minutes(of: line, before: runTime / Self.span, interrupt) {
                do { try merge(group, of: line, writer, interrupt) } catch let damage as BackupDamage {
                    damaged.append(damage)
                }
                done[line.start] = group.last?.position.revision
            }
        }
        return damaged
    }

    /// Removes the small files that have been merged into larger ones. If a merged file is damaged and all its inputs
    /// still exist, the merged file is removed instead.
    private func removeParts(in line: Timeline, _ writer: BackupWriter, _ interrupt: () throws -> Void) throws
        -> [BackupDamage]
    {
        var damaged: [BackupDamage] = []
        let parts: [BackupName?: [BackupName]] = Dictionary(grouping: line.superseded) {
            line.chain.file(holding: $0.revision)
        }
        for whole in parts.keys.compactMap(\.self).sorted(by: { $0.revision < $1.revision }) {
            var needless: [BackupName] = parts[whole] ?? []
            do { try line.open(whole).read { _ in try interrupt() } } catch let damage as BackupDamage {
                damaged.append(damage)
                let count: Int64 = needless.reduce(0) { $0 + $1.revision - $1.firstRevision + 1 }
                needless = count == whole.revision - whole.firstRevision + 1 ? [whole] : []
            }
            for path in needless.flatMap(line.storedPaths) { try writer.remove(path) }
        }
        return damaged
    }

    /// Returns the headers of consecutive files of writes, grouped by their minute on the backup's monotonic clock.
    private func minutes(of line: Timeline, before end: Int64, _ interrupt: () throws -> Void) throws
        -> [[BackupHeader]]
    {
        var groups: [[BackupHeader]] = []
        let chain = line.chain
        let after = done[line.start] ?? 0
        // The first file is not merged: the time in its name tells a point-in-time recovery where the recorded writes
        // begin.
        for (index, file) in chain.enumerated().dropFirst() where file.kind == .changes && file.revision > after {
            try interrupt()
            // A file without a close neighbour is not opened, so that a restart need not read every header.
            let hasNeighbour: Bool = [index - 1, index + 1].contains {
                chain.indices.contains($0) && chain[$0].kind == .changes
                    && abs(chain[$0].time - file.time) < Self.span - 2000
            }
            guard hasNeighbour, let header = try? line.open(file).header else { continue }
            let minute: Int64 = header.position.runTime / Self.span
            if minute >= end || header.position.recipients != recipients { break }
            if let last = groups.last?.last?.position, last.runTime / Self.span == minute,
                last.chain == header.chainBefore, last.users == header.position.users,
                last.outageRevision == header.position.outageRevision, last.outageTime == header.position.outageTime
            {
                groups[groups.count - 1].append(header)
            } else {
                groups.append([header])
            }
        }
        return groups
    }

    private func merge(
        _ group: [BackupHeader], of line: Timeline, _ writer: BackupWriter, _ interrupt: () throws -> Void
    ) throws {
        guard group.count > 1, var merged = group.last else { return }
        merged.firstRevision = group[0].firstRevision
        merged.chainBefore = group[0].chainBefore
        merged.changesBefore = group[0].changesBefore
        merged.contentBytes = group.reduce(0) { $0 &+ $1.contentBytes }
        try writer.write(.merged, merged) { append in
            for part in group.compactMap(\.name) {
                try line.open(part).read { piece in
                    try interrupt()
                    try append(piece)
                }
            }
        }
    }
}
