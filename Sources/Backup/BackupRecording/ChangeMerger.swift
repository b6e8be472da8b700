package import MartletBackupFormat

/// Makes one file of the changes of each minute, but not across a mark or a step.
package struct ChangeMerger: Sendable {
    /// Milliseconds of run time.
    private static let span: Int64 = 60_000

    /// See `BackupPosition.recipients`. A history for others stays as it is: its merged files would go to these.
    private let recipients: UInt32
    /// For each history, the revision up to which nothing is left to merge.
    private var done: [Int64: Int64] = [:]

    package init(recipients: UInt32 = 0) { self.recipients = recipients }

    /// Merges the minutes that are over, and removes the parts of earlier calls: whoever has listed them had time to
    /// read them.
    /// - Parameter interrupt: called often; it throws to stop the work.
    /// - Returns: the files that were found damaged. Their minutes stay as they are.
    package mutating func merge(in writer: BackupWriter, runTime: Int64, interrupt: () throws -> Void = {}) throws
        -> [BackupDamage]
    {
        let lines: [BackupLine] = try writer.location.lines()
        done = done.filter { start, _ in lines.contains { $0.start == start } }
        var damaged: [BackupDamage] = try lines.flatMap { try removeParts(in: $0, interrupt) }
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

    /// A merged file that is damaged goes instead of its parts, if they are all there: it would hide them.
    private func removeParts(in line: BackupLine, _ interrupt: () throws -> Void) throws -> [BackupDamage] {
        var damaged: [BackupDamage] = []
        for whole in line.superseded.isEmpty ? [] : line.chain {
            var needless: [BackupName] = line.superseded.filter { whole.holds($0.revision) }
            if needless.isEmpty { continue }
            do { try line.open(whole).read { _ in try interrupt() } } catch let damage as BackupDamage {
                damaged.append(damage)
                let count: Int64 = needless.reduce(0) { $0 + $1.revision - $1.firstRevision + 1 }
                needless = count == whole.revision - whole.firstRevision + 1 ? [whole] : []
            }
            for path in needless.flatMap(line.storedPaths) { try line.location.store.remove(path) }
        }
        return damaged
    }

    /// The headers of the files that follow each other within each minute.
    private func minutes(of line: BackupLine, before end: Int64, _ interrupt: () throws -> Void) throws
        -> [[BackupHeader]]
    {
        var groups: [[BackupHeader]] = []
        for file in line.chain where file.kind == .changes && file.revision > done[line.start] ?? 0 {
            try interrupt()
            guard let header = try? line.open(file).header else { continue }
            let minute: Int64 = header.position.runTime / Self.span
            if minute >= end || header.position.recipients != recipients { break }
            if let last = groups.last?.last?.position, last.runTime / Self.span == minute,
                last.chain == header.chainBefore
            {
                groups[groups.count - 1].append(header)
            } else {
                groups.append([header])
            }
        }
        return groups
    }

    private func merge(
        _ group: [BackupHeader], of line: BackupLine, _ writer: BackupWriter, _ interrupt: () throws -> Void
    ) throws {
        guard group.count > 1, var merged = group.last else { return }
        (merged.firstRevision, merged.chainBefore) = (group[0].firstRevision, group[0].chainBefore)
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
