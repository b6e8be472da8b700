internal import MartletMemberCore
internal import MartletMemberRuntime
package import MartletPlatformLinux
package import Platform

/// A directory that is filled under another name and gets its own when it is complete.
///
/// One that exists may be a mount point, so it is filled in a directory inside it. What a killed process has left is
/// removed by the next one.
struct StagedDirectory {
    private static let mark: String = MemberConfiguration.unfinishedRestore

    /// Where to write.
    let path: String
    /// Holds `path` and, beside it, the lock: SMB renames no directory that has an open file.
    private let staging: String
    private let target: String
    private let isInside: Bool
    /// Held while the directory is filled.
    private let lock: any DiskFile
    private let disk: LinuxDisk = LinuxDisk()

    /// - Parameter target: missing, or empty but for `lost+found`.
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
        // The former holder of the lock may have finished meanwhile.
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

    /// The caller has synced and closed what it has written below `path`.
    func publish() throws {
        if isInside {
            // A server looks for `member`, so that comes last.
            let names: [String] = try disk.list(path)
            for name in names.filter({ $0 != "member" }) + names.filter({ $0 == "member" }) {
                try disk.rename("\(path)/\(name)", to: "\(target)/\(name)")
            }
        } else {
            try disk.syncDirectory(path)
            try disk.rename(path, to: target)
        }
        // The mark keeps a server from founding an empty member, so it must not go before the content is durable.
        try disk.syncDirectory(parent(of: staging))
        try removeStaging()
        try disk.syncDirectory(parent(of: staging))
    }

    func discard() { try? removeStaging() }

    private func clear() throws(DiskError) {
        for name in try disk.list(staging) where name != ".lock" { try disk.removeTree("\(staging)/\(name)") }
    }

    private func removeStaging() throws(DiskError) {
        // This fails once the lock is closed: the directory may be another process's then.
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

    /// Does not follow links: `remove` takes them like files.
    package func removeTree(_ path: String) throws(DiskError) {
        do { try remove(path) } catch {
            guard error.reason == .directoryNotEmpty else { throw error }
            for name in try list(path) { try removeTree("\(path)/\(name)") }
            try remove(path)
        }
    }
}
