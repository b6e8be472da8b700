public import Base

/// The file system calls that Martlet uses. `PlatformLinux` implements them with the kernel, `PlatformSim` in memory
/// with faults.
///
/// Paths are strings with `/` between their components. All calls block; the caller chooses the thread.
/// docs/internals/file-systems.md lists what callers may assume: NFS, SMB and FUSE promise less than a local disk.
public protocol Disk: Sendable {
    /// Opens the file at `path`.
    func open(_ path: String, _ mode: OpenMode) throws(DiskError) -> any DiskFile
    /// The names (not paths) in a directory, sorted bytewise, without `.` and `..`.
    func list(_ directory: String) throws(DiskError) -> [String]
    /// Whether there is a file or a directory at `path`.
    func exists(_ path: String) throws(DiskError) -> Bool
    /// Creates a directory with permissions 0700. Fails with `.exists` if the path is in use.
    func createDirectory(_ path: String) throws(DiskError)
    /// Renames `source` to `destination`, replacing it. Durable only after `syncDirectory` of the parent.
    ///
    /// Unless the directory `isLocal`, the destination and the files below a renamed directory must be neither open nor
    /// mapped. A call that fails may have taken effect, or have removed the destination.
    func rename(_ source: String, to destination: String) throws(DiskError)
    /// Removes a file, or an empty directory. Unless the directory `isLocal`, a removed file stays listed until it is
    /// closed.
    func remove(_ path: String) throws(DiskError)
    /// Makes the creations, renames and removals in a directory durable.
    func syncDirectory(_ path: String) throws(DiskError)
    /// Whether the directory's file system is known to replace an open file in one step, and to have advisory locks.
    func isLocal(_ directory: String) -> Bool
    /// Returns the inode, size and times of the file at `path`. They show whether another process has replaced the
    /// file. Follows symbolic links.
    func stamp(_ path: String) throws(DiskError) -> FileStamp
    /// Returns the first `limit` bytes of a file that a user has named. On a real disk that file may be a pipe.
    func contents(of path: String, limit: Int) throws(DiskError) -> [UInt8]
}

extension Disk {
    /// The default implementation: false, which is safe on every file system.
    public func isLocal(_ directory: String) -> Bool { false }

    /// The default implementation, which reads only regular files.
    public func contents(of path: String, limit: Int) throws(DiskError) -> [UInt8] {
        let file: any DiskFile = try open(path, .read)
        defer { try? file.close() }
        return try file.read(at: 0, count: limit)
    }
}

/// The directory that holds `path`.
package func parent(of path: String) -> String {
    guard let slash = path.lastIndex(of: "/") else { return "." }
    return slash == path.startIndex ? "/" : String(path[..<slash])
}

/// How a file is opened.
public enum OpenMode: Sendable, Equatable {
    /// Opens the file for reading only. The file must exist.
    case read
    /// Opens the file for reading and writing. The file must exist.
    case readWrite
    /// Opens the file for reading and writing. A missing file is created with permissions 0600; an existing file is
    /// unchanged.
    case create
    /// Opens the file for reading and writing. A missing file is created with permissions 0600; an existing file is
    /// truncated to 0 bytes.
    case truncate
}

/// An open file. Closed by `close()`, at the latest by deinitialisation.
///
/// Offsets and lengths are in bytes. Several threads may use a file at the same time, as with the kernel's calls.
public protocol DiskFile: AnyObject, Sendable {
    var path: String { get }
    func size() throws(DiskError) -> Int64
    /// Reads `count` bytes from `offset`. Returns fewer only at the end of the file.
    func read(at offset: Int64, count: Int) throws(DiskError) -> [UInt8]
    /// Reads up to `count` bytes from `offset`, and appends them to `output`, which must have capacity for `count`
    /// bytes.
    func read(at offset: Int64, count: Int, into output: inout OutputRawSpan) throws(DiskError)
    /// Writes all of `bytes` at `offset`, growing the file if needed.
    func write(_ bytes: RawSpan, at offset: Int64) throws(DiskError)
    /// Writes all pieces at `offset` in one call, with the same contract as ``write(_:at:)``.
    func write(pieces: GatheredBytes, at offset: Int64) throws(DiskError)
    /// Returns a reader that bypasses the page cache, or nil if the file system does not support that. Reading through
    /// the page cache would hide data that the device has lost.
    func makeUncachedReader() -> (any UncachedReader)?
    /// Returns a writer that appends to this file more cheaply than `write`, or nil if there is none. It is meant for
    /// the WAL.
    func makeAppender() -> (any DiskAppender)?
    /// Makes the content, and the size if it changed, durable (`fdatasync`).
    func syncData() throws(DiskError)
    /// Makes content and all metadata durable (`fsync`).
    func sync() throws(DiskError)
    /// Advises that the bytes before `end` will not be read, so that the kernel reuses their memory. Changes no
    /// content, and keeps what is not durable yet.
    func releaseCache(upTo end: Int64)
    /// Grows the file to `length`, as zeros, and reserves its blocks if the file system can (`fallocate`, mode 0).
    func allocate(upTo length: Int64) throws(DiskError)
    /// Truncates the file, or extends it with zeros, to `length`.
    func truncate(to length: Int64) throws(DiskError)
    /// Whether the file is known to be unlinked and open only through this object, so that no other reader can see a
    /// change to it.
    var isOrphan: Bool { get }
    /// Locks the file without waiting. The lock is shared if the file is open read-only, and exclusive otherwise. Fails
    /// with `.locked` if another open file holds a conflicting lock, or if `path` no longer refers to this file.
    ///
    /// On SMB an exclusive lock also makes reads through any other open file or its mapping fail.
    func lock(_ kind: LockKind) throws(DiskError)
    /// Maps the file for reading at a fixed address.
    /// - Parameter capacity: the reserved address space in bytes; the file may be shorter and grow up to it. Bytes
    ///   beyond the file's end must not be accessed.
    func map(capacity: Int) throws(DiskError) -> any DiskMapping
    /// Closes the file and releases its locks. Mappings stay valid. Further calls fail with `.closed`.
    func close() throws(DiskError)
}

