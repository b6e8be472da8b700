internal import Base
internal import MartletEtcdProto
internal import MartletRaftProto
package import RaftCore

/// Encodes and decodes a `.snap` file. The file is the protobuf message `{ crc = 1; data = 2 }`, where `data` is an
/// encoded `raftpb.Snapshot` and `crc` is its CRC-32C. See `docs/formats/snap.md`.
package enum SnapshotFile {
    package static func encode(_ snapshot: Snapshot) -> [UInt8] {
        var data: [UInt8] = []
        snapshot.encode(to: &data)
        let checksum = UInt64(CRC32C.checksum(data))
        let size = Wire.varintFieldSize(1, checksum) + Wire.bytesFieldSize(2, data.count)
        var out: [UInt8] = []
        out.reserveCapacity(size)
        Wire.appendVarintField(1, checksum, to: &out)
        Wire.appendBytesField(2, data, to: &out)
        precondition(out.count == size, "\(out.count) bytes instead of \(size)")
        assert((try? decode(out, file: "")) == snapshot, "a snapshot that reads back differently")
        return out
    }

    /// Decodes the content of a snapshot file and verifies its checksum.
    /// - Parameter file: the file's path, for error messages.
    package static func decode(_ bytes: [UInt8], file: String) throws(SnapshotError) -> Snapshot {
        guard !bytes.isEmpty else { throw .empty(file: file) }
        let stored: UInt64
        let data: Range<Int>
        do throws(WireError) {
            let message = try WireMessage(bytes)
            stored = try message.unsigned(1)
            data = try message.contents(2).last ?? 0..<0
            if stored > UInt64(UInt32.max) { throw .outOfRange(field: 1) }
        } catch {
            throw .malformed(file: file, reason: error)
        }
        let expected = UInt32(stored)
        guard !data.isEmpty, expected != 0 else { throw .empty(file: file) }
        var crc = CRC32C()
        crc.update(bytes.span.bytes.extracting(data))
        guard crc.value == expected else {
            throw .checksumMismatch(file: file, expected: expected, found: crc.value)
        }
        do throws(WireError) {
            return try Snapshot(decoding: bytes, in: data)
        } catch {
            throw .malformed(file: file, reason: error)
        }
    }
}
