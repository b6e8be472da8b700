package import Base
internal import MartletEtcdProto
package import Platform

/// An open segment file of the WAL, with its parsed name and its path.
package struct SegmentFile {
    package var name: SegmentName
    package var path: String
    package var file: any DiskFile

    package init(name: SegmentName, path: String, file: any DiskFile) {
        self.name = name
        self.path = path
        self.file = file
    }
}

/// Reads the records of consecutive WAL segments and verifies their framing and checksums. Call `next()` until it
/// returns nil, and decode each record with `content(of:after:)` before reading the next one.
///
/// Invariants: `offset` is the end of the last good record of the current segment; `crc` covers the data of all records
/// that were returned.
package struct RecordReader {
    package struct Record {
        package var type: Int64
        package var crc: UInt32
        /// The range of the record's data in the reader's `buffer`. It is valid until the next call of `next()`.
        package var data: Range<Int>
        /// Where the frame starts: the position of its segment in the list, and the offset in that segment.
        package var segment: Int
        package var offset: Int64
        /// The type that the record must have because it is in the head of a segment, or nil for all later records.
        var requiredType: RecordType?
    }

    /// The types of the records with which every segment begins.
    private static let head: [RecordType] = [.crc, .metadata]

    private let segments: [SegmentFile]
    private let endsLog: Bool
    package private(set) var buffer: [UInt8] = []
    /// The offset of the buffer's first byte in the current segment.
    private var bufferOffset: Int64 = 0
    package private(set) var segment = 0
    package private(set) var offset: Int64 = 0
    private var size: Int64
    /// The types of the records at the head of the current segment that have not been read yet.
    private var restOfHead: ArraySlice<RecordType> = RecordReader.head[...]
    package private(set) var crc = CRC32C()

    /// The number of bytes to read at a time, unless a record is larger.
    private static let chunk: Int64 = 1 << 20
    /// The unit that a disk writes atomically, in bytes.
    private static let sector: Int64 = 512
    /// The largest number of bytes in a frame before its data: the length word and the record's first fields.
    private static let maxHeadBytes: Int64 = 32

    /// - Parameters:
    ///   - segments: the segments to read, in ascending order.
    ///   - endsLog: whether the last of `segments` is the log's last segment, whose end may be torn by a crash.
    package init(_ segments: [SegmentFile], endsLog: Bool = true) throws(WALError) {
        precondition(!segments.isEmpty)
        assert(zip(segments, segments.dropFirst()).allSatisfy { $0.name < $1.name }, "segments out of order")
        self.endsLog = endsLog
        self.segments = segments
        size = try onDisk { () throws(DiskError) in try segments[0].file.size() }
    }

    /// Creates a reader for the log's last segment that starts at the frame at `offset`. `crc` is the checksum of all
    /// data before that frame.
    init(_ segment: SegmentFile, at offset: Int64, crc: UInt32) throws(WALError) {
        try self.init([segment])
        self.offset = offset
        self.crc = CRC32C(crc)
        restOfHead = []
    }

    /// Returns the next record, or nil at the end of the last segment. A segment ends at its last byte or at a zero
    /// length word.
    package mutating func next() throws(WALError) -> Record? {
        while true {
            if size > offset {
                guard size - offset >= 8 else { throw unexpectedEnd(needed: 8) }
                try load(8)
                let word = word(at: Int(offset - bufferOffset))
                do throws(WALError) { if word != 0 { return try record(word) } } catch {
                    if error.isRepairable, try isRecordIntact() { throw .wrongLength(file: fileName, offset: offset) }
                    throw error
                }
                // A zero in the frame's 8-byte length field normally ends the log. If an intact record follows, it is
                // damage instead, unless the field ends a disk sector. A crash can lose one sector and keep the next,
                // but cannot lose part of a sector.
                if (offset + 8) % RecordReader.sector != 0, try isRecordIntact() {
                    throw .wrongLength(file: fileName, offset: offset)
                }
            }
            guard segment + 1 < segments.count else { return nil }
            segment += 1
            let file = segments[segment].file
            size = try onDisk { () throws(DiskError) in try file.size() }
            offset = 0
            restOfHead = RecordReader.head[...]
            buffer = []
            bufferOffset = 0
        }
    }

    private mutating func record(_ word: UInt64) throws(WALError) -> Record {
        let count = Int64(word & 0x00FF_FFFF_FFFF_FFFF)
        let padding = word >> 63 == 1 ? Int64((word >> 56) & 7) : 0
        let total = 8 + count + padding
        guard total <= size - offset else { throw unexpectedEnd(needed: total) }
        try load(total)
        let start = Int(offset - bufferOffset) + 8
        let body = start..<(start + Int(count))
        assert(start >= 8 && body.upperBound <= buffer.count, "the frame is not in the buffer")
        var type: UInt64 = 0
        var stored: UInt64 = 0
        var data = start..<start
        do throws(WireError) {
            var cursor = WireCursor(body)
            while let (field, value) = try cursor.next(in: buffer.span) {
                switch (field, value) {
                case (1, .varint(let number)): type = number
                case (2, .varint(let number)): stored = number
                case (3, .bytes(let range)): data = range
                case (1...3, _): throw .unexpectedWireType(field: field)
                default: break
                }
            }
            if stored > UInt64(UInt32.max) { throw .outOfRange(field: 2) }
        } catch {
            if isTorn(total) { throw unexpectedEnd(needed: total) }
            throw .malformed(file: fileName, offset: offset, reason: error)
        }
        assert(data.lowerBound >= body.lowerBound && data.upperBound <= body.upperBound, "data outside their record")
        let record = Record(
            type: Int64(bitPattern: type), crc: UInt32(stored), data: data, segment: segment, offset: offset,
            requiredType: restOfHead.popFirst())
        try check(record, total)
        guard total % 8 == 0 else { throw .wrongLength(file: fileName, offset: offset) }
        offset += total
        return record
    }

    /// Decodes the message in the record that `next` returned last.
    func decode<Message>(
        _ record: Record, _ body: (_ bytes: [UInt8], _ range: Range<Int>) throws(WireError) -> Message
    ) throws(WALError) -> Message {
        assert(
            record.segment == segment && record.offset < offset && record.data.upperBound <= Int(offset - bufferOffset),
            "only the last record is in the buffer")
        do throws(WireError) {
            return try body(buffer, record.data)
        } catch {
            throw .malformed(file: fileName, offset: record.offset, reason: error)
        }
    }

    private mutating func check(_ record: Record, _ total: Int64) throws(WALError) {
        var computed = crc
        if record.type == RecordType.crc.rawValue {
            // A reader that starts in the middle of the log has no checksum yet and continues from the stored one.
            if computed.value == 0 { computed = CRC32C(record.crc) }
        } else {
            computed.update(buffer.span.bytes.extracting(record.data))
            if computed.value != record.crc, isTorn(total) { throw unexpectedEnd(needed: total) }
        }
        guard computed.value == record.crc else {
            throw .checksumMismatch(file: fileName, offset: offset, expected: record.crc, found: computed.value)
        }
        crc = computed
    }

    /// Whether a bad record looks like a write that a crash has torn: the record is in the last segment, and its bytes
    /// in at least one sector are all zeros.
    private func isTorn(_ total: Int64) -> Bool {
        guard isInTail else { return false }
        var at = offset + 8
        let end = offset + total
        while at < end {
            let next = min(end, (at / RecordReader.sector + 1) * RecordReader.sector)
            if buffer[Int(at - bufferOffset)..<Int(next - bufferOffset)].allSatisfy({ $0 == 0 }) { return true }
            at = next
        }
        return false
    }

    /// Whether the record at `offset` is complete and has a valid checksum, judged without the frame's 8-byte length
    /// prefix. No checksum covers that prefix, and damage to it must not be mistaken for the end of the log.
    private mutating func isRecordIntact() throws(WALError) -> Bool {
        let available = min(RecordReader.maxHeadBytes, size - offset)
        try load(available)
        let start = Int(offset - bufferOffset)
        var cursor = WireCursor((start + 8)..<(start + Int(available)))
        // Read six varints: the tag and value of the type, the tag and value of the checksum, and the tag and length of
        // the data.
        var head: [UInt64] = []
        while head.count < 6, let number = try? cursor.varint(in: buffer.span) { head.append(number) }
        guard head.count == 6, head[0] == 0x08, head[2] == 0x10, head[4] == 0x1A, (1...UInt64(size)).contains(head[5])
        else { return false }
        let data = (cursor.offset - start)..<(cursor.offset - start + Int(head[5]))
        let total = Int64(data.upperBound + 7) / 8 * 8
        guard total <= size - offset else { return false }
        try load(total)
        var computed = crc
        computed.update(buffer.span.bytes.extracting(droppingFirst: Int(offset - bufferOffset)).extracting(data))
        return UInt64(computed.value) == head[3]
    }

    /// Loads at least `count` bytes from `offset` on into the buffer. The caller has checked that the segment is long
    /// enough.
    private mutating func load(_ count: Int64) throws(WALError) {
        assert(count >= 8 && count <= size - offset, "\(count) bytes at \(offset) of \(size)")
        if offset >= bufferOffset, offset + count <= bufferOffset + Int64(buffer.count) { return }
        let wanted = Int(min(max(count, RecordReader.chunk), size - offset))
        let file = segments[segment].file
        let start = offset
        var bytes = try onDisk { () throws(DiskError) in try file.read(at: start, count: wanted) }
        while bytes.count < wanted {
            let done = bytes.count
            let more = try onDisk { () throws(DiskError) in
                try file.read(at: start + Int64(done), count: wanted - done)
            }
            if more.isEmpty { break }
            bytes += more
        }
        buffer = bytes
        bufferOffset = offset
        guard Int64(bytes.count) >= count else { throw unexpectedEnd(needed: count) }
    }

    private func word(at index: Int) -> UInt64 {
        var word: UInt64 = 0
        for i in 0..<8 { word |= UInt64(buffer[index + i]) << UInt64(8 * i) }
        return word
    }

    private var isInTail: Bool { endsLog && segment + 1 == segments.count }

    package var fileName: String { segments[segment].name.description }

    private func unexpectedEnd(needed: Int64) -> WALError {
        .unexpectedEnd(
            file: fileName, offset: offset, needed: needed, available: size - offset,
            isTail: isInTail)
    }
}

/// Runs disk calls and converts their errors.
func onDisk<R>(_ body: () throws(DiskError) -> R) throws(WALError) -> R {
    do throws(DiskError) {
        return try body()
    } catch {
        throw .disk(error)
    }
}
