public import Platform

extension Database {
    public struct Options: Sendable {
        /// The page size of a file that `open` creates: a power of two from 1024 to 65536. An existing file keeps its
        /// own page size.
        public var pageSize = 4096
        /// The address space to reserve for the file, in bytes. The file cannot grow beyond it while it is open. The
        /// reservation costs no memory.
        public var mapCapacity = 64 << 30
        /// The path that the file is going to be renamed to; the database reports it as its own.
        public var finalPath: String?
        /// Opens an existing file for reading only, under a lock that other readers share.
        public var readOnly = false
        /// Opens the file read-only, without taking the lock and without checking the pages, to inspect a file that may
        /// be open elsewhere. The other user may commit at most once before this reader's last transaction ends,
        /// because a second commit reuses pages.
        public var opensWithoutLock = false
        /// Omits every sync. A crash of the machine may then lose the whole file.
        public var noSync = false
        /// Stores the freelist with each commit, as bbolt does by default and etcd does not. `open` always recomputes
        /// the freelist, so storing it only helps other programs that read the file.
        public var persistFreelist = false
        /// The bytes of pages that a commit may move towards the start of the file, so that the file can be truncated.
        /// With 0 the file only grows, as bbolt's does. This limit and `vacuumVisits` are multiplied by the file's size
        /// in units of 128 MiB, by a factor from 1 to 128.
        public var vacuumBytes = 512 << 10
        /// The number of pages that a commit may visit while it searches for pages to move.
        public var vacuumVisits = 1024
        /// The bytes of unused pages that one reader may pin. A reader that pins more expires, so that a leaked reader
        /// cannot make the file grow without limit.
        public var maxPinnedBytes = 4 << 30
        /// The size of the largest file that is expected to stay in the page cache. For a larger file, `open` requests
        /// exactly the pages that it checks, to avoid useless read-ahead.
        public var cacheBytes: Int = .max

        public init() {}
    }
}

/// Receives the items of one top-level bucket, in key order, while ``Database/open(_:on:options:reader:)`` checks their
/// pages. The items of an inline bucket are not passed on. Discard the received items if `open` throws.
public protocol OpenScanObserver: AnyObject {
    var bucket: [UInt8] { get }
    func read(key: Span<UInt8>, value: Span<UInt8>)
}

/// The space usage and the open transactions of a database at one moment.
public struct Statistics: Equatable, Sendable {
    public var transactionID: UInt64 = 0
    public var pageSize = 0
    /// The pages up to the high-water mark, in bytes. etcd reports this as the database's size.
    public var size: Int64 = 0
    /// The pages that the version uses, including the meta pages, in bytes.
    public var bytesInUse: Int64 = 0
    /// The length of the file in bytes, including the space for growth after the high-water mark.
    public var fileSize: Int64 = 0
    /// The number of pages that the next write transaction may allocate.
    public var freePages = 0
    /// The number of pages that only older versions use. They are kept until no reader and no meta page refers to them.
    public var pendingPages = 0
    /// The number of open read transactions.
    public var openReaders = 0
    /// The transaction id of the oldest version that is being read.
    public var oldestReader: UInt64?
    /// Whether there are pages to move or the file can be truncated. A commit does some of this work even if it changes
    /// nothing else.
    public var hasReclaimWork = false
    /// The number of pages in use that store no checksum, because bbolt wrote them. Overflow pages do not count.
    public var pagesWithoutChecksum: Int = 0
}

/// The work that one commit has done, as returned by `WriteTransaction.commit()`.
public struct CommitStatistics: Equatable, Sendable {
    public var transactionID: UInt64 = 0
    /// The number of pages written, including the meta page.
    public var pagesWritten = 0
    public var bytesWritten = 0
    /// The number of write calls, including the one for the meta page.
    public var writeCalls = 0
    /// The number of pages that this version stopped using, including the old locations of moved pages.
    public var pagesFreed = 0
    /// The number of pages that were written only to move them, so that the file can shrink.
    public var pagesMoved = 0
    /// The number of bytes by which the file was truncated.
    public var bytesTruncated: Int64 = 0
    /// The error that prevented the truncation of the file, if any. The commit itself has succeeded.
    public var truncationError: DiskError?
}
