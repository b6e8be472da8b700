public import Base
internal import MartletEtcdProto
internal import MartletRaftProto
public import Platform
public import RaftCore

/// The state that `WriteAheadLog.open` has read from the log after a snapshot, from which raft restarts.
public struct WALContents: Sendable {
    public var metadata: WALMetadata
    /// The last hard state in the log.
    public var hardState: HardState
    /// The consecutive entries that follow the snapshot.
    public var entries: [Entry]
}

extension WriteAheadLog {
    /// The highest valid index or segment sequence number. No real log reaches it, so a higher number is damage, and
    /// could overflow at a later write.
    private static let highestNumber: UInt64 = UInt64(Int64.max)

    /// Opens a log for appending and reads the records after `snapshot`, which must be one of `validSnapshots`.
    ///
    /// Everything that was read is durable when the call returns. For that the last segment is rewritten, because after
    /// a failed sync the page cache may hold data that no later sync would write. Bytes after the last record are
    /// zeroed, so that they cannot be taken for records later. Fails with a repairable `.unexpectedEnd` if a crash has
    /// torn the last record: `repair` once, then open again.
    /// - Complexity: O(bytes read + bytes of the last segment).
    public static func open(
        on disk: any Disk, clock: any Clock, directory: String, at snapshot: WALSnapshot, options: Options = Options()
    ) throws(WALError) -> (log: WriteAheadLog, contents: WALContents) {
        let all = try segmentNames(on: disk, directory)
        guard let start = all.lastIndex(where: { $0.index <= snapshot.index }) else {
            throw .noSegment(directory: directory, index: snapshot.index)
        }
        let names = all[start...]
        for (a, b) in zip(names, names.dropFirst()) where b.sequence != a.sequence + 1 {
            throw .missingSegment(file: b.description, expected: a.sequence + 1, found: b.sequence)
        }
        var segments = try lock(names, on: disk, directory)
        var replay = ReplayState(start: snapshot)
        var reader = try RecordReader(segments)
        while let record = try reader.next() { try replay.take(record, from: reader) }
        guard reader.offset > 0 else { throw .emptySegment(file: reader.fileName) }
        if !replay.foundStart {
            // The record of the snapshot at which the log is opened lies in an earlier segment. Lock the segments from
            // there on too, so that a purge keeps the record for the next start.
            let first = try position(ofRecordOf: snapshot, in: all[...start], on: disk, directory)
            segments = try lock(all[first..<start], on: disk, directory) + segments
        }
        guard let data = replay.metadata else { throw .metadataMissing(directory: directory) }
        let metadata: WALMetadata
        do throws(WireError) {
            metadata = try WALMetadata(decoding: data)
        } catch {
            throw .malformed(file: names[start].description, offset: 0, reason: error)
        }
        let lastIndex = max(replay.lastIndex, snapshot.index)
        guard lastIndex.rawValue <= highestNumber else {
            throw .entryGap(
                file: reader.fileName, offset: reader.offset, expected: LogIndex(highestNumber), found: lastIndex)
        }
        let contents = WALContents(metadata: metadata, hardState: replay.hardState, entries: replay.entries)
        let tail = segments[segments.count - 1].file
        let end = reader.offset
        SegmentPipeline.removeLeftovers(on: disk, directory: directory)
        var reserved: Int64 = end
        try onDisk { () throws(DiskError) in
            if options.rewritesTail { try rewrite(tail, upTo: end) }
            reserved = try clearTail(tail, from: end)
            guard options.syncs else { return }
            // Sync the zeroed tail before new records are written, so that a crash cannot mix new sectors with stale
            // ones.
            try tail.syncData()
            // Sync the directory too: its sync may have failed after the last segment was renamed.
            try disk.syncDirectory(directory)
            do throws(DiskError) { try disk.syncDirectory(parent(of: directory)) } catch {
                // Ignore all but I/O errors: if the log is a mount point, this process may lack access to the parent,
                // or the parent may not support syncs.
                guard error.reason != .io else { throw error }
            }
        }
        let log = WriteAheadLog(
            disk: disk, clock: clock, directory: directory, options: options,
            opened: Opened(
                segments: segments, offset: end, reserved: reserved, crc: reader.crc.value, metadata: data,
                hardState: replay.hardState, lastIndex: lastIndex))
        return (log, contents)
    }

