package import Base
internal import MartletEtcdProto
internal import MartletRaftProto
package import Platform
internal import RaftCore

/// Describes data loss in the WAL's last segment: zeros that look like a torn write, but that have replaced synced
/// entries. `WriteAheadLog.findHole` detects it.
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
    /// Searches the bytes after the apparent end of the log for proof that synced entries were lost, which no crash
    /// explains. Call it before `open` and `repair`, which erase those bytes.
    ///
    /// A save writes its entries and then its hard state, and a save with entries is synced before the next save
    /// begins. So any record after a hard state proves that the entries before that hard state were durable. See
    /// docs/formats/wal.md, "Reading".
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

    /// The search for records gives up after this many zero bytes, so that a start does not read all the preallocated
    /// space.
    private static let maxHoleBytes: Int = 1 << 20
    /// The most unreadable gaps that `findHole` skips in its search for later records. Each gap costs a read, and a
    /// stored value may be full of bytes that look like records.
    private static let maxHoles: Int = 64
    /// The size of a frame's head: the length word, and the tags and values of the type and the checksum.
    private static let headBytes: Int = 16

    /// Finds the next bytes from `start` on that look like the beginning of a WAL record, and returns that record's end
    /// and stored checksum. Only the checksums of the following records can confirm that it is a real record.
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

/// Reads WAL records in order, to find the highest entry index that is proven to have been synced.
private struct SaveTracker {
    /// The highest index that the log has had.
    private(set) var newest: LogIndex
    /// The value of `newest` at the last hard state record.
    private var saved: LogIndex = .zero
    /// The value of `newest` at the last hard state that another record follows. The entries up to this index were
    /// synced.
    private(set) var durable: LogIndex = .zero

    init(newest: LogIndex) { self.newest = newest }

    /// Reads all remaining records of `reader`.
    /// - Returns: the damage that ended the records, or nil if they ended normally.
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
