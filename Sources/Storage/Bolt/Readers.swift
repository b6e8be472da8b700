internal import Synchronization

/// The database's entry for an open read transaction.
final class Reader: Sendable {
    /// The name given by the caller.
    let name: String
    let transactionID: UInt64
    let pageCount: UInt64
    /// It only copies bytes out of the file and checks `isExpired` afterwards, so its pages can be reused at any time.
    let copiesOnly: Bool
    /// It pinned too many pages: further reads throw.
    let isExpired = Atomic<Bool>(false)

    init(name: String, meta: Meta, copiesOnly: Bool) {
        self.name = name
        transactionID = meta.transactionID
        pageCount = meta.pageCount
        self.copiesOnly = copiesOnly
    }
}

/// An open read transaction and the pages that it pins.
public struct ReaderReport: Equatable, Sendable {
    /// The name given by the caller.
    public var name: String
    /// The transaction id of the version that it reads.
    public var transactionID: UInt64
    /// Versions committed since.
    public var versionsBehind: UInt64
    /// Bytes of pages that no newer version uses and that this reader or an older one pins.
    public var heldBytes: Int64
    /// It has pinned more than `Database.Options.maxHeldBytes` and reads throw; its pages stay pinned until it is
    /// closed.
    public var isExpired: Bool
}

/// The open read transactions, oldest version first.
struct ReaderList {
    private var readers: [Reader] = []

    var count: Int { readers.count }
    /// The transaction id of the oldest version that is being read.
    var oldest: UInt64? { readers.first?.transactionID }
    /// The largest page count of the versions being read.
    var maxPageCount: UInt64 { readers.reduce(0) { max($0, $1.pageCount) } }
    /// The readers that probably stay open after the next commit: a reader of the version just before `current` is
    /// expected to switch to the newest one soon.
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

    /// Expires the readers that pin more than `limit` pages, and removes those of them that only copy.
    mutating func expire(over limit: Int, _ free: Freelist) {
        precondition(limit >= 0, "readers that pin nothing would expire")
        for reader in readers {
            // Later readers pin no more than this one.
            guard free.pendingCount(after: reader.transactionID) > limit else { break }
            reader.isExpired.store(true, ordering: .releasing)
            // A backup that has read a reused page must see the flag, so no later write may pass this store.
            atomicMemoryFence(ordering: .releasing)
        }
        readers.removeAll { $0.copiesOnly && $0.isExpired.load(ordering: .relaxed) }
    }

    func reports(current: UInt64, _ free: Freelist, pageSize: Int) -> [ReaderReport] {
        readers.map { reader in
            ReaderReport(
                name: reader.name, transactionID: reader.transactionID,
                versionsBehind: current - reader.transactionID,
                heldBytes: Int64(free.pendingCount(after: reader.transactionID)) * Int64(pageSize),
                isExpired: reader.isExpired.load(ordering: .relaxed))
        }
    }
}
