package import Platform

#if canImport(Glibc)
    internal import Glibc
#else
    internal import Musl
#endif

/// Reads small files, such as certificates and the resolver's settings.
package enum SystemFiles {
    /// The file's first bytes, up to `limit`.
    package static func read(_ path: String, limit: Int) throws(DiskError) -> [UInt8] {
        let descriptor: Int32 = open(path, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { throw lastError("open", path) }
        defer { close(descriptor) }
        var (bytes, piece): ([UInt8], [UInt8]) = ([], [UInt8](repeating: 0, count: 64 << 10))
        while bytes.count < limit {
            let count: Int = pread(descriptor, &piece, min(piece.count, limit - bytes.count), off_t(bytes.count))
            if count == 0 { break }
            if count > 0 { bytes += piece[..<count] } else if errno != EINTR { throw lastError("read", path) }
        }
        return bytes
    }

    /// Follows symbolic links.
    package static func stamp(_ path: String) throws(DiskError) -> FileStamp {
        var status = stat()
        guard stat(path, &status) == 0 else { throw lastError("stat", path) }
        // A file may have any time, and only equality counts.
        func nanoseconds(_ time: timespec) -> Int64 { Int64(time.tv_sec) &* 1_000_000_000 &+ Int64(time.tv_nsec) }
        var stamp = FileStamp(
            inode: UInt64(status.st_ino), size: Int64(status.st_size), modified: nanoseconds(status.st_mtim))
        stamp.changed = nanoseconds(status.st_ctim)
        return stamp
    }

    package static func list(_ directory: String) throws(DiskError) -> [String] {
        guard let stream = opendir(directory) else { throw lastError("open", directory) }
        defer { closedir(stream) }
        var names: [String] = []
        while true {
            errno = 0
            guard let entry = readdir(stream) else { break }
            // SAFETY: d_name is a zero-terminated string inside the entry, which lives until the next readdir.
            let name = withUnsafePointer(to: &entry.pointee.d_name) { tuple in
                tuple.withMemoryRebound(to: CChar.self, capacity: 256) { String(cString: $0) }
            }
            if name != "." && name != ".." { names.append(name) }
        }
        guard errno == 0 else { throw lastError("readdir", directory) }
        // Swift compares strings by the Unicode scalars of their normal form; file names are bytes.
        return names.sorted { $0.utf8.lexicographicallyPrecedes($1.utf8) }
    }
}
