public import Platform

/// Describes what `WriteAheadLog.repair` has done, for the caller to log.
public struct WALRepair: Sendable, Equatable {
    /// The path of the truncated segment.
    public var file: String
    /// The path of the copy that was made before the truncation. It is empty if the disk had no space for a copy.
    public var copy: String
    /// The offset at which the segment's last valid record ends, which is the file's new size.
    public var offset: Int64
    /// The number of bytes removed. Most of them are usually preallocated zeros.
    public var removedBytes: Int64
}

extension WriteAheadLog {
    /// Truncates a log that ends inside a record, as after a crash during a write, to its last valid record. If the
    /// disk has space, the segment is first copied to `<name>.broken`, which replaces an older copy.
    ///
    /// - Returns: nil if the last segment ends with a whole record.
    /// - Throws: any other damage, which cannot be repaired.
    public static func repair(on disk: any Disk, directory: String) throws(WALError) -> WALRepair? {
        let names = try segmentNames(on: disk, directory)
        let name = names[names.count - 1]
        let path = join(directory, name.description)
        let segment: SegmentFile
        do throws(DiskError) {
            segment = try SegmentFile.openLocked(name, on: disk, at: path)
        } catch {
            throw error.reason == .locked ? .locked(file: path) : .disk(error)
        }
        var reader = try RecordReader([segment])
        do throws(WALError) {
            while try reader.next() != nil {}
            return nil
        } catch {
            guard error.isRepairable else { throw error }
        }
        let end = reader.offset
        SegmentPipeline.removeLeftovers(on: disk, directory: directory)
        return try onDisk { () throws(DiskError) in
            let size = try segment.file.size()
            var copy = path + ".broken"
            do throws(DiskError) { try copyFile(segment.file, size: size, on: disk, to: copy) } catch {
                guard error.reason == .noSpace else { throw error }
                try? disk.remove(copy)
                copy = ""
            }
            try segment.file.truncate(to: end)
            try segment.file.sync()
            try disk.syncDirectory(directory)
            try segment.file.close()
            return WALRepair(file: path, copy: copy, offset: end, removedBytes: size - end)
        }
    }

    private static func copyFile(
        _ source: any DiskFile, size: Int64, on disk: any Disk, to path: String
    ) throws(DiskError) {
        precondition(path != source.path, "the copy would truncate its source")
        let copy = try disk.open(path, .truncate)
        try copy.truncate(to: size)
        var at: Int64 = 0
        while at < size {
            let bytes = try source.read(at: at, count: Int(min(1 << 20, size - at)))
            if bytes.isEmpty { break }
            // Skip blocks of zeros, so that the copy is sparse: most of a segment is usually only preallocated.
            if bytes.contains(where: { $0 != 0 }) { try copy.write(bytes.span.bytes, at: at) }
            at += Int64(bytes.count)
        }
        try copy.sync()
        try copy.close()
    }

    /// Removes the oldest segments until `count` are left, and stops at the first locked one: an open log locks all
    /// segments that it may need. A `count` of 0 keeps all segments. Any thread may call this.
    /// - Parameter firstLocked: the sequence number of the open log's first segment, if the caller knows it. Older
    ///   segments are removed even if they cannot be opened for locking, as after a copy by another user.
    /// - Returns: the paths of the removed segments.
    public static func purge(
        on disk: any Disk, directory: String, keeping count: Int, firstLocked: UInt64 = 0
    ) throws(WALError) -> [String] {
        try purge(on: disk, directory: directory, keeping: count, firstLocked: firstLocked, into: nil)
    }

    /// Removes this log's oldest unlocked segments until `count` are left. On a local disk, their blocks are freed
    /// later and gradually; see `RemovedSegments`.
    package func purge(keeping count: Int) throws(WALError) -> [String] {
        try Self.purge(
            on: disk, directory: directory, keeping: count, firstLocked: firstLocked,
            into: disk.isLocal(directory) ? pipeline.removed : nil)
    }

    private static func purge(
        on disk: any Disk, directory: String, keeping count: Int, firstLocked: UInt64, into later: RemovedSegments?
    ) throws(WALError) -> [String] {
        precondition(count >= 0, "\(count) segments to keep")
        guard count > 0 else { return [] }
        let names = try segmentNames(on: disk, directory)
        var removed: [String] = []
        for name in names.dropLast(count) {
            let path = join(directory, name.description)
            let isRemoved = try onDisk { () throws(DiskError) in
                try removeUnlocked(path, on: disk, isUnused: name.sequence < firstLocked, into: later)
            }
            guard isRemoved else { break }
            removed.append(path)
        }
        return removed
    }

    /// Removes a segment, or returns false if it is locked. The removal is made durable, so that a crash neither leaves
    /// a gap between segments nor brings back a segment that has been truncated since.
    private static func removeUnlocked(
        _ path: String, on disk: any Disk, isUnused: Bool, into later: RemovedSegments?
    ) throws(DiskError) -> Bool {
        var file: (any DiskFile)?
        do throws(DiskError) { file = try disk.open(path, .readWrite) } catch {
            guard isUnused, error.reason == .permissionDenied else { throw error }
        }
        do throws(DiskError) {
            try file?.lock(.openFileDescription)
        } catch {
            guard error.reason == .locked else { throw error }
            return false
        }
        try disk.remove(path)
        if later == nil { try file?.close() }
        try disk.syncDirectory(parent(of: path))
        if let file { later?.add(file) }
        return true
    }
}