extension DiskFile {
    public func releaseCache(upTo end: Int64) {}
    public func makeAppender() -> (any DiskAppender)? { nil }
    public func makeUncachedReader() -> (any UncachedReader)? { nil }
    public var isOrphan: Bool { false }
}

/// A fast path for appending to a preallocated file, which must hold only zeros behind its data. Get one from
/// `DiskFile.makeAppender()`. One thread uses it at a time.
public protocol DiskAppender: AnyObject {
    /// The unit in which the appender writes, in bytes.
    var sector: Int { get }
    /// Writes `bytes` at `offset`. The result is the same as that of `DiskFile.write`, and is likewise durable only
    /// after a sync of the file. The call may rewrite the earlier bytes of the first sector, and write zeros after the
    /// last byte. Unlike `DiskFile.write`, the call waits for the device.
    /// - Parameter limit: the end of the file's allocated blocks. Nothing is written beyond it.
    /// - Returns: false, with nothing written, if the caller should use `DiskFile.write` instead.
    /// - Throws: the errors of `DiskFile.write`; a part of the bytes may have been written.
    func append(_ bytes: RawSpan, at offset: Int64, limit: Int64) throws(DiskError) -> Bool
    /// Appends all pieces at `offset` in one call, with the same contract as ``append(_:at:limit:)``.
    func append(pieces: GatheredBytes, at offset: Int64, limit: Int64) throws(DiskError) -> Bool
}

extension DiskFile {
    /// The default implementation, which copies the bytes.
    public func read(at offset: Int64, count: Int, into output: inout OutputRawSpan) throws(DiskError) {
        for byte in try read(at: offset, count: count) { output.append(byte, as: UInt8.self) }
    }
}

/// The kinds of lock that etcd uses. They conflict with each other on NFS and SMB, but not on a local disk.
public enum LockKind: Sendable {
    /// `flock`, as bbolt takes it on the backend file.
    case flock
    /// A lock of the open file description over the whole file (`F_OFD_SETLK`), as etcd takes it on WAL segments.
    case openFileDescription
}

/// A read-only mapping of a file that always shows the latest writes. Unmapped by deinitialisation.
public protocol DiskMapping: AnyObject, Sendable {
    /// The address of the file's first byte; constant for the life of the mapping.
    // SAFETY: readers keep the mapping alive and stay below the file's size and `capacity`.
    var base: UnsafeRawPointer { get }
    /// Bytes of address space reserved from `base`.
    var capacity: Int { get }
    /// Returns whether a range of the file can be read without waiting for the disk. The check itself does not block.
    func isResident(_ range: Range<Int>) -> Bool
    /// Starts to read a range of the file from the disk in the background, without read-ahead around it.
    func prefetch(_ range: Range<Int>)
}

extension DiskMapping {
    public func isResident(_ range: Range<Int>) -> Bool { true }
    public func prefetch(_ range: Range<Int>) {}
}

/// A disk call that failed.
public struct DiskError: Error, Equatable, Sendable, CustomStringConvertible {
    public enum Reason: Equatable, Sendable {
        case notFound
        case exists
        case permissionDenied
        case readOnlyFileSystem
        case noSpace
        case notADirectory
        case isADirectory
        case directoryNotEmpty
        /// Another process holds the lock.
        case locked
        case closed
        /// The simulated machine has stopped; all calls fail until it is started again.
        case stopped
        /// Input/output error (EIO).
        case io
        /// Any other error of the kernel, by its number and text.
        case system(errno: Int32, text: String)
    }

    public var reason: Reason
    /// The name of the call that failed, such as `fdatasync`.
    public var operation: String
    public var path: String

    public init(_ reason: Reason, operation: String, path: String) {
        self.reason = reason
        self.operation = operation
        self.path = path
    }

    /// The error in the form of Go's `PathError`, which other tools match: `open /x/y: permission denied`.
    public var description: String { "\(operation) \(path): \(reason.text)" }
}

extension DiskError.Reason {
    /// The kernel's text for the error.
    public var text: String {
        switch self {
        case .notFound: "no such file or directory"
        case .exists: "file exists"
        case .permissionDenied: "permission denied"
        case .readOnlyFileSystem: "read-only file system"
        case .noSpace: "no space left on device"
        case .notADirectory: "not a directory"
        case .isADirectory: "is a directory"
        case .directoryNotEmpty: "directory not empty"
        case .locked: "resource temporarily unavailable"
        case .closed: "file already closed"
        case .stopped: "the machine has stopped"
        case .io: "input/output error"
        case .system(_, let text): text
        }
    }
}
