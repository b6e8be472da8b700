internal import Base
internal import MartletEtcdProto
internal import MartletStreams

/// The error for a backup file that cannot be used because it is damaged, missing or unreadable.
package struct BackupDamage: Error, CustomStringConvertible {
    package let path: String
    package let reason: String
    package let isMissing: Bool
    /// Whether the bucket or directory has denied access to the file. The file itself may then be intact.
    package let isDenied: Bool
    /// Whether a later read may succeed, because access was denied, the file is archived, or its disk is failing.
    package let isUnavailable: Bool

    package init(
        path: String, reason: String, isMissing: Bool = false, isDenied: Bool = false, isUnavailable: Bool = false
    ) {
        self.path = path
        self.reason = reason
        self.isMissing = isMissing
        self.isDenied = isDenied
        self.isUnavailable = isUnavailable || isDenied
    }

    package var description: String { "\(path) cannot be used: \(reason)" }
}

/// The version of a cluster's users, as `AuthStatus` reports it: the auth revision, and whether authentication is
/// enabled. Each change of users, roles or passwords raises the version.
package struct UsersVersion: Comparable, Sendable {
    package var revision: UInt64
    package var isEnabled: Bool

    package init(revision: UInt64 = 0, isEnabled: Bool = false) {
        self.revision = revision
        self.isEnabled = isEnabled
    }

    /// Whether the auth revision is known. etcd 3.4 reports none, and Martlet 0.3.0 recorded it only in snapshots.
    package var isKnown: Bool { revision > 0 }
    /// A single number that orders versions. It includes `isEnabled`, because `auth enable` is the only change that
    /// does not raise the auth revision.
    var ordinal: UInt64 { revision << 1 | (isEnabled ? 1 : 0) }

    package static func < (left: Self, right: Self) -> Bool { left.ordinal < right.ordinal }
}

