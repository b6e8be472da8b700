internal import Base
public import MartletBackend
package import MartletTenancy

/// The key-value store of a member: the index of all keys in memory, their rows in the backend, the leases that keys
/// are attached to, and the compaction of history. One thread owns it; it reads no clock and starts no tasks.
///
/// Requests are commands whose keys are offsets into the request's bytes. Encoded responses are appended to the
/// caller's buffer; stored rows are copied unchanged.
///
/// ```swift
/// let store = try KeyValueStore(backend)
/// let command = try PutCommand(request)
/// try store.put(command, in: request, header: header, into: &response)
/// ```
///
/// Invariants: (1) every revision in the index after the compaction revision has its row in the backend; (2) rows
/// without an index entry are only those that a compaction is about to remove; (3) outside of a call no transaction is
/// open (`changes == 0`); (4) rows and revisions after `currentRevision` are those of an unfinished write.
public final class KeyValueStore {
    public let backend: BufferedBackend
    var index = KeyIndex()
    var leases = LeaseTable()
    /// The main revision of the last transaction with changes; 1 in an empty store.
    public internal(set) var currentRevision: Int64 = 1
    /// The revision of the last compaction, or −1 before the first. Reads below this revision fail.
    public internal(set) var compactRevision: Int64 = -1
    /// The number of changes in the open transaction, which is also the sub revision of the next change.
    var changes: Int64 = 0
    /// A paused write that the next call continues, with the number of changes that it has made.
    var unfinished: (write: UnfinishedWrite, changes: Int64)?
    /// The value of ``liveKeyCount`` at `currentRevision`. Readers see this count while a large deletion is paused
    /// halfway.
    var keysBeforeWrite: Int = 0
    var compaction = CompactionState()
    var droppedRows: DroppedRows = DroppedRows()
    /// The number of upcoming compactions that record a hash for the corruption check even if the store is large. In a
    /// small store every compaction records one.
    package var hashedCompactions: Int = 0
    /// The record of which prefixes use the store's space, or nil if the store's owner does not need one. See
    /// ``scanRows(limit:isFetched:)``.
    package var ledger: SpaceLedger?
    /// The tenants that the store's keys define at `currentRevision`.
    package internal(set) var tenants: TenantTable = TenantTable()
    /// The number of times that ``tenants`` has changed since this store was opened.
    package internal(set) var tenantChanges: Int = 0
    var tenantRecords: TenantRecords = TenantRecords()
    public internal(set) var counters = StoreCounters()
    /// Reusable memory for rows that are decoded.
    var scratch: [UInt8] = []
    /// Reusable memory for the responses of transactions.
    private var spareResponse = ResponseParts()
    /// The maximum capacity, in bytes, that each array of `spareResponse` keeps.
    private static let spareBytes = 64 << 10

    /// Restores the store from `backend`. O(rows).
    public convenience init(_ backend: BufferedBackend) throws(StoreError) { try self.init(backend, rows: nil) }

    /// Restores the store from `backend`, without reading its rows again if `rows` is given.
    /// - Parameter rows: the rows read while the backend's file was opened. The file must not have changed since.
    package init(_ backend: BufferedBackend, rows: consuming RestoredRows?) throws(StoreError) {
        self.backend = backend
        try restore(rows)
        keysBeforeWrite = liveKeyCount
        loadTenants()
    }

    /// Number of existing keys.
    public var liveKeyCount: Int { index.liveCount }

    /// The number of keys that readers see. A large deletion that is paused halfway has not lowered it yet.
    package var publishedKeyCount: Int { isWriting ? keysBeforeWrite : liveKeyCount }

    /// Keys in the index, including deleted ones that are not compacted yet.
    public var keyCount: Int { index.count }

    /// An estimate of how long reading all rows may take on a slow disk, queued after other such reads. It is zero for
    /// a small store.
    package var fullScanTimeout: Duration { .seconds(backend.sizeInUse / (16 << 20) + keyCount / 50_000) }

    // MARK: Transactions

    /// Whether an error has interrupted a transaction that had made changes.
    package var isInsideTransaction: Bool { changes > 0 }

    /// The revision that a read inside the open transaction sees and reports.
    var readRevision: Int64 { changes > 0 ? currentRevision + 1 : currentRevision }

    /// The revision of the next change.
    var nextRevision: Revision { Revision(main: currentRevision + 1, sub: changes) }

    func takeSpareResponse() -> ResponseParts {
        assert(spareResponse.parts.isEmpty && spareResponse.bodies.isEmpty, "memory with a part of another response")
        var response = ResponseParts()
        swap(&response, &spareResponse)
        return response
    }

    /// Performs as many of a request's reads as `budget` allows.
    /// - Returns: `run` if it has reads left; nil if the response is complete and appended.
    func finish(
        _ run: ReadRun, _ budget: inout ReadBudget, into out: inout [UInt8]
    ) throws(StoreError) -> ReadRun? {
        do { guard try run.finish(in: self, &budget, into: &out) else { return run } } catch { throw error.inResponse }
        spareResponse = run.takeMemory(retaining: Self.spareBytes)
        return nil
    }

    /// Ends the open transaction.
    func endTransaction() {
        assert(
            changes == 0
                || backend.lastPendingRow == Revision(main: currentRevision + 1, sub: changes - 1),
            "the last row of revision \(currentRevision + 1) is not change \(changes)")
        if changes > 0 { currentRevision += 1 }
        changes = 0
        keysBeforeWrite = liveKeyCount
        if tenantRecords.isOutdated { loadTenants() }
    }
}

/// Counters of a store since it was opened, named like etcd's metrics.
public struct StoreCounters: Sendable, Equatable {
    public var ranges = 0
    public var puts = 0
    public var deletes = 0
    /// The number of keys that have been deleted.
    package var tombstones: Int = 0
    /// The number of transactions with more than one operation.
    public var txns = 0
    /// Bytes of keys and values put.
    public var putBytes = 0
    /// The number of rows that compactions have removed.
    public var compactedRows = 0
    public var compactions = 0
}
