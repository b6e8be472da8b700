internal import Synchronization

/// One immutable version of the database, for reading from any thread while commits run.
///
/// While the transaction is open, the pages of its version are not reused, so a long transaction makes the file grow. A
/// transaction that pins more than `Database.Options.maxPinnedBytes` expires. It ends with `close()`, or when the last
/// reference to it, its buckets and its cursors is released. No thread may read from it after `close()`: such a read
/// may return newer data or throw.
public final class ReadTransaction: Sendable {
    let database: Database
    let version: DatabaseVersion
    private let reader: Reader
    private let isClosed = Atomic<Bool>(false)

    init(database: Database, version: DatabaseVersion, reader: Reader) {
        precondition(reader.transactionID == version.meta.transactionID, "the reader pins another version")
        self.database = database
        self.version = version
        self.reader = reader
    }

    deinit { close() }

    /// The id of the transaction that committed this version.
    public var transactionID: UInt64 { version.meta.transactionID }
    /// The size of this version in bytes: the pages up to the high-water mark times the page size.
    public var size: Int64 { Int64(version.meta.pageCount) * Int64(version.meta.pageSize) }
    public var pageSize: Int { version.meta.pageSize }
    /// The name that the caller gave to this transaction, which identifies it in `Database.readers` and in errors.
    public var name: String { reader.name }

    /// Ends the transaction; a second call does nothing.
    public func close() {
        guard !isClosed.exchange(true, ordering: .acquiringAndReleasing) else { return }
        // Another thread may be copying pages. If it reads a page that is reused after this point, the fence ensures
        // that it also sees `isClosed`.
        atomicMemoryFence(ordering: .releasing)
        database.endRead(reader)
    }

    @inline(__always) func checkOpen() throws(BoltError) {
        guard !isClosed.load(ordering: .relaxed) else { throw .transactionEnded }
        guard !reader.isExpired.load(ordering: .acquiring) else { throw .readerExpired(name: reader.name) }
    }

    /// The bucket that contains all others.
    public var rootBucket: Bucket {
        Bucket(
            transaction: self, place: BucketRoot(root: version.meta.root, sequence: version.meta.rootSequence))
    }

    /// The top-level bucket called `name`, or nil.
    public func bucket(_ name: [UInt8]) throws(BoltError) -> Bucket? { try rootBucket.bucket(name) }

    /// The names of the top-level buckets, ascending.
    public func bucketNames() throws(BoltError) -> [[UInt8]] { try rootBucket.bucketNames() }
}

extension ReadTransaction {
    /// Whether bbolt, rather than this library, has committed this version. Only this library writes a `MetaAddition`
    /// into the meta page.
    package var isCommittedByBbolt: Bool { version.meta.addition == nil }

    /// The first damage found in the database's file since it was opened. See ``Database/damage``.
    package var damage: BoltError? { database.damage }

    /// Makes the next read of each page verify its checksum again. See ``Database/forgetVerifiedPages()``.
    package func forgetVerifiedPages() { database.forgetVerifiedPages() }
}
