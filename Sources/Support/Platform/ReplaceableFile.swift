/// A file that another one of its directory can replace while both are open, on any file system.
///
/// On a local disk that is one rename. NFS and SMB first take an open target's name away, and a failure after that
/// loses the file. So there the file is set aside under a name that a restart finds, and no rename has a target.
///
/// Invariant: if `path` is missing, the file that was set aside with the highest number belongs there.
package struct ReplaceableFile {
    package struct Failure: Error, CustomStringConvertible {
        package let cause: DiskError
        /// Whether the former file is known to be in its place. Otherwise neither file may be written or removed.
        package let keepsFormer: Bool

        package var description: String { cause.description }
    }

    private let path: String
    private let disk: any Disk
    private let directory: String
    private let asidePrefix: String

    /// All files named `path.martlet-aside.NUMBER` count as set aside, and a replacement removes them.
    package init(_ path: String, on disk: any Disk) {
        self.path = path
        self.disk = disk
        directory = parent(of: path)
        asidePrefix = "\(path.split(separator: "/").last ?? "").martlet-aside."
    }

    /// Gives `successor` this file's name, durably. After a crash `putBack` leaves one of the two there.
    package func replace(by successor: String) throws(Failure) {
        let isLocal: Bool = disk.isLocal(directory)
        do throws(DiskError) { if !isLocal { try setAside() } } catch {
            throw Failure(cause: error, keepsFormer: (try? putBack()) != nil)
        }
        do throws(DiskError) { try disk.rename(successor, to: path) } catch {
            // Other errors can mean that only the answer was lost, and then the kernel's cache of names is wrong, too.
            let isRefusal: Bool = isLocal ? error.reason != .io : [.noSpace, .permissionDenied].contains(error.reason)
            throw Failure(
                cause: error,
                keepsFormer: isRefusal && (try? disk.exists(successor)) == true && (try? putBack()) != nil)
        }
        do throws(DiskError) { try disk.syncDirectory(directory) } catch {
            throw Failure(cause: error, keepsFormer: false)
        }
        removeReplaced()
    }

    /// Where the file is after a replacement that has not finished; nil if it is in its place, or there is none.
    package func asidePath() throws(DiskError) -> String? {
        guard try !disk.exists(path), try disk.exists(directory) else { return nil }
        return try asideNumbers().max().map(asidePath(number:))
    }

    /// What a tool says of a replacement that has not finished; nil if there is none.
    package var interruption: String? {
        (try? asidePath()).map { "\(path) was being replaced, and is now \($0): if no process uses it, rename it back" }
    }

    /// Undoes a replacement that has not finished. The caller holds the lock of the file that was set aside.
    package func putBack() throws(DiskError) {
        guard let aside = try asidePath() else { return }
        try disk.rename(aside, to: path)
        try disk.syncDirectory(directory)
    }

    /// Removes the files that were set aside, once the one in place is durable. The next call repeats what fails.
    package func removeReplaced() {
        guard let numbers = try? asideNumbers(), !numbers.isEmpty else { return }
        for number in numbers { try? disk.remove(asidePath(number: number)) }
        try? disk.syncDirectory(directory)
    }

    /// Takes a new number: on SMB a removed file keeps its name while it has readers.
    private func setAside() throws(DiskError) {
        guard try disk.exists(path) else { return }
        try disk.rename(path, to: asidePath(number: (asideNumbers().max() ?? 0) + 1))
    }

    private func asidePath(number: Int) -> String { "\(directory)/\(asidePrefix)\(number)" }

    private func asideNumbers() throws(DiskError) -> [Int] {
        try disk.list(directory).filter { $0.hasPrefix(asidePrefix) }.compactMap { name in
            UInt32(name.dropFirst(asidePrefix.count)).map { Int($0) }
        }
    }
}
