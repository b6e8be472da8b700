internal import Glibc
public import Platform

extension LinuxDisk: StampingDisk {
    public func stamp(_ path: String) throws(DiskError) -> FileStamp {
        var status = stat()
        guard stat(path, &status) == 0 else { throw lastError("stat", path) }
        // A file may have any time, and only equality counts.
        func nanoseconds(_ time: timespec) -> Int64 { Int64(time.tv_sec) &* 1_000_000_000 &+ Int64(time.tv_nsec) }
        var stamp = FileStamp(
            inode: UInt64(status.st_ino), size: Int64(status.st_size), modified: nanoseconds(status.st_mtim))
        stamp.changed = nanoseconds(status.st_ctim)
        return stamp
    }
}
