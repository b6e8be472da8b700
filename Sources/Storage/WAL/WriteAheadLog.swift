public import Base
internal import Platform
public import RaftCore

/// A member's log of entries and hard states on disk, in etcd's format (`docs/formats/wal.md`).
///
/// One thread owns the log and makes all calls; other threads may use only `pipeline`. After a failed write or sync all
/// calls fail with `.failed`, because the content of the disk is then unknown: the log has to be opened, and perhaps
/// repaired, again. Only a write that fails because the disk is full may be retried; see `WALError.noSpace`.
///
/// Invariants:
/// 1. Segments before the last one end with their data; the last one holds zeros from `offset` on.
/// 2. `encoder.crc` covers the data of all records up to `offset`.
/// 3. Every segment in `segments` is locked against other processes.
public final class WriteAheadLog {
    public struct Options: Sendable {
        /// A segment is closed once its records take this many bytes.
        public var segmentSize: Int64 = 64_000_000
        /// Whether the log is synced. It is false for `--unsafe-no-fsync`, with which a power loss may lose
        /// acknowledged writes.
        public var syncs = true
        /// Whether a log that is synced uses direct I/O through its file's `DiskAppender`, which bypasses the page
        /// cache.
        package var writesDirectly: Bool = true
        /// Whether old segments stay even on a full disk.
        package var keepsAllSegments: Bool = false
        #if DEBUG
            /// Injects a bug for tests: `open` assumes that the page cache's content is durable, and does not rewrite
            /// the last segment.
            package var trustsPageCache = false
        #endif

        public init() {}

        /// Whether the last segment is rewritten when the log is opened.
        var rewritesTail: Bool {
            #if DEBUG
                syncs && !trustsPageCache
            #else
                syncs
            #endif
        }
    }

    /// The size and the durations of one save, for metrics.
    public struct SaveStatistics: Sendable, Equatable {
        public var bytes = 0
        public var writeDuration: Duration = .zero
        /// The duration of the sync, or nil if the save did not sync.
        public var syncDuration: Duration?
        /// Whether the save has cut the log, that is, started a new segment. The caller can then prepare the next one.
        public var isCut = false

        public init() {}
    }

    /// Allocates the next segment in advance.
    public let pipeline: SegmentPipeline
    public let directory: String
    /// The index of the last entry that was written.
    public private(set) var lastIndex: LogIndex

    /// The path of the last segment, to which records are written.
    public var tailPath: String { segments[segments.count - 1].path }

    /// The sector size of direct writes in bytes, or nil if the log is written through the page cache.
    package var directSectorBytes: Int? { appender?.sector }

    /// The sequence number of the oldest segment that this log has locked.
    public var firstLocked: UInt64 { segments[0].name.sequence }

    let disk: any Disk
    private let clock: any Clock
    private let options: Options
    private let metadata: [UInt8]
    private var segments: [SegmentFile]
    /// The offset of the next record in the last segment.
    private var offset: Int64
    /// The size of the last segment, all of whose blocks are allocated.
    private var reserved: Int64
    /// Whether the last segment grows in steps larger than a write needs. It becomes false once such a step has failed,
    /// and true again with the next segment.
    private var reservesAhead: Bool = true
    /// The position of the hard state record that ends the encoder's buffer, as long as no write of that buffer has
    /// been attempted. The next save rewinds to this position and so replaces the record.
    private var unwrittenState: RecordEncoder.Mark?
    /// The direct-I/O writer for the last segment, or nil if the disk has none or the log is not synced.
    private var appender: (any DiskAppender)?
    /// A copy of the bytes that have been written but not synced yet, or nil on a local disk. NFS may report only at a
    /// later write that it had no space for these bytes, and they must then be written again.
    private var unsynced: [UInt8]?
    private var mayHaveLostUnsynced: Bool = false
    private var encoder: RecordEncoder
    private var hardState: HardState
    private var isUsable = true

    /// The initial state that `create` and `open` pass to the log's initializer.
    struct Opened {
        var segments: [SegmentFile]
        var offset: Int64
        /// How many bytes of the last segment have their blocks allocated.
        var reserved: Int64
        var crc: UInt32
        var metadata: [UInt8]
        var hardState: HardState
        var lastIndex: LogIndex
    }

