internal import MartletBackend
package import MartletPlatformLinux
package import Platform

/// A directory that is filled under a temporary name, and gets its final name only when it is complete. Write to
/// `path`, and then call `publish` or `discard`.
///
/// A target directory that already exists may be a mount point, so the temporary directory is then created inside it.
/// If a process is killed, the next one removes its leftovers.
struct StagedDirectory {
    private static let mark: String = DirectoryMarker.unfinishedRestore

    /// The temporary directory that the caller writes to.
    let path: String
    /// The directory that contains `path` and the lock file. The lock file is outside `path`, because SMB cannot rename
    /// a directory that has an open file.
    private let staging: String
    private let target: String
    private let isInside: Bool
    /// The lock file, which stays locked while the directory is filled, to keep other processes out.
    private let lock: any DiskFile
    private let disk: LinuxDisk = LinuxDisk()

    /// Creates and locks the temporary directory for `target`.
    /// - Parameter target: the final directory. It must be missing, or empty except for `lost+found`.
    init(for target: String, flag: String) throws {
        self.target = target
        isInside = try disk.exists(target)
        staging = isInside ? "\(target)/\(Self.mark)" : target + Self.mark
        path = staging + "/content"
        try Self.checkEmpty(target, flag: flag)
        try disk.createDirectories(staging)
        lock = try disk.open("\(staging)/.lock", .create)
        do throws(DiskError) { try lock.lock(.flock) } catch {
            guard error.reason == .locked else { throw error }
            throw OperationError("another process is restoring \(target): \(error)")
        }
        // The target is checked again under the lock, because another process may have filled it meanwhile.
        do { try Self.checkEmpty(target, flag: flag) } catch {
            discard()
            throw error
        }
        try clear()
        try disk.createDirectory(path)
    }

    private static func checkEmpty(_ target: String, flag: String) throws {
        if try LinuxDisk().exists(target), try !LinuxDisk().list(target).allSatisfy(["lost+found", mark].contains) {
            throw OperationError("\(flag) \(target.debugDescription) not empty; move it away, or name another one")
        }
    }

    /// Moves the content to the target directory. The caller must have synced and closed what it has written below
    /// `path`.
    func publish() throws {
        if isInside {
            // The directory `member` is moved last, because a server takes it as the sign of an existing member.
            let names: [String] = try disk.list(path)
            for name in names.filter({ $0 != "member" }) + names.filter({ $0 == "member" }) {
                try disk.rename("\(path)/\(name)", to: "\(target)/\(name)")
            }
        } else {
            try disk.syncDirectory(path)
            try disk.rename(path, to: target)
        }
        // While the staging directory exists, a server refuses to bootstrap an empty member. So it must not be removed
        // before the moved files are durable.
        try disk.syncDirectory(parent(of: staging))
        try removeStaging()
        try disk.syncDirectory(parent(of: staging))
    }

    func discard() { try? removeStaging() }

    private func clear() throws(DiskError) {
        for name in try disk.list(staging) where name != ".lock" { try disk.removeTree("\(staging)/\(name)") }
    }

    private func removeStaging() throws(DiskError) {
        // This call throws if the lock file is closed already. The staging directory may then belong to another
        // process.
        _ = try lock.size()
        try clear()
        // On NFS and SMB a removed file stays in its directory while it is open.
        try lock.close()
        try disk.remove(lock.path)
        try disk.remove(staging)
    }
}

extension LinuxDisk {
    package func createDirectories(_ path: String) throws(DiskError) {
        if try exists(path) { return }
        try createDirectories(parent(of: path))
        try createDirectory(path)
        try syncDirectory(parent(of: path))
    }

    /// Removes a file, or a directory with all its content. Symbolic links are removed like files, and are not
    /// followed.
    package func removeTree(_ path: String) throws(DiskError) {
        do { try remove(path) } catch {
            guard error.reason == .directoryNotEmpty else { throw error }
            for name in try list(path) { try removeTree("\(path)/\(name)") }
            try remove(path)
        }
    }
}
