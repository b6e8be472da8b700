internal import MartletPlatformLinux
internal import Platform

/// Where the files of a backup lie. Paths are `HISTORY/FILE`. Calls block, and several threads may make them.
package protocol FileStore: Sendable {
    /// The directory or the URL.
    var name: String { get }
    /// The paths in all histories.
    func list() throws -> [String]
    /// The same with their bytes.
    func sizes() throws -> [String: Int64]
    /// - Throws: `BackupDamage` if the file is missing or cannot be read, also from the source; another error if the
    ///   store cannot be asked.
    func open(_ path: String) throws -> any ByteSource
    /// The file appears when it is whole and durable.
    /// - Parameter size: about as many bytes as there will be.
    func write(_ source: any ByteSource, size: Int64, to path: String) throws
    /// A missing file is no error.
    func remove(_ path: String) throws
}

package struct DirectoryStore: FileStore {
    package let name: String

    private var wasMountPoint: Bool = false

    package init(_ directory: String) { name = directory }

    /// Creates a missing directory.
    package init(creating directory: String) throws {
        name = directory
        try LinuxDisk().createDirectories(LinuxDisk().absolutePath(directory))
        wasMountPoint = LinuxDisk().isMountPoint(directory + "/.")
    }

    package func list() throws -> [String] {
        try LinuxDisk().list(name).flatMap { history -> [String] in
            guard BackupName.history(of: history) != nil else { return [] }
            do throws(DiskError) { return try LinuxDisk().list("\(name)/\(history)").map { "\(history)/\($0)" } } catch
            {
                // The retention of a running backup has removed it.
                guard error.reason == .notFound else { throw error }
                return []
            }
        }
    }

    package func sizes() throws -> [String: Int64] {
        var sizes: [String: Int64] = [:]
        for path in try list() {
            do throws(DiskError) { sizes[path] = try LinuxDisk().open("\(name)/\(path)", .read).size() } catch {
                // It has been removed or renamed since the listing.
                guard error.reason == .notFound else { throw error }
            }
        }
        return sizes
    }

    package func open(_ path: String) throws -> any ByteSource {
        do { return try FileSource("\(name)/\(path)") } catch let error as DiskError {
            throw BackupDamage(path: "\(name)/\(path)", reason: error.reason.text, isMissing: error.reason == .notFound)
        }
    }

    package func write(_ source: any ByteSource, size: Int64, to path: String) throws {
        let (disk, target): (LinuxDisk, String) = (LinuxDisk(), "\(name)/\(path)")
        // Not the store itself: it may be a file system that has been unmounted.
        guard try disk.exists(name) else { throw OperationError("\(name) does not exist") }
        guard !wasMountPoint || disk.isMountPoint(name + "/.") else { throw OperationError("\(name) is not mounted") }
        try disk.createDirectories(parent(of: target))
        do {
            let file: any DiskFile = try disk.open(target + ".part", .truncate)
            var offset: Int64 = 0
            while case let piece = try source.next(), !piece.isEmpty {
                try file.write(piece.span.bytes, at: offset)
                offset += Int64(piece.count)
            }
            try file.sync()
            try file.close()
            try disk.rename(file.path, to: target)
        } catch {
            try? disk.remove(target + ".part")
            throw error
        }
        try disk.syncDirectory(parent(of: target))
    }

    package func remove(_ path: String) throws {
        do throws(DiskError) { try LinuxDisk().remove("\(name)/\(path)") } catch {
            guard error.reason == .notFound else { throw error }
        }
    }
}

/// A backup to read from.
package struct BackupLocation: Sendable {
    package let store: any FileStore
    package let identities: [AgeIdentity]

    package init(_ store: any FileStore, identities: [AgeIdentity] = []) {
        (self.store, self.identities) = (store, identities)
    }

    package init(directory: String) { self.init(DirectoryStore(directory)) }

    /// By history, and then by their last revisions.
    package func lines() throws -> [BackupLine] {
        let listed: [String] = try store.list()
        let first: [BackupLine] = BackupLine.all(listed, at: self)
        let hasGap: Bool =
            zip(first, first.dropFirst()).contains { $0.start == $1.start }
            || first.contains { line in
                zip(line.chain, line.chain.dropFirst()).contains { $0.revision + 1 < $1.firstRevision }
            }
        guard hasGap else { return first }
        // A listing may miss a file that is added meanwhile, and see a later one. So may the second, behind the first.
        let (known, ends): (Set<String>, [Int64: Int64]) = (
            Set(listed), Dictionary(first.map { ($0.start, $0.lastRevision) }, uniquingKeysWith: max)
        )
        let second: [String] = try store.list().filter { path in
            if known.contains(path) { return true }
            guard let file = BackupName.file(of: path), let end = BackupName.history(of: path).flatMap({ ends[$0] })
            else { return false }
            return file.kind != .snapshot && file.firstRevision <= end
        }
        return try BackupLine.folding(BackupLine.all(second, at: self))
    }
}