    init(disk: any Disk, clock: any Clock, directory: String, options: Options, opened: Opened) {
        precondition(!opened.segments.isEmpty)
        precondition(opened.offset > 0, "records are appended after the head of a segment")
        assert(
            zip(opened.segments, opened.segments.dropFirst()).allSatisfy { $0.name.sequence + 1 == $1.name.sequence },
            "segments that are not consecutive")
        self.disk = disk
        self.clock = clock
        self.directory = directory
        self.options = options
        pipeline = SegmentPipeline(
            disk: disk, directory: directory, size: options.segmentSize, keepsAllSegments: options.keepsAllSegments)
        segments = opened.segments
        offset = opened.offset
        reserved = opened.reserved
        encoder = RecordEncoder(crc: opened.crc)
        metadata = opened.metadata
        hardState = opened.hardState
        lastIndex = opened.lastIndex
        unsynced = disk.isLocal(directory) ? nil : []
        appender = makeAppender()
    }

    // MARK: Writing

    /// Appends entries, then the hard state, with one write and at most one sync; creates a new segment when this one
    /// is full. O(bytes).
    /// - Parameters:
    ///   - hardState: the new hard state, or nil or empty if it has not changed.
    ///   - entries: consecutive entries, the first at most at `lastIndex` + 1. They replace the log's entries from that
    ///     index on.
    ///   - sync: whether everything saved so far is durable when the call returns. May be false if there are no entries
    ///     and neither term nor vote has changed, or if the caller calls `sync` before it acts on the save.
    @discardableResult
    public func save(
        hardState: HardState?, entries: [Entry], sync: Bool
    ) throws(WALError) -> SaveStatistics {
        try checkUsable()
        if let first = entries.first {
            precondition(
                first.index > .zero && first.index <= lastIndex.next(), "entry \(first.index) after \(lastIndex)")
        }
        assert(zip(entries, entries.dropFirst()).allSatisfy { $0.term <= $1.term }, "terms fall from entry to entry")
        // Drop the hard state of an earlier save that a full disk has deferred, so that this write has only one, at its
        // end. Recovery (`findHole`) takes a hard state that is followed by other records as proof of a sync.
        let formerState: RecordEncoder.Mark? = unwrittenState.take()
        if let formerState { encoder.rewind(to: formerState) }
        var expected = entries.first?.index ?? lastIndex
        for entry in entries {
            precondition(entry.index == expected, "entry \(entry.index), expected \(expected)")
            encoder.append(entry)
            lastIndex = expected
            expected = expected.next()
        }
        if let hardState, !hardState.isEmpty {
            check(hardState)
            self.hardState = hardState
        }
        if formerState != nil || hardState?.isEmpty == false {
            unwrittenState = encoder.mark
            encoder.append(self.hardState)
        }
        return try flush(sync: sync)
    }

    /// Checks the invariants that raft relies on after a restart: term and commit index never decrease, a vote is given
    /// once in a term, and committed entries are in the log or in a snapshot.
    private func check(_ next: HardState) {
        let last = hardState
        precondition(next.term >= last.term, "term \(next.term) after \(last.term)")
        precondition(
            next.term > last.term || last.vote == .none || next.vote == last.vote,
            "vote for \(next.vote) after one for \(last.vote) in term \(next.term)")
        precondition(next.commit >= last.commit, "commit index \(next.commit) after \(last.commit)")
        precondition(next.commit <= lastIndex, "commit index \(next.commit), last entry \(lastIndex)")
    }

    /// Appends the record of a snapshot, whose file must be durable, and syncs. Raises `lastIndex` to its index.
    @discardableResult
    public func saveSnapshot(_ snapshot: WALSnapshot) throws(WALError) -> SaveStatistics {
        try checkUsable()
        precondition(snapshot.index > .zero, "only a new log has a record of the empty snapshot")
        unwrittenState = nil
        encoder.append(snapshot)
        lastIndex = max(lastIndex, snapshot.index)
        return try flush(sync: true)
    }

