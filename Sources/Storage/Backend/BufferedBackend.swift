public import Base
internal import MartletBolt

/// The limits of the backend's write buffer.
public struct BackendLimits: Sendable {
    /// The number of buffered operations after which a commit is due (etcd's `--backend-batch-limit`).
    public var batchOperations: Int
    /// The number of buffered bytes after which a commit is due.
    public var batchBytes: Int

    public init(batchOperations: Int = 10_000, batchBytes: Int = 32 << 20) {
        self.batchOperations = batchOperations
        self.batchBytes = batchBytes
    }
}

/// The backend as seen by its single owner, in three layers: the last committed version of the file, the batch that is
/// being written, and the changes since. Reads see all three.
///
/// Commits take three steps and need no lock: `freeze()` on the owner's thread makes a `CommitBatch`; its `write(to:)`
/// runs on any thread; `committed(_:)` on the owner's thread adopts the new version. Each batch contains the consistent
/// index, so data and index cannot disagree. Format: docs/formats/backend.md.
///
/// Invariants: (1) at most one batch is frozen; (2) rows of bucket `key` ascend from the file over the frozen batch to
/// the pending changes; (3) the consistent index never falls.
public final class BufferedBackend {
    public let limits: BackendLimits
    /// The version of the file that the last commit produced.
    var stored: StoredVersion
    /// The changes that the running commit is writing. They are empty when no commit runs.
    var frozen = BackendChanges()
    var pending = BackendChanges()
    public private(set) var isCommitting = false
    /// Index and term of the last entry whose effects the backend holds; zero before the first one.
    public private(set) var consistentIndex: LogIndex
    public private(set) var consistentTerm: Term
    /// The consistent index in the file.
    public private(set) var committedIndex: LogIndex
    private var frozenIndex: LogIndex
    /// Bytes of the file that are allocated, as of the last commit.
    public private(set) var size: Int
    /// Bytes of the file that are in use, as of the last commit.
    public private(set) var sizeInUse: Int
    /// Bytes that count towards the quota: those in use in the file and those waiting to be written. Free space in the
    /// file does not count, because it is reused or returned.
    public var liveBytes: Int { sizeInUse + frozen.byteCount + pending.byteCount }
    /// The file's headroom: the free bytes that it keeps when it shrinks, because they will be filled again.
    package var headroom: Int = 0
    /// The value of `headroom` (the free bytes to keep in the file) when the last commit began.
    private var frozenHeadroom: Int = 0
    /// The number of buffered row removals after which a commit is due.
    package var removalLimit: Int = .max
    /// The number of commits that have finished since this object was created.
    public private(set) var commits = 0
    /// The checksum over the effects of all entries applied so far.
    public internal(set) var applyChecksum: ApplyChecksum
    /// Whether a log entry is being applied. If so, its rows begin at offset `checksumStart` in `pending.rows`.
    var isChecksumming = false
    var checksumStart = 0
    /// Whether the write buffer holds only some of the rows of its newest revision. No commit may begin while this is
    /// true.
    package var isInsideRevision: Bool = false

    /// Creates an empty write buffer on top of a committed version of the file.
    /// - Parameter version: a version of a file whose buckets exist (`BackendFile.open` creates them).
    public init(_ version: StoredVersion, limits: BackendLimits = BackendLimits()) throws(BackendError) {
        self.limits = limits
        stored = version
        size = version.statistics.size
        sizeInUse = version.statistics.sizeInUse
        let index = try version.unsigned(MetaKey.consistentIndex, in: .meta) ?? 0
        consistentIndex = LogIndex(index)
        consistentTerm = Term(try version.unsigned(MetaKey.term, in: .meta) ?? 0)
        committedIndex = LogIndex(index)
        frozenIndex = LogIndex(index)
        applyChecksum = ApplyChecksum(
            after: LogIndex(index), stored: try version.get(MartletKey.effectsHash, in: .martlet))
    }

    /// The file as of the last commit; readable on any thread.
    public var committedVersion: StoredVersion { stored }

    // MARK: Buckets other than `key`

    /// Puts a value. Reads see it immediately, and the next commit writes it to the file.
    public func put(_ key: [UInt8], _ value: [UInt8], in bucket: BackendBucket) {
        precondition(bucket != .key, "rows of bucket key are appended by the store")
        precondition(!key.isEmpty, "an empty key in bucket \(bucket.name)")
        pending.set(.put(value), for: key, in: bucket)
    }

    /// Puts a large value that may be replaced many times before the next commit, which encodes only the last one.
    /// - Parameter estimatedBytes: what the value counts towards the limits of the write buffer.
    package func put(
        _ key: [UInt8], in bucket: BackendBucket, estimatedBytes: Int, encode: @escaping @Sendable () -> [UInt8]
    ) {
        precondition(bucket != .key, "rows of bucket key are appended by the store")
        precondition(!key.isEmpty, "an empty key in bucket \(bucket.name)")
        pending.set(.lazyPut(estimatedBytes: estimatedBytes, encode: encode), for: key, in: bucket)
    }

    public func delete(_ key: [UInt8], in bucket: BackendBucket) {
        precondition(bucket != .key, "rows of bucket key are removed by the store")
        pending.set(.delete, for: key, in: bucket)
    }

