package import MartletBackupFormat
internal import MartletOperations
internal import MartletPlatformLinux
package import MartletStreams
package import Platform

/// A `FileStore` that keeps a backup's files in a directory of a local or mounted file system.
package struct DirectoryStore: FileStore {
    package let name: String

    private var wasMountPoint: Bool = false

    package init(_ directory: String) { name = directory }

    /// Creates the store, and also its directory if that is missing.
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
                // A running backup may have removed the history's directory as expired since the listing.
                guard error.reason == .notFound else { throw error }
                return []
            }
        }
    }

    package func sizes() throws -> [String: Int64] {
        var sizes: [String: Int64] = [:]
        for path in try list() {
            do throws(DiskError) { sizes[path] = try LinuxDisk().open("\(name)/\(path)", .read).size() } catch {
                // The file may have been removed or renamed since the listing.
                guard error.reason == .notFound else { throw error }
            }
        }
        return sizes
    }

    package func open(_ path: String) throws -> any ByteSource {
        do { return try FileSource("\(name)/\(path)") } catch let error as DiskError {
            throw BackupDamage(error, of: "\(name)/\(path)")
        }
    }

    package func write(_ source: any ByteSource, size: Int64, to path: String) throws {
        let disk = LinuxDisk()
        let target = "\(name)/\(path)"
        // The store's own directory is never created here, because it may be on a file system that has been unmounted.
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

extension BackupLocation {
    package init(directory: String) { self.init(DirectoryStore(directory)) }
}

extension DiskError: StoreFailure {
    package var isPermanent: Bool { [.permissionDenied, .readOnlyFileSystem, .notADirectory].contains(reason) }
}
