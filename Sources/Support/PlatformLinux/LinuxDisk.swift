internal import CMartletFileSystem
internal import Glibc
public import Platform

/// The `Disk` that uses the kernel's file systems. It retries calls that a signal interrupts, and completes short reads
/// and writes.
public struct LinuxDisk: Disk {
    /// The magic numbers of statfs(2) for ext2 to ext4, XFS, Btrfs, F2FS, tmpfs and overlayfs, and that of OpenZFS.
    private static let localTypes: [UInt32] = [
        0xEF53, 0x5846_5342, 0x9123_683E, 0xF2F5_2010, 0x0102_1994, 0x794C_7630, 0x2FC1_2FC1,
    ]

    public init() {}

    public func open(_ path: String, _ mode: OpenMode) throws(DiskError) -> any DiskFile {
        let flags =
            switch mode {
            case .read: O_RDONLY
            case .readWrite: O_RDWR
            case .create: O_RDWR | O_CREAT
            case .truncate: O_RDWR | O_CREAT | O_TRUNC
            }
        let descriptor = retryingInterrupts { Glibc.open(path, flags | O_CLOEXEC, 0o600) }
        guard descriptor >= 0 else { throw lastError("open", path) }
        let file = LinuxFile(descriptor: descriptor, path: path)
        // The kernel refuses a directory only when it is opened for writing.
        if mode == .read, try file.isDirectory() { throw systemError(EISDIR, "open", path) }
        return file
    }

    public func list(_ directory: String) throws(DiskError) -> [String] { try SystemFiles.list(directory) }

    public func exists(_ path: String) throws(DiskError) -> Bool {
        var status = stat()
        if stat(path, &status) == 0 { return true }
        if errno == ENOENT { return false }
        throw lastError("stat", path)
    }

    public func createDirectory(_ path: String) throws(DiskError) {
        guard mkdir(path, 0o700) == 0 else { throw lastError("mkdir", path) }
    }

    public func rename(_ source: String, to destination: String) throws(DiskError) {
        guard Glibc.rename(source, destination) == 0 else { throw lastError("rename", "\(source) \(destination)") }
    }

    public func remove(_ path: String) throws(DiskError) {
        guard Glibc.remove(path) == 0 else { throw lastError("remove", path) }
    }

    public func syncDirectory(_ path: String) throws(DiskError) {
        let descriptor = retryingInterrupts { Glibc.open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC) }
        guard descriptor >= 0 else { throw lastError("open", path) }
        defer { Glibc.close(descriptor) }
        guard retryingInterrupts({ fsync(descriptor) }) == 0 else { throw lastError("fsync", path) }
    }

    public func isLocal(_ directory: String) -> Bool { Self.localTypes.contains(martlet_file_system_type(directory)) }

    /// The permission bits (07777) of the file or directory at `path`. etcd warns when an existing directory has
    /// permissions other than 0700.
    public func permissions(_ path: String) throws(DiskError) -> UInt32 {
        var status = stat()
        guard stat(path, &status) == 0 else { throw lastError("stat", path) }
        return status.st_mode & 0o7777
    }
}
