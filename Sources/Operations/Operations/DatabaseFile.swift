internal import Base
internal import MartletBackend
package import MartletBolt
internal import MartletPlatformLinux
internal import MartletStreams
internal import Platform

/// Why an operation on files has not been carried out.
package struct OperationError: Error, Equatable, CustomStringConvertible {
    package let description: String

    package init(_ description: String) { self.description = description }
}

/// Receives the bytes done, and all of them.
package typealias Progress = (_ done: Int64, _ total: Int64) -> Void

/// A backend file that no server uses: that of a data directory, or a snapshot.
package struct DatabaseFile {
    package let path: String
    /// How long to wait for another process to release it; zero for ever.
    let lockTimeout: Duration
    let disk: LinuxDisk = LinuxDisk()

    package init(_ path: String, patience: Duration) {
        self.path = path
        self.lockTimeout = patience
    }

    package init(inDirectory directory: String, patience: Duration) {
        self.init("\(directory)/member/snap/db", patience: patience)
    }

    /// Address space for a file and its growth.
    package static func mapCapacity(for size: Int64) -> Int { max(64 << 30, Int(size) * 2) }

    /// Checks every page.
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

    /// - Parameter open: returns nil while the file is locked.
    func whenReleased<Opened>(_ open: (_ mapCapacity: Int) throws -> Opened?) throws -> Opened {
        let clock: LinuxClock = LinuxClock()
        let start: Instant = clock.now()
        while true {
            if let text = ReplaceableFile(path, on: disk).interruption { throw OperationError(text) }
            // Opening for writing would make a new database of a missing or empty file.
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
    /// For readers that need the pages in place, and would call such a file damaged.
    static func refuse(_ path: String) throws {
        // On SMB a locked file cannot be read. The caller's own lock or read gives the better error.
        guard let packing = try? ofFile(path) else { return }
        throw OperationError(
            "\(path) is \(packing == .age ? "encrypted" : "compressed"): `snapshot restore` takes it as it is; for "
                + "this command, unpack it with `\(packing.rawValue) -d`")
    }
}
