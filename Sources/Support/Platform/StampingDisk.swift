/// Identifies a version of a file without reading it.
public struct FileStamp: Hashable, Sendable {
    public var inode: UInt64
    public var size: Int64
    /// The time of the last change of the content, in nanoseconds since 1970-01-01 UTC.
    public var modified: Int64
    /// The time of the last change of the content, owner or permissions (ctime), in nanoseconds since 1970-01-01 UTC;
    /// zero if unknown. No program can set this time.
    public var changed: Int64 = 0

    public init(inode: UInt64, size: Int64, modified: Int64) {
        self.inode = inode
        self.size = size
        self.modified = modified
    }
}

/// A disk that can detect when another process has replaced a file.
public protocol StampingDisk: Disk {
    /// The stamp of the file at `path`; follows symbolic links.
    func stamp(_ path: String) throws(DiskError) -> FileStamp

    /// Returns the first `limit` bytes of a file that a user has named. On a real disk that file may be a pipe.
    func contents(of path: String, limit: Int) throws(DiskError) -> [UInt8]
}

extension StampingDisk {
    /// The default implementation, which reads only regular files.
    public func contents(of path: String, limit: Int) throws(DiskError) -> [UInt8] {
        let file: any DiskFile = try open(path, .read)
        defer { try? file.close() }
        return try file.read(at: 0, count: limit)
    }
}
