internal import MartletEtcdProto

/// A snapshot's users, roles, leases and alarms, which a watch does not report. They are saved in a small "mark file",
/// so that an older snapshot and the recorded writes can replace a lost or removed snapshot. Format:
/// docs/formats/backup.md.
package struct MarkedState: Equatable, Sendable {
    package struct Row: Equatable, Sendable {
        package let bucket: [UInt8]
        package let key: [UInt8]
        package let value: [UInt8]

        package init(bucket: [UInt8], key: [UInt8], value: [UInt8]) {
            self.bucket = bucket
            self.key = key
            self.value = value
        }
    }

    /// The revision of the snapshot that these users and leases come from. This property, `time` and `steps` equal the
    /// fields in that snapshot's file name.
    package let revision: Int64
    package let time: Int64
    package let steps: Int
    package let rows: [Row]

    package init(revision: Int64, time: Int64, steps: Int, rows: [Row]) {
        self.revision = revision
        self.time = time
        self.steps = steps
        self.rows = rows
    }

    /// Reads a snapshot's users and leases from `file`. Returns nil if the file has no content, because such a file
    /// records only an auth revision.
    package init?(reading file: BackupFile) throws {
        var bytes: [UInt8] = []
        try file.read { bytes += $0 }
        if bytes.isEmpty { return nil }
        var numbers: [Int64] = [0, 0, 0]
        var rows: [Row] = []
        do throws(WireError) {
            var cursor: WireCursor = WireCursor(bytes.indices)
            while let (field, value) = try cursor.next(in: bytes.span) {
                if (1...3).contains(field) { numbers[field - 1] = try value.signed(field) }
                guard field == 4 else { continue }
                let row: WireMessage = try WireMessage(bytes, in: try value.bytes(field))
                rows.append(
                    Row(bucket: try row.byteString(1), key: try row.byteString(2), value: try row.byteString(3)))
            }
        } catch {
            throw file.damage("its content is malformed: \(error)")
        }
        guard numbers[0] > 0, numbers[0] <= file.header.position.revision, numbers[2] >= 0,
            rows.allSatisfy({ !$0.key.isEmpty })
        else { throw file.damage("its content does not fit its name") }
        self.init(revision: numbers[0], time: numbers[1], steps: Int(numbers[2]), rows: rows)
    }

    /// Returns the file name of the snapshot that this state was taken from. Pass the running checksums from the name
    /// of this state's own file, which the snapshot shares.
    package func snapshot(_ link: ChainLink?) -> BackupName {
        BackupName(.snapshot, revision...revision, time: time, steps: steps, link: link)
    }

    package var encoded: [UInt8] {
        var bytes: [UInt8] = []
        for (field, number) in zip(1..., [revision, time, Int64(steps)]) {
            Wire.appendVarintField(field, UInt64(number), to: &bytes)
        }
        for row in rows {
            var fields: [UInt8] = []
            for (field, part) in zip(1..., [row.bucket, row.key, row.value]) {
                Wire.appendBytesField(field, part, to: &fields)
            }
            Wire.appendBytesField(4, fields, to: &bytes)
        }
        return bytes
    }
}
