package import Platform
internal import Synchronization

#if canImport(Glibc)
    internal import Glibc
#else
    internal import Musl
#endif

/// Reads small files, such as certificates and the resolver's settings.
package enum SystemFiles {
    /// Identifies a pipe or another non-regular file. It includes the inode, because the path may be reused for another
    /// pipe.
    private struct Pipe: Hashable {
        var path: String
        var inode: UInt64
    }

    /// The contents already read from each pipe. A second read would find the pipe empty, or wait for ever for a
    /// writer.
    private static let pipes: Mutex<[Pipe: [UInt8]]> = Mutex([:])

    /// Returns the first `limit` bytes of a file. A non-regular file, such as a pipe, is read only once per process and
    /// then cached.
    package static func read(_ path: String, limit: Int) throws(DiskError) -> [UInt8] {
        let status: stat = try status(of: path)
        if isRegular(status) { return try readToEnd(path, limit: limit) }
        let pipe: Pipe = Pipe(path: path, inode: UInt64(status.st_ino))
        return try pipes.withLock { known throws(DiskError) in
            if let bytes = known[pipe] { return bytes }
            let bytes: [UInt8] = try readToEnd(path, limit: limit)
            known[pipe] = bytes
            return bytes
        }
    }

    private static func status(of path: String) throws(DiskError) -> stat {
        var status = stat()
        guard stat(path, &status) == 0 else { throw lastError("stat", path) }
        return status
    }

    private static func isRegular(_ status: stat) -> Bool { status.st_mode & S_IFMT == S_IFREG }

    private static func readToEnd(_ path: String, limit: Int) throws(DiskError) -> [UInt8] {
        let descriptor: Int32 = open(path, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { throw lastError("open", path) }
        defer { close(descriptor) }
        var bytes: [UInt8] = []
        var piece = [UInt8](repeating: 0, count: 64 << 10)
        while bytes.count < limit {
            let count: Int = readBytes(descriptor, &piece, min(piece.count, limit - bytes.count))
            if count == 0 { break }
            if count > 0 { bytes += piece[..<count] } else if errno != EINTR { throw lastError("read", path) }
        }
        return bytes
    }

    /// Returns a file's inode, size and times, which identify its current version. Follows symbolic links.
    package static func stamp(_ path: String) throws(DiskError) -> FileStamp {
        let status: stat = try status(of: path)
        // Identify a pipe by its inode alone. A write changes its times, but not the content that was read and cached.
        guard isRegular(status) else { return FileStamp(inode: UInt64(status.st_ino), size: 0, modified: 0) }
        // The arithmetic may wrap: a file can have any timestamp, and stamps are only compared for equality.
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

/// Calls the C library's `read`, which `SystemFiles.read` shadows inside that type.
private func readBytes(_ descriptor: Int32, _ buffer: inout [UInt8], _ count: Int) -> Int {
    read(descriptor, &buffer, count)
}
