internal import Base
internal import MartletEtcdProto

/// Why a file of a backup cannot be used.
package struct BackupDamage: Error, CustomStringConvertible {
    package let path: String
    package let reason: String

    package var description: String { "\(path) cannot be used: \(reason)" }
}

/// What `AuthStatus` answers: it differs after each change of users or roles.
package struct UsersVersion: Equatable, Sendable {
    package var revision: UInt64
    package var isEnabled: Bool

    package init(revision: UInt64 = 0, isEnabled: Bool = false) {
        self.revision = revision
        self.isEnabled = isEnabled
    }
}

/// How far a history has come, and what shows that a cluster continues it.
package struct BackupPosition: Equatable, Sendable {
    package var clusterID: UInt64 = 0
    package var revision: Int64 = 1
    /// Milliseconds since 1970.
    package var time: Int64 = 0
    /// An index that the cluster has committed.
    package var raftIndex: UInt64 = 0
    /// The checksums of the last revisions, the newest at the end.
    package var checksums: [UInt32] = []

    package init() {}
}

/// The beginning of each file: a gzip header with an extra field. Format: docs/formats/backup.md.
package struct BackupHeader: Equatable, Sendable {
    package enum Kind: UInt64, Sendable { case snapshot = 1, changes = 2 }

    static let version: UInt8 = 1
    /// Deflate, an extra field, no time, Unix.
    static let gzip: [UInt8] = [0x1F, 0x8B, 8, 4, 0, 0, 0, 0, 0, 3]
    private static let subfield: [UInt8] = Array("MB".utf8)
    /// The gzip header, the two lengths, and the subfield's name.
    private static let fixedBytes: Int = 16
    /// The end of the year 9999, beyond which a time has no name.
    static let timeLimit: Int64 = 253_402_300_800_000

    package var kind: Kind
    /// The time in the name of its history.
    package var history: Int64
    package var firstRevision: Int64
    /// At its end.
    package var position: BackupPosition
    package var contentBytes: Int64
    package var users: UsersVersion = UsersVersion()

    package init(_ kind: Kind, history: Int64, from first: Int64, to position: BackupPosition, contentBytes: Int64) {
        (self.kind, self.history, firstRevision) = (kind, history, first)
        (self.position, self.contentBytes) = (position, contentBytes)
    }

    package var encoded: [UInt8] {
        var fields: [UInt8] = [Self.version]
        let numbers: [UInt64] = [
            kind.rawValue, UInt64(history), position.clusterID, UInt64(firstRevision), UInt64(position.revision),
            UInt64(position.time), UInt64(contentBytes), position.raftIndex, users.revision, users.isEnabled ? 1 : 0,
        ]
        for (field, number) in zip(1..., numbers) where number != 0 {
            Wire.appendVarintField(field, number, to: &fields)
        }
        var checksums: [UInt8] = []
        for checksum in position.checksums { checksums.append(bigEndian: checksum) }
        if !checksums.isEmpty { Wire.appendBytesField(11, checksums, to: &fields) }
        func length(_ count: Int) -> [UInt8] { [UInt8(count & 0xFF), UInt8(count >> 8)] }
        var bytes: [UInt8] = Self.gzip + length(fields.count + 8) + Self.subfield + length(fields.count + 4) + fields
        bytes.append(bigEndian: CRC32C.checksum(bytes))
        return bytes
    }

    /// - Parameter bytes: the beginning of the file, which may go on behind the header.
    package init(decoding bytes: [UInt8], path: String) throws(BackupDamage) {
        func damage(_ reason: String) -> BackupDamage { BackupDamage(path: path, reason: reason) }
        guard bytes.count > Self.fixedBytes else { throw damage("it is cut short") }
        guard bytes.starts(with: Self.gzip), bytes[12..<14] == Self.subfield[...] else {
            throw damage("it does not begin as a file of a backup does")
        }
        let end: Int = Self.fixedBytes + (Int(bytes[14]) | Int(bytes[15]) << 8) - 4
        guard end > Self.fixedBytes, end + 4 <= bytes.count else { throw damage("its header is cut short") }
        guard CRC32C.checksum(Array(bytes[..<end])) == UInt32(bigEndianBytes: bytes[end..<end + 4]) else {
            throw damage("the checksum of its header differs")
        }
        guard case let version = bytes[Self.fixedBytes], version == Self.version else {
            throw damage("it has version \(bytes[Self.fixedBytes]) of the format, which needs a newer release")
        }
        guard let header = try? Self.decode(WireMessage(bytes, in: Self.fixedBytes + 1..<end)) else {
            throw damage("its header is malformed")
        }
        self = header
    }

    private static func decode(_ message: WireMessage) throws -> BackupHeader? {
        var position: BackupPosition = BackupPosition()
        (position.clusterID, position.revision) = (try message.unsigned(3), try message.signed(5))
        (position.time, position.raftIndex) = (try message.signed(6), try message.unsigned(8))
        let checksums: [UInt8] = try message.byteString(11)
        guard let kind = Kind(rawValue: try message.unsigned(1)), checksums.count % 4 == 0,
            (0..<timeLimit).contains(position.time), checksums.count / 4 < position.revision
        else { return nil }
        position.checksums = stride(from: 0, to: checksums.count, by: 4).map {
            UInt32(bigEndianBytes: checksums[$0..<$0 + 4])
        }
        var header: BackupHeader = BackupHeader(
            kind, history: try message.signed(2), from: try message.signed(4), to: position,
            contentBytes: try message.signed(7))
        header.users = UsersVersion(revision: try message.unsigned(9), isEnabled: try message.bool(10))
        return header
    }
}
