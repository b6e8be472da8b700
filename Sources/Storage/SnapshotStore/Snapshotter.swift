package import Base
package import Platform
package import RaftCore

/// Saves, loads and purges the raft snapshot files of a member, in etcd's format: one file for each snapshot, named by
/// term and index.
///
/// A `Snapshotter` has no mutable state, so any thread may use it, but only one thread at a time may save or purge.
package struct Snapshotter: Sendable {
    /// The size and the durations of one save, for metrics.
    package struct SaveStatistics: Sendable, Equatable {
        package var bytes: Int
        package var writeDuration: Duration
        package var syncDuration: Duration
    }

    /// A snapshot file that could not be read at start-up, for the caller to log.
    package struct Broken: Sendable, Equatable {
        package var file: String
        package var reason: SnapshotError
        /// The file's new path, or nil if renaming it failed. `renameFailure` then has the reason.
        package var renamedTo: String?
        package var renameFailure: DiskError?
    }

    package let directory: String
    private let disk: any Disk
    private let clock: any Clock

    /// - Parameter directory: `member/snap`; must exist before the first call.
    package init(disk: any Disk, clock: any Clock, directory: String) {
        precondition(!directory.isEmpty, "an empty path would be the root directory")
        self.disk = disk
        self.clock = clock
        self.directory = directory
    }

    // MARK: Writing

    /// Writes a non-empty snapshot, and makes the file and its name durable. A failure leaves no file. The snapshot's
    /// record in the write-ahead log must be written after this call.
    @discardableResult
    package func save(_ snapshot: Snapshot) throws(SnapshotError) -> SaveStatistics {
        precondition(!snapshot.isEmpty, "an empty snapshot is not saved")
        precondition(snapshot.metadata.term > .zero, "an entry without a term cannot have been committed")
        let path = join(Snapshotter.fileName(snapshot.metadata))
        let bytes = SnapshotFile.encode(snapshot)
        return try onDisk { () throws(DiskError) in
            let start = clock.now()
            do throws(DiskError) {
                let file = try disk.open(path, .truncate)
                try file.write(bytes.span.bytes, at: 0)
                let written = clock.now()
                try file.sync()
                try file.close()
                // etcd does not sync the directory; then a crash may lose the name while the log refers to it.
                try disk.syncDirectory(directory)
                let end = clock.now()
                return SaveStatistics(
                    bytes: bytes.count, writeDuration: written - start, syncDuration: end - written)
            } catch {
                try? disk.remove(path)
                throw error
            }
        }
    }

    // MARK: Reading

    /// The names of the snapshot files, newest first: by term, then index.
    package func list() throws(SnapshotError) -> [String] {
        try names().filter { $0.hasSuffix(".snap") }.reversed()
    }

    /// Reads and decodes the snapshot file `name` of the directory.
    package func load(_ name: String) throws(SnapshotError) -> Snapshot {
        let path = join(name)
        let bytes = try onDisk { () throws(DiskError) in
            let file = try disk.open(path, .read)
            return try file.read(at: 0, count: Int(try file.size()))
        }
        return try SnapshotFile.decode(bytes, file: path)
    }

    /// Returns the newest snapshot that can be read and satisfies `isValid`. Unreadable files are reported and renamed
    /// to `<name>.broken`, so that the next start ignores them. Files that only fail `isValid` are left in place.
    /// - Parameter isValid: whether the write-ahead log has a record of the snapshot; see
    ///   `WriteAheadLog.validSnapshots`.
    package func loadNewest(
        where isValid: (SnapshotMetadata) -> Bool = { _ in true }
    ) throws(SnapshotError) -> (snapshot: Snapshot?, broken: [Broken]) {
        var broken: [Broken] = []
        for name in try list() {
            do throws(SnapshotError) {
                let snapshot = try load(name)
                if isValid(snapshot.metadata) { return (snapshot, broken) }
            } catch {
                broken.append(setAside(name, error))
            }
        }
        return (nil, broken)
    }

    private func setAside(_ name: String, _ reason: SnapshotError) -> Broken {
        let path = join(name)
        do throws(DiskError) {
            try disk.rename(path, to: path + ".broken")
            return Broken(file: path, reason: reason, renamedTo: path + ".broken")
        } catch {
            return Broken(file: path, reason: reason, renameFailure: error)
        }
    }

    // MARK: Names

    static func fileName(_ metadata: SnapshotMetadata) -> String {
        "\(Hexadecimal.padded(metadata.term.rawValue))-\(Hexadecimal.padded(metadata.index.rawValue)).snap"
    }

    /// The path of the database that a leader sent with the snapshot at `index`, before it replaces the member's own.
    package func databasePath(_ index: LogIndex) -> String {
        let name = "\(Hexadecimal.padded(index.rawValue)).snap.db"
        assert(name.utf8.count == Snapshotter.databaseNameLength, "\(name) would never be removed")
        return join(name)
    }

    /// The length of the name of a received database, in bytes.
    static let databaseNameLength = 24

    func names() throws(SnapshotError) -> [String] {
        try onDisk { () throws(DiskError) in try disk.list(directory) }
    }

    func join(_ name: String) -> String { directory + "/" + name }

    /// Removes the named files of the directory.
    func remove(_ names: some Collection<String>) throws(SnapshotError) -> [String] {
        precondition(!names.contains("db"), "the backend file is never removed")
        assert(names.allSatisfy { !$0.contains("/") }, "names, not paths")
        try onDisk { () throws(DiskError) in
            for name in names { try disk.remove(join(name)) }
            if !names.isEmpty { try disk.syncDirectory(directory) }
        }
        return names.map(join)
    }
}

/// Runs disk calls and converts their errors.
func onDisk<R>(_ body: () throws(DiskError) -> R) throws(SnapshotError) -> R {
    do throws(DiskError) {
        return try body()
    } catch {
        throw .disk(error)
    }
}
