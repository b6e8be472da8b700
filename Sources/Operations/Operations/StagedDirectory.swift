internal import MartletMemberCore
internal import MartletMemberRuntime
package import MartletPlatformLinux
package import Platform

package func parent(of path: String) -> String {
    guard let slash = path.lastIndex(of: "/") else { return "." }
    return slash == path.startIndex ? "/" : String(path[..<slash])
}

/// A directory that is filled under another name and gets its own when it is complete.
///
/// One that exists may be a mount point, so it is filled in a directory inside it. What a killed process has left is
/// removed by the next one.
struct StagedDirectory {
    private static let mark: String = MemberConfiguration.unfinishedRestore

    /// Where to write.
    let path: String
    private let target: String
    private let isInside: Bool
    /// Held while the directory is filled.
    private let lock: any DiskFile
    private let disk: LinuxDisk = LinuxDisk()

    /// - Parameter target: missing, or empty but for `lost+found`.
    init(for target: String, flag: String) throws {
        self.target = target
        isInside = try disk.exists(target)
        if isInside, try !disk.list(target).allSatisfy(["lost+found", Self.mark].contains) {
            throw OperationError("\(flag) \(target.debugDescription) not empty; move it away, or name another one")
        }
        path = isInside ? "\(target)/\(Self.mark)" : target + Self.mark
        try disk.createDirectories(path)
        lock = try disk.open("\(path)/.lock", .create)
        do throws(DiskError) { try lock.lock(.flock) } catch {
            throw OperationError("another process is restoring \(target): \(error)")
        }
        for name in try disk.list(path) where name != ".lock" { try disk.removeTree("\(path)/\(name)") }
    }

    /// The caller has synced what it has written below `path`.
    func publish() throws {
        try disk.remove(lock.path)
        if isInside {
            // A server looks for `member`, so that comes last.
            let names: [String] = try disk.list(path)
            for name in names.filter({ $0 != "member" }) + names.filter({ $0 == "member" }) {
                try disk.rename("\(path)/\(name)", to: "\(target)/\(name)")
            }
            try disk.remove(path)
        } else {
            try disk.syncDirectory(path)
            try disk.rename(path, to: target)
        }
        try disk.syncDirectory(isInside ? target : parent(of: target))
    }

    func discard() { try? disk.removeTree(path) }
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