/// The header at the start of each backup file, which says what the file holds and which file it follows. The header is
/// stored as a skippable zstd frame, or in backup format 1 as a gzip header. Format: docs/formats/backup.md.
package struct BackupHeader: Equatable, Sendable {
    /// A snapshot's header is padded to this length, so that it can be filled in after the content is written.
    package static let snapshotBytes: Int = 256
    /// A reader needs this many bytes of a file to learn the length of its header.
    static let leastBytes: Int = 16
    private static let version: UInt8 = 3
    private static let skippable: [UInt8] = [0x5B, 0x2A, 0x4D, 0x18]
    /// The start of a gzip header: deflate, an extra field, no modification time, Unix.
    private static let gzip: [UInt8] = [0x1F, 0x8B, 8, 4, 0, 0, 0, 0, 0, 3]
    private static let magic: [UInt8] = Array("MB".utf8)
    /// The end of the year 9999, in milliseconds since 1970. File names cannot hold a later time.
    static let timeLimit: Int64 = 253_402_300_800_000

    package var kind: BackupName.Kind
    /// The start time of the history (one unbroken recording of a cluster) that the file belongs to. The history's
    /// directory is named after this time.
    package var history: Int64
    package var firstRevision: Int64
    /// How far the backup had got after this file: its revision, time and checksums.
    package var position: BackupPosition
    package var contentBytes: Int64
    /// The backup's running checksum after the previous file of writes, if files without writes (mark or clock-step
    /// files) have followed that file. Otherwise the value is 0.
    package var changesBefore: UInt64 = 0
    /// The running checksum of everything that was recorded before this file; nil in backup formats 1 and 2.
    package var chainBefore: UInt64?
    /// In a file that records a jump of the wall clock: the time that the clock would have shown without the jump.
    package var steppedFrom: Int64 = 0

    package init(
        _ kind: BackupName.Kind, history: Int64, from first: Int64, to position: BackupPosition, contentBytes: Int64
    ) {
        self.kind = kind
        self.history = history
        firstRevision = first
        self.position = position
        self.contentBytes = contentBytes
    }

    package var encoded: [UInt8] {
        var fields: [UInt8] = Self.magic + [chainBefore == nil ? 2 : Self.version]
        let users = position.users
        let numbers: [UInt64] = [
            kind.rawValue, UInt64(history), position.clusterID, UInt64(firstRevision), UInt64(position.revision),
            UInt64(position.time), UInt64(contentBytes), position.raftIndex, users.revision, users.isEnabled ? 1 : 0, 0,
            UInt64(position.runTime), UInt64(position.steps), UInt64(position.lacksLeasesAt), 0, chainBefore ?? 0,
            position.chain, UInt64(steppedFrom), UInt64(position.recipients), changesBefore,
            UInt64(position.outageTime), UInt64(position.outageRevision),
        ]
        let later = [
            position.usersCheck.rawValue, position.predecessor, position.usersChecksum.rawValue,
            position.isLineageChecked ? 1 : 0, UInt64(position.conflicts.lowerBound),
            UInt64(position.conflicts.upperBound),
        ]
        for (field, number) in zip(1..., numbers + position.origin.fields + later) where number != 0 {
            Wire.appendVarintField(field, number, to: &fields)
        }
        if kind == .snapshot {
            // The header is padded in a loop, because one protobuf field cannot have every total size: its length
            // prefix grows from one byte to two.
            while case let remaining = Self.snapshotBytes - 12 - fields.count, remaining > 0 {
                Wire.appendBytesField(
                    15, [UInt8](repeating: 0, count: (remaining > 120 ? 100 : remaining) - 2), to: &fields)
            }
        } else if !position.checksums.isEmpty {
            Wire.appendBytesField(11, position.checksums.flatMap(\.bigEndianBytes), to: &fields)
        }
        var bytes: [UInt8] = Self.skippable
        bytes.append(littleEndian: UInt64(fields.count + 4), count: 4)
        bytes += fields
        bytes.append(bigEndian: CRC32C.checksum(bytes))
        return bytes
    }

    /// Returns the length of a file's header in bytes.
    /// - Parameter start: the first `leastBytes` bytes of a file.
    /// - Throws: `MalformedBytes`.
    static func length(of start: [UInt8]) throws -> Int {
        guard start.count >= leastBytes else { throw MalformedBytes.cutShort }
        if start.starts(with: gzip), start[12..<14] == magic[...] { return 16 + (Int(start[14]) | Int(start[15]) << 8) }
        guard start.starts(with: skippable), start[6..<10] == [0, 0] + magic else {
            throw MalformedBytes("it does not begin as a file of a backup does")
        }
        return 8 + (Int(start[4]) | Int(start[5]) << 8)
    }

    /// Decodes the header at the start of a file, and verifies its checksum and its format version.
    /// - Parameter bytes: the start of the file, with at least the whole header.
    package init(decoding bytes: [UInt8], path: String) throws(BackupDamage) {
        func damage(_ reason: String) -> BackupDamage { BackupDamage(path: path, reason: reason) }
        let end: Int
        do { end = try Self.length(of: bytes) - 4 } catch { throw damage("\(error)") }
        let isGzip = bytes.starts(with: Self.gzip)
        let place = isGzip ? 16 : 10
        let versions: ClosedRange<UInt8> = isGzip ? 1...1 : 2...Self.version
        guard end > place, end + 4 <= bytes.count else { throw damage("its header is cut short") }
        guard CRC32C.checksum(Array(bytes[..<end])) == UInt32(bigEndianBytes: bytes[end..<end + 4]) else {
            throw damage("the checksum of its header differs")
        }
        guard versions.contains(bytes[place]) else {
            throw damage("it has version \(bytes[place]) of the format, which needs a newer release")
        }
        guard let header = try? Self.decode(WireMessage(bytes, in: place + 1..<end), version: bytes[place]) else {
            throw damage("its header is malformed")
        }
        self = header
    }

    private static func decode(_ message: WireMessage, version: UInt8) throws -> BackupHeader? {
        var position: BackupPosition = BackupPosition()
        position.clusterID = try message.unsigned(3)
        position.revision = try message.signed(5)
        position.time = try message.signed(6)
        position.raftIndex = try message.unsigned(8)
        position.runTime = try message.signed(12)
        position.lacksLeasesAt = try message.signed(14)
        position.steps = Int(clamping: try message.unsigned(13))
        position.chain = try message.unsigned(17)
        position.recipients = UInt32(truncatingIfNeeded: try message.unsigned(19))
        position.users = UsersVersion(revision: try message.unsigned(9), isEnabled: try message.bool(10))
        let later = try (21...24).map { Int64(clamping: try message.unsigned($0)) }
        position.outageTime = later[0]
        position.outageRevision = later[1]
        position.origin = BackupOrigin(history: later[2], revision: later[3], raftIndex: try message.unsigned(25))
        position.usersCheck = UsersCheck(rawValue: try message.unsigned(26)) ?? .unsupported
        position.predecessor = try message.unsigned(27)
        position.isLineageChecked = try message.bool(29)
        position.usersChecksum = UsersChecksum(rawValue: try message.unsigned(28))
        let conflicts = try (30...31).map { Int64(clamping: try message.unsigned($0)) }
        position.conflicts = conflicts[0]...max(conflicts[0], conflicts[1])
        let checksums: [UInt8] = try message.byteString(11)
        guard let kind = BackupName.Kind(rawValue: try message.unsigned(1)), checksums.count % 4 == 0,
            (0..<timeLimit).contains(position.time), (0..<timeLimit).contains(position.runTime),
            position.lacksLeasesAt >= 0, try message.signed(7) >= 0, checksums.count / 4 < position.revision
        else { return nil }
        position.checksums = stride(from: 0, to: checksums.count, by: 4).map {
            UInt32(bigEndianBytes: checksums[$0..<$0 + 4])
        }
        var header: BackupHeader = BackupHeader(
            kind, history: try message.signed(2), from: try message.signed(4), to: position,
            contentBytes: try message.signed(7))
        header.changesBefore = try message.unsigned(20)
        if kind != .changes { header.position.beforeMarks = header.changesBefore }
        header.steppedFrom = try message.signed(18)
        if version >= 3 { header.chainBefore = try message.unsigned(16) }
        return header
    }
}
