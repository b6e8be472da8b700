package import Base
internal import MartletEtcdProto
internal import MartletRaftProto
package import Platform
internal import RaftCore

/// Zeros in the last segment that look like a torn write, although they are where synced entries were.
package struct WALHole: Equatable, Sendable, CustomStringConvertible {
    package var file: String
    package var offset: Int64
    /// The last entry that can be read.
    package var lastIndex: LogIndex
    /// The log was durable up to at least this entry.
    package var durableIndex: LogIndex

    package var description: String {
        "wal: records are missing in file '\(file)' at position: \(offset), behind entry \(lastIndex), although later "
            + "ones show that the entries up to \(durableIndex) were on the disk"
    }
}

extension WriteAheadLog {
    /// Looks behind the end of the log, which `open` and `repair` erase, for proof that no crash has caused it.
    ///
    /// A save writes its entries, then its hard state, and one with entries is synced before the next begins. So any
    /// record behind a hard state shows that the entries before it were durable. docs/formats/wal.md, "Reading".
    /// - Returns: nil if there is no proof, or if the segment has damage that `open` refuses.
    /// - Complexity: O(bytes of records in the last segment).
    package static func findHole(on disk: any Disk, directory: String) throws(WALError) -> WALHole? {
        let names: [SegmentName] = try segmentNames(on: disk, directory)
        let name: SegmentName = names[names.count - 1]
        let path: String = join(directory, name.description)
        let file: any DiskFile = try onDisk { () throws(DiskError) in try disk.open(path, .read) }
        let segment: SegmentFile = SegmentFile(name: name, path: path, file: file)
        var saves: SaveTracker = SaveTracker(newest: name.index == .zero ? .zero : name.index.previous())
        var reader: RecordReader = try RecordReader([segment])
        if let error = try saves.read(&reader), !error.isRepairable { return nil }
        let end = reader.offset
        let last = saves.newest
        for _ in 0..<maxHoles {
            guard let frame = try nextFrame(in: file, from: reader.offset) else { break }
            reader = try RecordReader(segment, at: frame.end, crc: frame.crc)
            _ = try saves.read(&reader)
        }
        guard saves.durable > last else { return nil }
        return WALHole(file: name.description, offset: end, lastIndex: last, durableIndex: saves.durable)
    }

    /// The search for records gives up after this many zeros, so that a start does not read all the reserved space.
    private static let maxHoleBytes: Int = 1 << 20
    /// Each costs a read, and a value may be full of bytes that look like records.
    private static let maxHoles: Int = 64
    /// The length word, and the tags and values of type and checksum.
    private static let headBytes: Int = 16

    /// The next bytes that look like the head of a record. Only the checksums of the records behind it can tell.
    private static func nextFrame(in file: any DiskFile, from start: Int64) throws(WALError) -> (
        end: Int64, crc: UInt32
    )? {
        let size: Int64 = try onDisk { () throws(DiskError) in try file.size() }
        var offset = start
        var zeros = 0
        while zeros <= maxHoleBytes {
            let base: Int64 = offset
            let bytes: [UInt8] = try onDisk { () throws(DiskError) in try file.read(at: base, count: 64 << 10) }
            guard bytes.count >= headBytes else { return nil }
            let raw: RawSpan = bytes.span.bytes
            var at: Int = -8
            while at + 8 + headBytes <= raw.byteCount {
                at += 8
                offset += 8
                // SAFETY: any eight bytes are a number, and the load checks its bounds.
                let word: UInt64 = raw.unsafeLoadUnaligned(fromByteOffset: at, as: UInt64.self).littleEndian
                zeros = word == 0 ? zeros + 8 : 0
                if word == 0 { continue }
                let count: Int64 = Int64(word & 0x00FF_FFFF_FFFF_FFFF)
                let padding: Int64 = -count & 7
                guard count > 0, word >> 56 == (padding == 0 ? 0 : 0x80 | UInt64(padding)),
                    count + padding <= size - offset, bytes[at + 8] == 0x08, bytes[at + 10] == 0x10
                else { continue }
                var cursor: WireCursor = WireCursor((at + 11)..<(at + headBytes))
                guard let crc = (try? cursor.varint(in: bytes.span)).flatMap(UInt32.init(exactly:)) else { continue }
                return (offset + count + padding, crc)
            }
        }
        return nil
    }
}

/// What a sequence of records shows about the saves that wrote them.
private struct SaveTracker {
    /// The highest index that the log has had.
    private(set) var newest: LogIndex
    /// The same as of the last hard state.
    private var saved: LogIndex = .zero
    /// The same as of the last hard state that has a record behind it.
    private(set) var durable: LogIndex = .zero

    init(newest: LogIndex) { self.newest = newest }

    /// - Returns: the damage at which the records end, if any.
    mutating func read(_ reader: inout RecordReader) throws(WALError) -> WALError? {
        do throws(WALError) {
            while let record = try reader.next() {
                durable = saved
                let index: LogIndex = try reader.decode(record) { bytes, range throws(WireError) in
                    switch RecordType(rawValue: record.type) {
                    case .entry: try Entry(decoding: bytes, in: range).index
                    case .state: try HardState(decoding: bytes, in: range).commit
                    case .snapshot: try WALSnapshot(decoding: bytes, in: range).index
                    case .metadata, .crc, nil: .zero
                    }
                }
                newest = max(newest, index)
                if RecordType(rawValue: record.type) == .state { saved = newest }
            }
            return nil
        } catch {
            if case .disk = error { throw error }
            return error
        }
    }
}
