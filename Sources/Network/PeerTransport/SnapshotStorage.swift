package import Base
package import Platform

/// A function that checks the database file of a received snapshot with log index `index`, and throws if it cannot be
/// installed. It blocks on the disk.
package typealias DatabaseCheck = @Sendable (_ path: String, _ index: LogIndex) throws -> Void

/// Stores the databases that leaders send until the member installs them. The files are kept next to the raft
/// snapshots, and named by their index. All methods block on the disk.
package struct SnapshotStorage: Sendable {
    let disk: any Disk
    private let clock: any Clock
    let directory: String
    let check: DatabaseCheck

    /// - Parameter check: validates a received database before it gets its final name, `INDEX.snap.db`.
    package init(disk: any Disk, clock: any Clock, directory: String, check: @escaping DatabaseCheck) {
        self.disk = disk
        self.clock = clock
        self.directory = directory
        self.check = check
    }

    /// Creates a temporary file for an incoming database. A member removes leftover files of this kind when it starts.
    func create(_ number: Int) throws(DiskError) -> any DiskFile {
        try disk.open("\(directory)/tmp\(number)", .truncate)
    }

    /// Syncs the file, and returns how long that took.
    func sync(_ file: any DiskFile) throws(DiskError) -> Duration {
        let start = clock.now()
        try file.sync()
        return clock.now() - start
    }

    /// Checks a synced database file and, if it is valid, durably renames it to `INDEX.snap.db`, where the member looks
    /// for it.
    func finish(_ file: any DiskFile, index: UInt64) throws {
        try file.close()
        try check(file.path, LogIndex(index))
        try disk.rename(file.path, to: "\(directory)/\(Hexadecimal.padded(index)).snap.db")
        try disk.syncDirectory(directory)
    }

    /// Closes a synced database file, and leaves it under its temporary name.
    package func keep(_ file: any DiskFile) throws(DiskError) { try file.close() }

    func discard(_ file: any DiskFile) {
        // Ignore errors: a file that is left behind is removed at the next start.
        try? file.close()
        try? disk.remove(file.path)
    }
}