    private static func lock(
        _ names: ArraySlice<SegmentName>, on disk: any Disk, _ directory: String
    ) throws(WALError) -> [SegmentFile] {
        var segments: [SegmentFile] = []
        for name in names {
            do throws(DiskError) {
                segments.append(try SegmentFile.openLocked(name, on: disk, at: join(directory, name.description)))
            } catch {
                throw error.reason == .locked ? .locked(file: error.path) : .disk(error)
            }
        }
        return segments
    }

    /// Searches the segments before the last of `names` for the record of `snapshot`, and returns the position of the
    /// segment that holds it.
    ///
    /// The record can be that early if a member recorded a leader's snapshot, stopped before it saved the commit index,
    /// and then received the entries up to the snapshot, which went into later segments.
    private static func position(
        ofRecordOf snapshot: WALSnapshot, in names: ArraySlice<SegmentName>, on disk: any Disk, _ directory: String
    ) throws(WALError) -> Int {
        for position in names.indices.dropLast().reversed() {
            guard names[position].sequence + 1 == names[position + 1].sequence else { break }
            let found = try scan(names[position], isLast: false, headOnly: false, on: disk, directory).snapshots
            if found.contains(where: { $0.index == snapshot.index && $0.term == snapshot.term }) { return position }
        }
        throw .snapshotNotFound(directory: directory, index: snapshot.index)
    }

    /// The number of bytes that `rewrite` reads and writes at a time.
    private static let rewriteStep: Int64 = 1 << 20

    /// Writes a file's first `end` bytes over themselves, so that the next sync writes them to the disk. The segments
    /// before the last one do not need it: each was durable before its successor was created.
    private static func rewrite(_ file: any DiskFile, upTo end: Int64) throws(DiskError) {
        var offset: Int64 = 0
        while offset < end {
            let bytes = try file.read(at: offset, count: Int(min(rewriteStep, end - offset)))
            // Another process has truncated the file since it was read.
            if bytes.isEmpty { throw DiskError(.io, operation: "read", path: file.path) }
            try file.write(bytes.span.bytes, at: offset)
            offset += Int64(bytes.count)
        }
        precondition(offset == end, "\(file.path) was rewritten up to \(offset) instead of \(end)")
    }

    /// Zeroes the file from `end` on, by truncating it and allocating the blocks again. On a full disk the file may
    /// stay truncated, because XFS needs more blocks for the allocation than the truncation frees.
    /// - Returns: the file's new size, up to which its blocks are allocated.
    private static func clearTail(_ file: any DiskFile, from end: Int64) throws(DiskError) -> Int64 {
        let size = try file.size()
        if size == end { return end }
        try file.truncate(to: end)
        do throws(DiskError) {
            try file.grow(from: end, to: size)
            return size
        } catch {
            guard error.reason == .noSpace else { throw error }
            return end
        }
    }

    /// Returns the snapshots from which the log can be opened, in the order of their records. They are the recorded
    /// snapshots up to the commit index of the last hard state. A snapshot file without a record, or with a record
    /// beyond the commit index, was not finished before a crash.
    ///
    /// Reads segments from the last one back, without locks or changes. Ignores a partly written last record, which
    /// `open` reports.
    /// - Parameter index: limits the search. Once the newest snapshot at or before this index is found, only the heads
    ///   of the older segments are read, to check that they belong to the same member. Pass nil to read everything.
    /// - Complexity: O(bytes of the segments that are read).
    public static func validSnapshots(
        on disk: any Disk, directory: String, reaching index: LogIndex? = nil
    ) throws(WALError) -> [WALSnapshot] {
        let names = try segmentNames(on: disk, directory)
        var snapshots: [WALSnapshot] = []
        var commit: LogIndex?
        var metadata: [UInt8]?
        var isEnough = false
        for position in names.indices.reversed() {
            // Segments before a gap are not needed: an interrupted purge left them.
            if position + 1 < names.count, names[position].sequence + 1 != names[position + 1].sequence { break }
            let found = try scan(
                names[position], isLast: position + 1 == names.count, headOnly: isEnough, on: disk, directory)
            if let metadata, let other = found.metadata, metadata != other {
                throw .metadataConflict(file: names[position].description, offset: 0)
            }
            metadata = metadata ?? found.metadata
            snapshots = found.snapshots + snapshots
            commit = commit ?? found.commit
            // A snapshot recorded in an earlier segment has an index below this segment's first entry.
            if let index, let commit,
                snapshots.contains(where: {
                    $0.index < .max && $0.index.next() >= names[position].index && $0.index <= min(index, commit)
                }
                )
            {
                isEnough = true
            }
        }
        return snapshots.filter { $0.index <= commit ?? .zero }
    }