    public func get(_ key: [UInt8], in bucket: BackendBucket) throws(BackendError) -> [UInt8]? {
        if bucket == .key {
            guard let row = RowKey(key.span.bytes) else { return nil }
            var value: [UInt8] = []
            return try appendRow(row.revision, to: &value) ? value : nil
        }
        if let change = pending.tables[bucket.rawValue][key] ?? frozen.tables[bucket.rawValue][key] {
            return change.value
        }
        return try stored.get(key, in: bucket)
    }

    // MARK: Applied index

    /// Records that the effects of the entry at `index` are in the backend. The next commit writes the index to the
    /// file.
    public func setConsistentIndex(_ index: LogIndex, term: Term) {
        precondition(index >= consistentIndex, "the consistent index falls from \(consistentIndex) to \(index)")
        consistentIndex = index
        consistentTerm = term
    }

    // MARK: Commit

    /// Bytes of the buffered changes that have not been handed to a commit yet.
    public var pendingBytes: Int { pending.byteCount }
    /// Whether a commit would write anything: changes, or a step of shrinking the file.
    public var hasChanges: Bool {
        !pending.isEmpty || consistentIndex != frozenIndex || isReclaiming
    }

    /// Whether a change that waits for the next commit concerns a bucket other than `key` and `lease`, such as those of
    /// members, users and metadata.
    package var hasPendingSettings: Bool { pending.hasSettings }
    /// An estimate of ``size`` and ``sizeInUse`` once all buffered changes are in the file.
    package var expectedSizes: (size: Int, inUse: Int) {
        let page: Int = 4096
        let inUse: Int = sizeInUse + (frozen.byteCount + pending.byteCount) / page * page
        return (max(size, inUse), inUse)
    }

    /// Whether the next commits move pages towards the beginning of the file, or cut off its end.
    public var isReclaiming: Bool { stored.statistics.hasReclaimWork || headroom < frozenHeadroom }
    /// The number of pages of the file that store no checksum because etcd wrote them, as of the last commit.
    public var pagesWithoutChecksum: Int { stored.statistics.pagesWithoutChecksum }
    /// The value that `commits` will have once all changes so far are in the file. That commit happens even if the
    /// applied entries changed nothing, because they advanced the consistent index.
    public var nextCommit: Int { commits + (isCommitting ? 2 : 1) }
    /// Whether the write buffer has reached a limit, so that a commit is due without waiting for the commit interval.
    public var needsCommit: Bool {
        pending.operations >= limits.batchOperations || pending.byteCount >= limits.batchBytes
            || pending.removedRows.count >= removalLimit
    }

    /// Whether a compaction has buffered so many removals that it should wait for the next commit. The threshold rises
    /// with the number of new rows in the buffer, so a compaction can always remove more rows than clients add.
    package var hasEnoughRemovals: Bool { pending.removedRows.count - 2 * pending.rows.count >= removalLimit }

    /// Moves all changes so far into a batch for the next commit. Returns nil if there are no changes, a commit is
    /// running, or a revision is incomplete. O(1) for rows of `key`, O(n log n) for the rest.
    /// - Parameter backfillBytes: the bytes of pages without a checksum that the commit rewrites in addition. If there
    ///   are any, a batch is made even without changes.
    public func freeze(backfillBytes: Int = 0) -> CommitBatch? {
        precondition(!isChecksumming, "a commit would hold a part of an entry")
        guard !isCommitting, !isInsideRevision, hasChanges || backfillBytes > 0 else { return nil }
        precondition(frozen.isEmpty && frozen.rows.isEmpty, "the batch before has not been written")
        precondition(frozenIndex <= consistentIndex, "the consistent index fell from \(frozenIndex)")
        if consistentIndex > .zero, consistentIndex != frozenIndex || !pending.isEmpty {
            var index: [UInt8] = []
            index.append(bigEndian: consistentIndex.rawValue)
            pending.set(.put(index), for: MetaKey.consistentIndex, in: .meta)
            if consistentTerm > .zero {
                var term: [UInt8] = []
                term.append(bigEndian: consistentTerm.rawValue)
                pending.set(.put(term), for: MetaKey.term, in: .meta)
            }
            if let checksum = applyChecksum.encoded(at: consistentIndex) {
                pending.set(.put(checksum), for: MartletKey.effectsHash, in: .martlet)
            }
        }
        swap(&pending, &frozen)
        precondition(pending.isEmpty && pending.byteCount == 0, "the buffer of the batch before was not emptied")
        isCommitting = true
        frozenIndex = consistentIndex
        frozenHeadroom = headroom
        return CommitBatch(changes: frozen, headroom: headroom, backfillBytes: backfillBytes)
    }

    /// Makes reads use `version`, which must have the same content as the last commit, such as a defragmented copy.
    public func move(to version: StoredVersion) {
        stored = version
        size = version.statistics.size
        sizeInUse = version.statistics.sizeInUse
    }

    /// Finishes the commit that `freeze()` began: switches reads to the new version of the file, and drops the buffered
    /// changes that it contains.
    public func committed(_ result: consuming CommitResult) {
        precondition(isCommitting, "no commit is running")
        precondition(
            committedIndex <= frozenIndex && frozenIndex <= consistentIndex,
            "commit of index \(frozenIndex) after \(committedIndex), at \(consistentIndex)")
        stored = result.version
        size = result.statistics.size
        sizeInUse = result.statistics.sizeInUse
        committedIndex = frozenIndex
        commits += 1
        isCommitting = false
        frozen.removeAll()
    }
}
