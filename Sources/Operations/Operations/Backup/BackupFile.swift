internal import Base
internal import MartletPlatformLinux
internal import Platform

/// A file of a backup: a header, and content that gzip compresses and checksums. Format: docs/formats/backup.md.
package struct BackupFile {
    private static let blockBytes: Int = 1 << 20
    /// A large file is synced in steps: one large sync would delay those of the changes.
    private static let syncBytes: Int64 = 8 << 20
    /// What the length of gzip's extra field allows.
    private static let headerLimit: Int = 12 + 0xFFFF

    package let header: BackupHeader
    let path: String
    private let file: any DiskFile

    package init(_ path: String) throws(BackupDamage) {
        self.path = path
        let start: [UInt8]
        do throws(DiskError) {
            file = try LinuxDisk().open(path, .read)
            start = try file.read(at: 0, count: min(Self.headerLimit, Int(try file.size())))
        } catch {
            throw BackupDamage(path: path, reason: error.reason.text)
        }
        header = try BackupHeader(decoding: start, path: path)
    }

    /// Passes the content to `take` in pieces.
    /// - Throws: `BackupDamage`, at the latest behind the last piece; and what `take` throws.
    package func read(_ take: ([UInt8]) throws -> Void) throws {
        let stream: GzipStream = GzipStream(.decompressing, pieceBytes: Self.pieceBytes(for: header))
        var (offset, left): (Int64, Int64) = (0, header.contentBytes)
        do {
            while case let block = try block(at: offset), !block.isEmpty {
                offset += Int64(block.count)
                try stream.process(block) { piece in
                    guard piece.count <= left else { throw damage("its content is longer than its header says") }
                    left -= Int64(piece.count)
                    try take(piece)
                }
            }
        } catch let failure as GzipStream.Failure {
            throw damage(failure.reason)
        }
        guard stream.hasEnded, left == 0 else { throw damage("it is cut short") }
    }

    func damage(_ reason: String) -> BackupDamage { BackupDamage(path: path, reason: reason) }

    private func block(at offset: Int64) throws(BackupDamage) -> [UInt8] {
        do throws(DiskError) {
            let count: Int = min(Self.blockBytes, Int(try file.size() - offset))
            return count > 0 ? try file.read(at: offset, count: count) : []
        } catch {
            throw damage(error.reason.text)
        }
    }

    /// Most files are small.
    private static func pieceBytes(for header: BackupHeader) -> Int {
        Int(min(max(header.contentBytes, 4096), Int64(blockBytes)))
    }

    /// Writes and syncs a file.
    /// - Parameter content: passes the content to its argument, in pieces.
    package static func write(
        _ header: BackupHeader, to path: String, content: (([UInt8]) throws -> Void) throws -> Void
    ) throws {
        let file: any DiskFile = try LinuxDisk().open(path, .truncate)
        let stream: GzipStream = GzipStream(.compressing, pieceBytes: pieceBytes(for: header))
        var (size, synced): (Int64, Int64) = (0, 0)
        func store(_ piece: [UInt8]) throws {
            // Ours replaces zlib's header, which has the same fixed part.
            let bytes: [UInt8] = size == 0 ? header.encoded + piece.dropFirst(BackupHeader.gzip.count) : piece
            try file.write(bytes.span.bytes, at: size)
            size += Int64(bytes.count)
            guard size - synced >= syncBytes else { return }
            try file.syncData()
            synced = size
        }
        try content { try stream.process($0, emit: store) }
        try stream.process([], isLast: true, emit: store)
        try file.sync()
        try file.close()
    }
}