    /// Makes everything saved so far durable.
    /// - Returns: the duration of the sync.
    @discardableResult
    public func sync() throws(WALError) -> Duration {
        try checkUsable()
        let start = clock.now()
        try attempt { () throws(DiskError) in try syncTail() }
        return clock.now() - start
    }

    private func flush(sync: Bool) throws(WALError) -> SaveStatistics {
        var statistics = SaveStatistics()
        statistics.bytes = encoder.frames.count
        let start = clock.now()
        let next: PreparedSegment?
        let directSince: Instant?
        do throws(DiskError) {
            if pipeline.takeSpaceRequest() { try releasePreallocation(after: offset + Int64(statistics.bytes)) }
            if statistics.bytes == 0 { return statistics }
            try reserve(upTo: offset + Int64(statistics.bytes))
            unwrittenState = nil
            try retryLostWrites()
            directSince = try append(encoder.frames)
            next = offset + Int64(statistics.bytes) >= options.segmentSize ? try takeNextSegment() : nil
        } catch {
            mayHaveLostUnsynced = true
            if error.reason == .noSpace { throw .noSpace(error) }
            isUsable = false
            throw .disk(error)
        }
        offset += Int64(statistics.bytes)
        precondition(offset <= reserved, "a write beyond the allocated blocks")
        if !(sync && options.syncs) { unsynced? += encoder.frames.joined }
        encoder.clear()
        let written = clock.now()
        statistics.writeDuration = written - start
        if let next {
            try attempt { () throws(DiskError) in try cut(to: next) }
            statistics.isCut = true
        } else if sync && options.syncs {
            try attempt { () throws(DiskError) in try syncTail() }
            // Drop the written pages from the page cache, once per MiB. The log is read only at start-up, and its pages
            // would evict the backend's.
            if offset >> 20 != (offset - Int64(statistics.bytes)) >> 20 {
                tail.file.releaseCache(upTo: (offset >> 20) << 20)
            }
        } else {
            return statistics
        }
        // A direct write counts as sync time, because it does the I/O that the sync would otherwise wait for.
        statistics.syncDuration = clock.now() - (directSince ?? written)
        return statistics
    }

    /// Writes `bytes` at the end of the last segment, with direct I/O if possible.
    /// - Returns: the time at which a direct write began, or nil if the write went through the page cache.
    private func append(_ bytes: GatheredBytes) throws(DiskError) -> Instant? {
        if let appender {
            let start: Instant = clock.now()
            if try appender.append(bytes, at: offset, limit: reserved) { return start }
        }
        try tail.file.write(bytes, at: offset)
        return nil
    }

    /// Returns a new segment to switch to, or nil if the disk has no space for one. The current segment then grows
    /// beyond its normal size, so that deletions and other entries that free space can still be written.
    private func takeNextSegment() throws(DiskError) -> PreparedSegment? {
        if pipeline.isOverdue { return nil }
        do throws(DiskError) { return try pipeline.take() } catch {
            guard error.reason == .noSpace else { throw error }
            pipeline.markOverdue()
            return nil
        }
    }

    /// Frees the preallocated space of the last segment after `end`, except for a margin for entries that free space,
    /// such as deletions.
    private func releasePreallocation(after end: Int64) throws(DiskError) {
        let margin = options.segmentSize / 16
        guard reserved > end + 2 * margin else { return }
        try tail.file.truncate(to: end + margin)
        reserved = end + margin
        pipeline.markOverdue()
    }

    /// Allocates the blocks for a write in advance, so that a full disk cannot interrupt the write. A segment that is
    /// shorter than `options.segmentSize` grows in large steps, because each allocation makes the next sync commit the
    /// file system's journal.
    private func reserve(upTo end: Int64) throws(DiskError) {
        guard end > reserved else { return }
        let ahead: Int64 = min(end + options.segmentSize / 16, options.segmentSize)
        if reservesAhead, ahead > end, !pipeline.isOverdue {
            reservesAhead = (try? tail.file.grow(from: reserved, to: ahead)) != nil
            if reservesAhead {
                reserved = ahead
                return
            }
        }
        try tail.file.grow(from: reserved, to: end)
        reserved = end
    }

