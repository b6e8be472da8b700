internal import Base
public import Platform
internal import RaftCore

extension WriteAheadLog {
    /// Whether `directory` holds a log: at least one name that ends in `.wal`. A directory that does not exist holds
    /// none.
    public static func exists(on disk: any Disk, directory: String) throws(WALError) -> Bool {
        try onDisk { () throws(DiskError) in
            guard try disk.exists(directory) else { return false }
            return try disk.list(directory).contains { $0.hasSuffix(".wal") }
        }
    }

    /// Creates a log in `directory`; the directory above it must exist.
    ///
    /// The first segment is written in `<directory>.tmp`, which is then renamed: a crash leaves the whole log or none.
    /// If `directory` already exists, it may be a mount point or hold other files. It is then kept, and the segment is
    /// moved into it.
    public static func create(
        on disk: any Disk, clock: any Clock, directory: String, metadata: WALMetadata, options: Options = Options()
    ) throws(WALError) -> WriteAheadLog {
        if try exists(on: disk, directory: directory) { throw .exists(directory: directory) }
        let name = SegmentName(sequence: 0, index: .zero)
        let data = metadata.encoded()
        assert((try? WALMetadata(decoding: data)) == metadata, "metadata that read back differently")
        var encoder = RecordEncoder(crc: 0)
        encoder.appendChecksum()
        encoder.append(.metadata, data)
        encoder.append(WALSnapshot())
        precondition(Int64(encoder.frames.count) < options.segmentSize, "a segment has room for more than its head")
        let segment = try onDisk { () throws(DiskError) in
            let staysInPlace = try disk.exists(directory)
            let temporary = staysInPlace ? join(directory, "first.tmp") : directory + ".tmp"
            let first = join(temporary, name.description)
            try removeAttempt(on: disk, temporary, first)
            do throws(DiskError) {
                try writeFirstSegment(on: disk, temporary, first, encoder.frames.joined, options: options)
                if staysInPlace {
                    try disk.rename(first, to: join(directory, name.description))
                    try disk.remove(temporary)
                } else {
                    try disk.rename(temporary, to: directory)
                }
            } catch {
                try? removeAttempt(on: disk, temporary, first)
                throw error
            }
            if options.syncs { try disk.syncDirectory(staysInPlace ? directory : parent(of: directory)) }
            return try SegmentFile.openLocked(name, on: disk, at: join(directory, name.description))
        }
        return WriteAheadLog(
            disk: disk, clock: clock, directory: directory, options: options,
            opened: Opened(
                segments: [segment], offset: Int64(encoder.frames.count), reserved: options.segmentSize,
                crc: encoder.crc.value, metadata: data, hardState: .init(), lastIndex: .zero))
    }

    private static func writeFirstSegment(
        on disk: any Disk, _ directory: String, _ path: String, _ head: [UInt8], options: Options
    ) throws(DiskError) {
        try disk.createDirectory(directory)
        let file = try disk.open(path, .create)
        try file.lock(.openFileDescription)
        try file.allocate(upTo: options.segmentSize)
        try file.write(head.span.bytes, at: 0)
        if options.syncs {
            try file.syncData()
            // Without a sync of the directory, a crash after the rename could lose the segment's name.
            try disk.syncDirectory(directory)
        }
        try file.close()
    }

    /// Removes the temporary directory that an interrupted `create` has left. Fails if the directory holds unknown
    /// files.
    private static func removeAttempt(on disk: any Disk, _ directory: String, _ segment: String) throws(DiskError) {
        precondition(directory.hasSuffix(".tmp"), "\(directory) may hold a log")
        guard try disk.exists(directory) else { return }
        // etcd tests each directory that it creates by writing a file `.touch`, which may have been left behind too.
        for file in [segment, join(directory, ".touch")] where try disk.exists(file) { try disk.remove(file) }
        try disk.remove(directory)
    }
}
