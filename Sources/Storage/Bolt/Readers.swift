internal import Synchronization

/// The database's record of an open read transaction. While it is in the `ReaderList`, the pages of its version are not
/// reused.
final class Reader: Sendable {
    /// The name that the caller gave to the transaction.
    let name: String
    let transactionID: UInt64
    let pageCount: UInt64
    /// Whether the reader only copies bytes out of the file and checks `isExpired` afterwards. The pages of such a
    /// reader can be reused as soon as it expires.
    let copiesOnly: Bool
    /// Whether the reader has pinned too many pages. All its further reads then throw.
    let isExpired = Atomic<Bool>(false)

    init(name: String, meta: Meta, copiesOnly: Bool) {
        self.name = name
        transactionID = meta.transactionID
        pageCount = meta.pageCount
        self.copiesOnly = copiesOnly
    }
}

/// Describes an open read transaction and the pages that it pins, for diagnostics. See `Database.readers`.
public struct ReaderReport: Equatable, Sendable {
    /// The name that the caller gave to the transaction.
    public var name: String
    /// The transaction id of the version that the reader sees.
    public var transactionID: UInt64
    /// The number of versions that were committed after the reader's version.
    public var versionsBehind: UInt64
    /// The bytes of pages that the newest version does not use, and that this reader or an older one pins.
    public var pinnedBytes: Int64
    /// Whether the reader has pinned more than `Database.Options.maxPinnedBytes`. Its reads then throw, but its pages
    /// stay pinned until it is closed.
    public var isExpired: Bool
}

/// The open read transactions, oldest version first. The writer consults the list to decide which pages it may reuse
/// and how far it may truncate the file.
struct ReaderList {
    private var readers: [Reader] = []

    var count: Int { readers.count }
    /// The transaction id of the oldest version that is being read.
    var oldest: UInt64? { readers.first?.transactionID }
    /// The largest page count of the versions being read.
    var maxPageCount: UInt64 { readers.reduce(0) { max($0, $1.pageCount) } }
    /// Returns the readers that will probably stay open after the next commit. Readers of the version just before
    /// `current` are left out, because they are expected to switch to the newest version soon.
    func lasting(current: UInt64) -> ReaderList {
        var list = ReaderList()
        list.readers = readers.filter { $0.transactionID + 1 != current }
        return list
    }

    /// - Precondition: the reader's version is the newest.
    mutating func add(_ reader: Reader) {
        precondition(readers.last.map { $0.transactionID <= reader.transactionID } ?? true, "readers ascend by version")
        readers.append(reader)
    }

    mutating func remove(_ reader: Reader) {
        guard let index = readers.firstIndex(where: { $0 === reader }) else {
            assert(
                reader.copiesOnly && reader.isExpired.load(ordering: .relaxed),
                "only an expired backup leaves the list early")
            return
        }
        readers.remove(at: index)
    }

    /// Expires the readers that pin more than `limit` pages. Expired readers with `copiesOnly` are also removed from
    /// the list, which unpins their pages.
    mutating func expire(over limit: Int, _ free: Freelist) {
        precondition(limit >= 0, "readers that pin nothing would expire")
        for reader in readers {
            // Later readers pin no more than this one.
            guard free.pendingCount(after: reader.transactionID) > limit else { break }
            reader.isExpired.store(true, ordering: .releasing)
            // A backup that reads a reused page must also see `isExpired`. The fence makes the flag visible before any
            // later write to a page.
            atomicMemoryFence(ordering: .releasing)
        }
        readers.removeAll { $0.copiesOnly && $0.isExpired.load(ordering: .relaxed) }
    }

    func reports(current: UInt64, _ free: Freelist, pageSize: Int) -> [ReaderReport] {
        readers.map { reader in
            ReaderReport(
                name: reader.name, transactionID: reader.transactionID,
                versionsBehind: current - reader.transactionID,
                pinnedBytes: Int64(free.pendingCount(after: reader.transactionID)) * Int64(pageSize),
                isExpired: reader.isExpired.load(ordering: .relaxed))
        }
    }
}