    /// Truncates the last segment to its data and creates the next one. The order matters: the old segment is durable
    /// before the new one exists, and the new one's first records are durable before it gets its name.
    private func cut(to prepared: PreparedSegment) throws(DiskError) {
        try tail.file.truncate(to: offset)
        try syncTail()
        let name = SegmentName(sequence: tail.name.sequence + 1, index: lastIndex.next())
        encoder.appendHead(metadata: metadata, hardState: hardState)
        let headSize = encoder.frames.count
        precondition(Int64(headSize) < options.segmentSize, "a head of \(headSize) bytes fills the segment")
        try prepared.file.write(encoder.frames, at: 0)
        encoder.clear()
        if options.syncs { try prepared.file.syncData() }
        let path = join(directory, name.description)
        try disk.rename(prepared.path, to: path)
        if options.syncs { try disk.syncDirectory(directory) }
        // Reopen the segment, so that errors name the file by its final path.
        try prepared.file.close()
        segments.append(try SegmentFile.openLocked(name, on: disk, at: path))
        appender = makeAppender()
        offset = Int64(headSize)
        reserved = prepared.size
        reservesAhead = true
    }

    // MARK: Closing

    /// Releases the locks on the segments that are not needed to read from `index` on, so that `purge` may remove them.
    /// The newest segment that begins before `index` stays locked, as do all later ones.
    public func releaseLocks(upTo index: LogIndex) throws(WALError) {
        precondition(index <= lastIndex, "segments up to \(index) are still to be written")
        let firstAfter = segments.firstIndex { $0.name.index >= index } ?? segments.count
        let released = segments.prefix(max(0, firstAfter - 1))
        try onDisk { () throws(DiskError) in for segment in released { try segment.file.close() } }
        segments.removeFirst(released.count)
    }

    /// Syncs, releases all locks and removes the prepared segment. Further calls fail with `.failed`. A log that has
    /// failed is not synced, but releases its locks, too.
    public func close() throws(WALError) {
        pipeline.close()
        appender = nil
        // Closing fails only for a file that is closed already.
        defer { for segment in segments { try? segment.file.close() } }
        guard isUsable else { return }
        try attempt(syncTail)
        isUsable = false
    }

    private func makeAppender() -> (any DiskAppender)? {
        options.syncs && options.writesDirectly ? tail.file.makeAppender() : nil
    }

    private var tail: SegmentFile { segments[segments.count - 1] }

    private func syncTail() throws(DiskError) {
        try retryLostWrites()
        if options.syncs { try tail.file.syncData() }
        unsynced?.removeAll()
    }

    private func retryLostWrites() throws(DiskError) {
        if mayHaveLostUnsynced, let unsynced, !unsynced.isEmpty {
            try write(unsynced, to: tail.file, at: offset - Int64(unsynced.count))
        }
        mayHaveLostUnsynced = false
    }

    private func checkUsable() throws(WALError) {
        guard isUsable else { throw .failed(file: join(directory, tail.name.description)) }
    }

    private func attempt(_ body: () throws(DiskError) -> Void) throws(WALError) {
        do throws(DiskError) {
            try body()
        } catch {
            isUsable = false
            throw .disk(error)
        }
    }
}

/// Writes `bytes` at `offset`. This is a separate function so that no reference to the buffer remains afterwards, which
/// lets the buffer keep its memory when it is cleared.
private func write(_ bytes: [UInt8], to file: any DiskFile, at offset: Int64) throws(DiskError) {
    try file.write(bytes.span.bytes, at: offset)
}

extension SegmentFile {
    /// Opens a segment for writing and locks it.
    static func openLocked(_ name: SegmentName, on disk: any Disk, at path: String) throws(DiskError) -> SegmentFile {
        let file = try disk.open(path, .readWrite)
        try file.lock(.openFileDescription)
        return SegmentFile(name: name, path: path, file: file)
    }
}

extension RecordEncoder {
    /// Appends the records that begin every segment after the first: checksum, metadata and the current hard state.
    mutating func appendHead(metadata: [UInt8], hardState: HardState) {
        appendChecksum()
        append(.metadata, metadata)
        if !hardState.isEmpty { append(hardState) }
    }
}
