internal import Base
internal import MartletBackend
package import MartletBolt
internal import MartletPlatformLinux
internal import MartletStreams
internal import Platform

/// The error for an operation on files that could not be carried out, with a message for the operator.
package struct OperationError: Error, Equatable, CustomStringConvertible {
    package let description: String

    package init(_ description: String) { self.description = description }
}

/// A callback that reports the progress of a long operation: the bytes done so far, and the total.
package typealias Progress = (_ done: Int64, _ total: Int64) -> Void

/// A backend file that no server is using: the database of a data directory, or a snapshot. The offline commands
/// inspect and change such files through this type.
package struct DatabaseFile {
    package let path: String
    /// How long to wait for another process to release the file's lock. Zero means to wait forever.
    let lockTimeout: Duration
    let disk: LinuxDisk = LinuxDisk()

    package init(_ path: String, lockTimeout: Duration) {
        self.path = path
        self.lockTimeout = lockTimeout
    }

    package init(inDirectory directory: String, lockTimeout: Duration) {
        self.init("\(directory)/member/snap/db", lockTimeout: lockTimeout)
    }

    /// Returns how much address space to map for a file of `size` bytes, including its growth.
    package static func mapCapacity(for size: Int64) -> Int { max(64 << 30, Int(size) * 2) }

    /// Opens the database, which checks every page.
    package func open(writing: Bool = false) throws -> Database {
        let database: Database = try whenReleased { capacity in
            var options: Database.Options = Database.Options()
            options.readOnly = !writing
            options.mapCapacity = capacity
            do throws(BoltError) { return try Database.open(path, on: disk, options: options) } catch {
                // Swift 6.2, which compiles for arm64, crashes on `catch .locked`.
                guard case .locked = error else { throw error }
                return nil
            }
        }
        let version: ReadTransaction = try database.beginRead()
        defer { version.close() }
        guard try version.bucket(BackendBucket.key.nameBytes) != nil,
            try version.bucket(BackendBucket.meta.nameBytes) != nil
        else { throw OperationError("\(path) is a bbolt file, but no database of etcd or Martlet") }
        return database
    }

    func openBackend(writing: Bool = false) throws -> BackendFile {
        try whenReleased { capacity in
            var options: BackendFile.Options = BackendFile.Options()
            options.isReadOnly = !writing
            options.mapCapacity = capacity
            do throws(BackendError) {
                return try BackendFile.openUntouched(path, on: disk, options: options)
            } catch {
                guard case .locked = error else { throw error }
                return nil
            }
        }
    }

    /// Calls `open` until the file is no longer locked by another process, or `lockTimeout` has passed.
    /// - Parameter open: returns nil while the file is locked.
    func whenReleased<Opened>(_ open: (_ mapCapacity: Int) throws -> Opened?) throws -> Opened {
        let clock: LinuxClock = LinuxClock()
        let start: Instant = clock.now()
        while true {
            if let text = ReplaceableFile(path, on: disk).interruption { throw OperationError(text) }
            // The size is checked first, because opening a missing or empty file for writing would create a new
            // database.
            let size: Int64 = try disk.open(path, .read).size()
            guard size > 0 else { throw OperationError("\(path) is empty") }
            try Packing.refuse(path)
            if let opened = try open(Self.mapCapacity(for: size)) { return opened }
            guard lockTimeout == .zero || clock.now() - start < lockTimeout else {
                throw OperationError("\(path) is in use by another process (timeout); stop the server first")
            }
            Parker().park(until: clock.now() + .milliseconds(50))
        }
    }
}

extension Packing {
    /// Throws a helpful error if the file is compressed or encrypted. Readers that access pages in place call this
    /// first, because they would report such a file as damaged.
    static func refuse(_ path: String) throws {
        // On SMB a locked file cannot be read. The caller's own lock or read gives the better error.
        guard let packing = try? ofFile(path) else { return }
        throw OperationError(
            "\(path) is \(packing == .age ? "encrypted" : "compressed"): `snapshot restore` takes it as it is; for "
                + "this command, unpack it with `\(packing.rawValue) -d`")
    }
}
