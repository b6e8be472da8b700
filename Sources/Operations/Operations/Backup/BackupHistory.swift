internal import Base
internal import MartletPlatformLinux
internal import Platform

/// The snapshots and changes of one unbroken line of revisions, as the names of their files give them.
package struct BackupHistory: Sendable {
    package struct Snapshot: Equatable, Sendable {
        package let revision: Int64
        package let time: Int64

        package var name: BackupName { .snapshot(revision: revision, time: time) }
    }

    package let start: Int64
    let path: String
    /// Both oldest first.
    package private(set) var snapshots: [Snapshot] = []
    package private(set) var changes: [ClosedRange<Int64>] = []

    package var name: String { "\(BackupName.history(start: start))" }
    /// Whether it can be restored or not; 0 without files.
    package var lastRevision: Int64 { max(changes.last?.upperBound ?? 0, snapshots.last?.revision ?? 0) }

    /// When the backup received the last of it, as far as its files can be read.
    var endTime: Int64 {
        max(snapshots.last?.time ?? 0, changes.last.flatMap { try? open(.changes($0)) }?.header.position.time ?? 0)
    }

    /// Oldest first. Other files in the directory are ignored.
    package static func all(in directory: String) throws -> [BackupHistory] {
        try LinuxDisk().list(directory).compactMap { name in
            guard case .history(let start)? = BackupName(name) else { return nil }
            do throws(DiskError) {
                let first: BackupHistory = try BackupHistory(start, at: "\(directory)/\(name)")
                guard first.hasGap else { return first }
                // A listing may miss a file that is added meanwhile, and see a later one.
                var second: BackupHistory = try BackupHistory(start, at: first.path)
                second.changes.removeAll { $0.lowerBound > first.lastRevision }
                return second
            } catch {
                // The retention of a running backup has removed it.
                guard error.reason == .notFound else { throw error }
                return nil
            }
        }
    }

    private init(_ start: Int64, at path: String) throws(DiskError) {
        (self.start, self.path) = (start, path)
        for name in try LinuxDisk().list(path) {
            switch BackupName(name) {
            case .snapshot(let revision, let time): snapshots.append(Snapshot(revision: revision, time: time))
            case .changes(let range): changes.append(range)
            case .history, nil: break
            }
        }
        snapshots.sort { ($0.revision, $0.time) < ($1.revision, $1.time) }
        changes.sort { $0.lowerBound < $1.lowerBound }
    }

    private var hasGap: Bool { zip(changes, changes.dropFirst()).contains { $0.upperBound + 1 < $1.lowerBound } }

    /// The files of changes that continue `revision` without a gap.
    func changes(after revision: Int64) -> [ClosedRange<Int64>] {
        var (found, reached): ([ClosedRange<Int64>], Int64) = ([], revision)
        for range in changes where range.contains(reached + 1) {
            found.append(range)
            reached = range.upperBound
        }
        return found
    }

    /// The last revision to which the files of changes lead from `revision`.
    func reach(from revision: Int64) -> Int64 { changes(after: revision).last?.upperBound ?? revision }

    /// Names what is missing behind a revision that is not the last.
    func gap(after revision: Int64) -> BackupDamage {
        let next: Int64? = changes.first { $0.lowerBound > revision }?.lowerBound
        let range: ClosedRange<Int64> = revision + 1...max(revision + 1, next.map { $0 - 1 } ?? lastRevision)
        return BackupDamage(
            path: path(of: .changes(range)), reason: "it is missing, or several files with these revisions are")
    }

    func path(of file: BackupName) -> String { "\(path)/\(file)" }

    /// Opens a file, and checks that it is what its name and its place say.
    func open(_ name: BackupName) throws(BackupDamage) -> BackupFile {
        let file: BackupFile = try BackupFile(path(of: name))
        guard file.header.history == start else { throw file.damage("it belongs to another history") }
        guard file.header.name == name else { throw file.damage("it was written under another name") }
        return file
    }
}
