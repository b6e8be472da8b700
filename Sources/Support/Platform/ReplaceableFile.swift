/// Replaces a file with another file of the same directory while both are open, on any file system. Call
/// `replace(by:)`, and after a crash call `putBack()`.
///
/// On a local disk the replacement is one rename. NFS and SMB first unlink an open target, and a failure after that
/// loses the file. So on those the old file is first *set aside*, under a name that a restart finds, and no rename
/// overwrites a file.
///
/// Invariant: if `path` is missing, the set-aside file with the highest number belongs at `path`.
package struct ReplaceableFile {
    package struct Failure: Error, CustomStringConvertible {
        package let cause: DiskError
        /// Whether the file that was to be replaced is known to be still at its path. If not, neither it nor its
        /// replacement may be written or removed.
        package let keepsFormer: Bool

        package var description: String { cause.description }
    }

    private let path: String
    private let disk: any Disk
    private let directory: String
    private let asidePrefix: String

    /// Any file named `<path>.martlet-aside.<number>` is taken for an old version of this file, and a replacement
    /// removes it.
    package init(_ path: String, on disk: any Disk) {
        self.path = path
        self.disk = disk
        directory = parent(of: path)
        asidePrefix = "\(path.split(separator: "/").last ?? "").martlet-aside."
    }

    /// Durably renames `successor` to this file's path. After a crash, call `putBack`: the path then holds either the
    /// old or the new file.
    package func replace(by successor: String) throws(Failure) {
        let isLocal: Bool = disk.isLocal(directory)
        do throws(DiskError) { if !isLocal { try setAside() } } catch {
            throw Failure(cause: error, keepsFormer: (try? putBack()) != nil)
        }
        do throws(DiskError) { try disk.rename(successor, to: path) } catch {
            // Only some errors prove that the rename did not happen. With the others, the file server may have renamed
            // the file and its reply been lost. The kernel's name cache is then wrong, too.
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

    /// Returns the path to which an unfinished replacement has moved the file; nil if the file is at its own path, or
    /// does not exist.
    package func asidePath() throws(DiskError) -> String? {
        guard try !disk.exists(path), try disk.exists(directory) else { return nil }
        return try asideNumbers().max().map(asidePath(number:))
    }

    /// The message that a command-line tool prints about an unfinished replacement; nil if there is no such
    /// replacement.
    package var interruption: String? {
        (try? asidePath()).map { "\(path) was being replaced, and is now \($0): if no process uses it, rename it back" }
    }

    /// Undoes an unfinished replacement by renaming the old file back to its path. The caller must hold the lock on the
    /// old file.
    package func putBack() throws(DiskError) {
        guard let aside = try asidePath() else { return }
        try disk.rename(aside, to: path)
        try disk.syncDirectory(directory)
    }

    /// Removes the old versions of the file, which replacements have renamed. Call this once the file at `path` is
    /// durable. Errors are ignored, and the next call retries.
    package func removeReplaced() {
        guard let numbers = try? asideNumbers(), !numbers.isEmpty else { return }
        for number in numbers { try? disk.remove(asidePath(number: number)) }
        try? disk.syncDirectory(directory)
    }

    /// Moves the file out of the way by adding a numbered suffix to its name. The number must be new, because on SMB a
    /// removed file keeps its name while it has readers.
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
