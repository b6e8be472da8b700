package import Base
internal import MartletBackend
internal import MartletEtcdProto

/// A decoded section of a backup file that holds writes, the backup's counterpart of a WAL segment. Use `read` to go
/// through a file section by section. Format: docs/formats/backup.md.
package struct StoredChanges {
    package struct Change {
        package let revision: Revision
        package let time: Int64
        package let isDeletion: Bool
        package let lease: Int64
        /// The lease's granted TTL; 0 if unknown.
        package let leaseSeconds: Int64
        /// The range of the encoded row in `bytes`. `key` is the range of the row's key in `bytes`.
        package let row: Range<Int>
        package let key: Range<Int>
    }

    package struct Summary {
        package let revision: Int64
        package let time: Int64
        package let checksum: UInt32
    }

    /// The longest lease that a server grants, in seconds.
    package static let longestLease: Int64 = 9_000_000_000
    /// Files are decoded in sections of this size, since a large file may not fit into memory.
    private static let sectionBytes: Int = 4 << 20

    package let bytes: [UInt8]
    package private(set) var changes: [Change] = []
    package private(set) var revisions: [Summary] = []
    /// The granted TTL in seconds, by lease ID.
    package private(set) var timesToLive: [Int64: Int64] = [:]

    /// Passes a file of recorded writes to `take` in sections. The file's checksum is verified only after the last
    /// section.
    package static func read(_ file: BackupFile, take: (StoredChanges) throws -> Void) throws {
        var held: [UInt8] = []
        var next = file.header.firstRevision
        var timesToLive: [Int64: Int64] = [:]
        var chain: UInt64 = file.header.chainBefore ?? 0
        func pass(_ count: Int) throws {
            let section = try StoredChanges(Array(held[..<count]), from: &next, timesToLive, path: file.path)
            held = Array(held[count...])
            timesToLive = section.timesToLive
            guard next <= file.header.position.revision + 1 else { throw file.damage("it has too many revisions") }
            for stored in section.revisions {
                chain = ChainLink.extend(
                    chain, by: UInt64(stored.revision), UInt64(stored.time), UInt64(stored.checksum))
            }
            try take(section)
        }
        try file.read { piece in
            held += piece
            guard held.count >= sectionBytes else { return }
            var cursor = WireCursor(held.indices)
            var whole = 0
            while (try? cursor.next(in: held.span)) != nil { whole = cursor.offset }
            if whole > 0 { try pass(whole) }
        }
        try pass(held.count)
        guard next > file.header.position.revision else { throw file.damage("it ends with revision \(next - 1)") }
        guard file.header.chainBefore == nil || chain == file.header.position.chain else {
            throw file.damage("its content is not what its link names")
        }
    }

    /// Decodes one section of a file of recorded writes.
    /// - Parameters:
    ///   - next: the first revision to expect; on return, the one after the last.
    ///   - known: the TTLs of the leases in earlier sections.
    package init(_ bytes: [UInt8], from next: inout Int64, _ known: [Int64: Int64], path: String) throws(BackupDamage) {
        self.bytes = bytes
        timesToLive = known
        do throws(WireError) {
            var cursor: WireCursor = WireCursor(bytes.indices)
            while let (field, value) = try cursor.next(in: bytes.span) {
                if field == ChangeBatch.Field.lease {
                    let lease: WireMessage = try WireMessage(bytes, in: try value.bytes(field))
                    let seconds: Int64 = try lease.signed(2)
                    guard (1...Self.longestLease).contains(seconds) else { throw .outOfRange(field: 2) }
                    timesToLive[try lease.signed(1)] = seconds
                } else if field == ChangeBatch.Field.revision {
                    let range: Range<Int> = try value.bytes(field)
                    let summary: Summary = try Self.read(next, in: range, of: bytes.span, timesToLive, into: &changes)
                    revisions.append(summary)
                    next += 1
                }
            }
        } catch {
            throw BackupDamage(path: path, reason: "revision \(next) is malformed: \(error)")
        }
    }

    private static func read(
        _ revision: Int64, in range: Range<Int>, of bytes: Span<UInt8>, _ timesToLive: [Int64: Int64],
        into changes: inout [Change]
    ) throws(WireError) -> Summary {
        typealias Field = RevisionChanges.Field
        var cursor: WireCursor = WireCursor(range)
        var named: Int64 = 0
        var time: Int64 = 0
        var count: Int64 = 0
        var checksum = CRC32C()
        var start = range.lowerBound
        while let (field, value) = try cursor.next(in: bytes) {
            defer { start = cursor.offset }
            switch field {
            case Field.revision: named = try value.signed(field)
            case Field.time: time = try value.signed(field)
            case Field.put, Field.delete:
                let row: Range<Int> = try value.bytes(field)
                let stored: StoredKeyValue = try StoredKeyValue(decoding: bytes.extracting(row))
                // A server would refuse to start if a restored put failed the checks below.
                let isPut: Bool =
                    stored.modRevision == revision && (1...revision).contains(stored.createRevision)
                    && (1..<RowKey.mainLimit).contains(stored.version)
                guard !stored.key.isEmpty, field == Field.delete || isPut, (0..<BackupHeader.timeLimit).contains(time)
                else { throw .outOfRange(field: field) }
                changes.append(
                    Change(
                        revision: Revision(main: revision, sub: count), time: time, isDeletion: field == Field.delete,
                        lease: stored.lease, leaseSeconds: stored.lease == 0 ? 0 : timesToLive[stored.lease] ?? 0,
                        row: row,
                        key: row.lowerBound + stored.key.lowerBound..<row.lowerBound + stored.key.upperBound))
                checksum.update(bytes.bytes.extracting(start..<row.upperBound))
                count += 1
            default: break
            }
        }
        guard named == revision, count > 0 else { throw .outOfRange(field: Field.revision) }
        return Summary(revision: revision, time: time, checksum: checksum.value)
    }
}