    /// Reads one segment and returns its snapshot records, the commit index of its last hard state, and its metadata.
    /// The last two are nil if the segment has no such record.
    /// - Parameter headOnly: whether to stop reading after the metadata record.
    private static func scan(
        _ name: SegmentName, isLast: Bool, headOnly: Bool, on disk: any Disk, _ directory: String
    ) throws(WALError) -> (snapshots: [WALSnapshot], commit: LogIndex?, metadata: [UInt8]?) {
        let path = join(directory, name.description)
        let file = try onDisk { () throws(DiskError) in try disk.open(path, .read) }
        var snapshots: [WALSnapshot] = []
        var commit: LogIndex?
        var metadata: [UInt8]?
        var reader = try RecordReader([SegmentFile(name: name, path: path, file: file)], endsLog: isLast)
        do throws(WALError) {
            while let record = try reader.next() {
                switch RecordType(rawValue: record.type) {
                case .snapshot:
                    snapshots.append(
                        try reader.decode(record) { bytes, range throws(WireError) in
                            try WALSnapshot(decoding: bytes, in: range)
                        })
                case .state:
                    commit = try reader.decode(record) { bytes, range throws(WireError) in
                        try HardState(decoding: bytes, in: range).commit
                    }
                case .metadata:
                    metadata = Array(reader.buffer[record.data])
                    if headOnly { return ([], nil, metadata) }
                case .entry, .crc, nil: break
                }
            }
        } catch {
            guard error.isRepairable else { throw error }
        }
        return (snapshots, commit, metadata)
    }

    /// Returns the names of the segments in `directory`, in ascending order. Other files are ignored.
    package static func segmentNames(on disk: any Disk, _ directory: String) throws(WALError) -> [SegmentName] {
        let names = try onDisk { () throws(DiskError) in try disk.list(directory) }
        let segments = names.compactMap { SegmentName($0) }.sorted()
        guard let last = segments.last else { throw .notFound(directory: directory) }
        guard last.sequence <= highestNumber else {
            let expected = segments.last { $0.sequence <= highestNumber }.map { $0.sequence + 1 } ?? 0
            throw .missingSegment(file: last.description, expected: expected, found: last.sequence)
        }
        return segments
    }
}

/// Accumulates the metadata, hard state and entries of a log while `open` reads its records one by one.
private struct ReplayState {
    let start: WALSnapshot
    var metadata: [UInt8]?
    var hardState = HardState()
    var entries: [Entry] = []
    /// The index of the last entry read, which may be below the index of the snapshot `start`.
    var lastIndex = LogIndex.zero
    var foundStart = false

    init(start: WALSnapshot) { self.start = start }

    mutating func take(_ record: RecordReader.Record, from reader: RecordReader) throws(WALError) {
        switch try reader.content(of: record, after: hardState) {
        case .crc: break
        case .metadata(let data):
            if let metadata, metadata != data {
                throw .metadataConflict(file: reader.fileName, offset: record.offset)
            }
            metadata = data
        case .state(let state): hardState = state
        case .entry(let entry): try take(entry, record, reader)
        case .snapshot(let snapshot):
            guard snapshot.index == start.index else { return }
            guard snapshot.term == start.term else {
                throw .snapshotMismatch(
                    file: reader.fileName, offset: record.offset, index: start.index, expected: start.term,
                    found: snapshot.term)
            }
            foundStart = true
        }
    }

    /// Adds an entry, which replaces any earlier entry with the same index and all entries after that one.
    private mutating func take(
        _ entry: Entry, _ record: RecordReader.Record, _ reader: RecordReader
    ) throws(WALError) {
        lastIndex = entry.index
        guard entry.index > start.index else {
            // The snapshot covers this entry, so it is not kept. But it still replaces all entries with a higher index
            // that were written before it.
            entries.removeAll()
            return
        }
        let position = entry.index.rawValue - start.index.rawValue - 1
        guard position <= UInt64(entries.count) else {
            throw .entryGap(
                file: reader.fileName, offset: record.offset, expected: start.index + (entries.count + 1),
                found: entry.index)
        }
        if position < UInt64(entries.count) { entries.removeSubrange(Int(position)...) }
        precondition((entries.last?.index ?? start.index).next() == entry.index, "a gap before entry \(entry.index)")
        entries.append(entry)
    }
}
