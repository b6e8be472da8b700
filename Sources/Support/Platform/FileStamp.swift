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
