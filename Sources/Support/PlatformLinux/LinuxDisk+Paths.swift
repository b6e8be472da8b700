internal import CMartletFileSystem
internal import Glibc
package import Platform

extension LinuxDisk {
    /// Returns the absolute path, with `.`, `..` and symbolic links resolved as far as the path exists.
    package func absolutePath(_ path: String) -> String {
        if let resolved = realpath(path, nil) {
            defer { free(resolved) }
            return String(cString: resolved)
        }
        var parts: [Substring] = path.split(separator: "/").filter { $0 != "." }
        guard let last = parts.popLast() else { return path }
        let above: String = absolutePath((path.hasPrefix("/") ? "/" : "./") + parts.joined(separator: "/"))
        return above == "/" ? "/\(last)" : "\(above)/\(last)"
    }

    /// Gives `target` the owner and the permissions of `source`.
    package func copyAccess(from source: String, to target: String) throws(DiskError) {
        var status: stat = stat()
        guard stat(source, &status) == 0 else { throw lastError("stat", source) }
        // A network share with a fixed owner and mode may refuse even a call that changes nothing.
        var given: stat = stat()
        if stat(target, &given) == 0,
            (given.st_uid, given.st_gid, given.st_mode) == (status.st_uid, status.st_gid, status.st_mode)
        {
            return
        }
        // If this process already has the right user ID, `chown` could change only the group, and its failure is
        // harmless. Only root may give a file away, and only root's files would lock the owner out. Under a system call
        // filter, skip such a `chown` altogether, because a hardened systemd unit kills the process for it.
        let isOwn: Bool = status.st_uid == geteuid()
        guard isOwn && martlet_has_call_filter() || chown(target, status.st_uid, status.st_gid) == 0 || isOwn else {
            throw lastError("chown", target)
        }
        guard chmod(target, status.st_mode & 0o777) == 0 else { throw lastError("chmod", target) }
    }

    /// Whether a directory is on another file system than its parent. False for a symbolic link.
    package func isMountPoint(_ path: String) -> Bool {
        var own = stat()
        var parent = stat()
        return lstat(path, &own) == 0 && own.st_mode & S_IFMT == S_IFDIR && stat(path + "/..", &parent) == 0
            && own.st_dev != parent.st_dev
    }
}
