public import Platform

extension Database {
    public struct Options: Sendable {
        /// Page size of a file that `open` creates: a power of two from 1024 to 65536. An existing file keeps its own.
        public var pageSize = 4096
        /// Address space reserved for the file, in bytes: the file cannot grow beyond it while it is open. Costs no
        /// memory.
        public var mapCapacity = 64 << 30
        /// The path that the file is going to be renamed to; the database reports it as its own.
        public var finalPath: String?
        /// Opens an existing file for reading only, under a lock that other readers share.
        public var readOnly = false
        /// Opens for reading only, without the lock and without checking the pages: for a look at a file that may be
        /// open elsewhere. At most one commit may be made there until the last transaction of this reader has ended, as
        /// the next commit reuses pages.
        public var isSecondLook = false
        /// Omits every sync. A crash of the machine may then lose the whole file.
        public var noSync = false
        /// Stores the freelist with each commit, as bbolt does by default and etcd does not. Every `open` recomputes
        /// it, so this only serves other readers of the file.
        public var persistFreelist = false
        /// Bytes of pages that a commit may move towards the start of the file, so that the file can be cut. With 0 the
        /// file only grows, as bbolt's does. It counts for each 128 MiB of the file, up to 16 GiB; so do the visits.
        public var vacuumBytes = 512 << 10
        /// Pages that a commit may visit to find those to move.
        public var vacuumVisits = 1024
        /// Bytes of unused pages that one reader may pin. A reader that pins more expires, so that a leaked reader
        /// cannot make the file grow without limit.
        public var maxHeldBytes = 4 << 30
        /// A larger file does not stay in memory, so `open` reads its pages and none around them.
        public var cacheBytes: Int = .max

        public init() {}
    }
}

/// Gets the items of a top-level bucket, in order, while ``Database/open(_:on:options:reader:)`` checks their pages. An
/// inline bucket is left out. What it has got counts only if that call succeeds.
public protocol OpeningReader: AnyObject {
    var bucket: [UInt8] { get }
    func read(key: Span<UInt8>, value: Span<UInt8>)
}

/// Space and transactions of a database at one moment.
public struct Statistics: Equatable, Sendable {
    public var transactionID: UInt64 = 0
    public var pageSize = 0
    /// Pages up to the high-water mark times the page size: what etcd reports as the database's size.
    public var size: Int64 = 0
    /// The pages that the version uses, meta pages included, times the page size.
    public var bytesInUse: Int64 = 0
    /// Length of the file in bytes, with the reserve behind the high-water mark.
    public var fileSize: Int64 = 0
    /// Pages that the next write transaction may use.
    public var freePages = 0
    /// Unused pages of older versions, kept until no reader and no meta page refers to them.
    public var pendingPages = 0
    /// Open read transactions.
    public var openReaders = 0
    /// The transaction id of the oldest version that is being read.
    public var oldestReader: UInt64?
    /// There are pages to move, or the file can be cut: a commit does some of it even if it changes nothing else.
    public var hasReclaimWork = false
}

/// The work of one commit.
public struct CommitStatistics: Equatable, Sendable {
    public var transactionID: UInt64 = 0
    /// Pages written, meta page included.
    public var pagesWritten = 0
    public var bytesWritten = 0
    /// Write calls, meta page included.
    public var writeCalls = 0
    /// Pages that this version stopped using, moved ones included.
    public var pagesFreed = 0
    /// Written pages that were only moved, to make the file shorter.
    public var pagesMoved = 0
    /// Bytes that were cut off the file.
    public var bytesCut: Int64 = 0
    /// Why the file could not be cut; the commit itself has succeeded.
    public var cutFailure: DiskError?
}
