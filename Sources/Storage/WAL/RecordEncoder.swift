package import Base
internal import MartletEtcdProto
internal import MartletRaftProto
package import RaftCore

/// Encodes WAL records into a buffer of frames, and keeps the log's running checksum. Append records, write `frames` to
/// the segment, and call `clear()`. The data of a large entry is shared with the entry instead of copied.
///
/// A frame consists of a 64-bit little-endian length word, `Record { type = 1; crc = 2; data = 3 }`, and zero padding
/// up to a multiple of 8 bytes. The low 56 bits of the word are the record's length. With p > 0 bytes of padding, the
/// top byte is `0x80 + p`. See `docs/formats/wal.md`.
package struct RecordEncoder {
    /// The frames that were encoded since the last `clear()`.
    package private(set) var frames: GatheredBytes = GatheredBytes()
    /// The checksum of all data of the log so far.
    package private(set) var crc: CRC32C
    private var scratch: [UInt8] = []

    package init(crc: UInt32) { self.crc = CRC32C(crc) }

    /// Drops the frames. Keeps the memory unless it has grown beyond `keptCapacity`.
    package mutating func clear() {
        if frames.tail.capacity > RecordEncoder.keptCapacity { frames = GatheredBytes() } else { frames.removeAll() }
    }

    /// A position between two frames, to which `rewind(to:)` can return the encoder.
    struct Mark {
        fileprivate let count: Int
        fileprivate let crc: CRC32C
    }

    var mark: Mark { Mark(count: frames.count, crc: crc) }

    /// Drops the frames that were appended after `mark`. None of them may be an entry.
    mutating func rewind(to mark: Mark) {
        frames.tail.removeLast(frames.count - mark.count)
        crc = mark.crc
    }

    /// The largest buffer that `clear()` keeps. It holds the writes that three members may have in flight, allowing for
    /// growth by doubling. Reuse matters because a new buffer costs a page fault for each page.
    private static let keptCapacity = 16 << 20

    /// Appends the checksum record that starts a segment. It stores the checksum of all earlier data, which continues
    /// the chain from the previous segment.
    package mutating func appendChecksum() {
        precondition(frames.isEmpty, "the checksum record is the first of a segment")
        scratch.removeAll(keepingCapacity: true)
        appendFrame(.crc, tail: [])
    }

    package mutating func append(_ type: RecordType, _ data: [UInt8]) {
        precondition(type != .crc, "a checksum record has no data: it would break the chain")
        scratch.removeAll(keepingCapacity: true)
        crc.update(data)
        appendFrame(type, tail: data)
    }

    package mutating func append(_ state: HardState) {
        precondition(!state.isEmpty, "an empty hard state would reset term and vote when the log is read")
        scratch.removeAll(keepingCapacity: true)
        state.encode(to: &scratch)
        crc.update(scratch)
        appendFrame(.state, tail: [])
    }

    package mutating func append(_ snapshot: WALSnapshot) {
        assert(
            (snapshot.index == .zero) == (snapshot.term == .zero),
            "snapshot at index \(snapshot.index) with term \(snapshot.term)")
        scratch.removeAll(keepingCapacity: true)
        snapshot.encode(to: &scratch)
        crc.update(scratch)
        appendFrame(.snapshot, tail: [])
    }

    package mutating func append(_ entry: Entry) {
        precondition(entry.index > .zero && entry.term > .zero, "entry \(entry.index) of term \(entry.term)")
        scratch.removeAll(keepingCapacity: true)
        entry.encodeHeader(to: &scratch)
        crc.update(scratch)
        crc.update(entry.data)
        appendFrame(.entry, tail: entry.data)
    }

    /// Appends a frame whose data is `scratch` followed by `tail`. The caller has already added both to `crc`.
    private mutating func appendFrame(_ type: RecordType, tail: [UInt8]) {
        let start = frames.count
        precondition(start % 8 == 0, "frames are aligned to 8 bytes")
        let dataCount = scratch.count + tail.count
        // The record's type and the tags of its first two fields take one byte each.
        let head = 3 + Wire.varintSize(UInt64(crc.value))
        let count = dataCount == 0 ? head : head + 1 + Wire.varintSize(UInt64(dataCount)) + dataCount
        let padding = (8 - count % 8) % 8
        var word = UInt64(count)
        if padding > 0 { word |= (0x80 | UInt64(padding)) << 56 }
        frames.tail.append(littleEndian: word)
        Wire.appendVarintField(1, UInt64(type.rawValue), to: &frames.tail)
        Wire.appendVarintField(2, UInt64(crc.value), to: &frames.tail)
        if dataCount > 0 {
            Wire.appendBytesHeader(3, count: dataCount, to: &frames.tail)
            frames.tail.append(contentsOf: scratch)
            if type == .entry, tail.count >= GatheredBytes.shortestShared {
                frames.append(sharing: tail[...])
            } else {
                frames.tail.append(contentsOf: tail)
            }
        }
        frames.tail.append(littleEndian: 0, count: padding)
        precondition(frames.count == start + 8 + count + padding, "the length word does not match the frame")
    }
}
