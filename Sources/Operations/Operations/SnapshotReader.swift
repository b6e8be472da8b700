internal import Base
internal import Crypto
internal import MartletPlatformLinux
internal import MartletStreams
internal import Platform

/// Reads a snapshot file in the form that a server sends: a backend file, followed by its SHA-256.
package struct SnapshotReader {
    private static let checksumBytes: Int = 32
    private static let blockBytes: Int = 1 << 20

    let file: any DiskFile
    /// Whether the file ends with a SHA-256. The length shows this, because a backend file is a multiple of 512 bytes.
    let hasChecksum: Bool
    /// The size of the backend file in bytes, without the checksum.
    package let size: Int64

    package init(_ path: String) throws { try self.init(LinuxDisk().open(path, .read)) }

    /// Reads from a file that is already open. On SMB, that file's lock would keep a second descriptor from reading.
    init(_ file: any DiskFile) throws {
        self.file = file
        let length: Int64 = try file.size()
        hasChecksum = length % 512 == Self.checksumBytes
        size = hasChecksum ? length - Int64(Self.checksumBytes) : length
        guard size > 0 else { throw OperationError("\(file.path) is empty") }
        try Packing.refuse(file.path)
    }

    /// Passes the backend file to `take` in blocks, each with its offset.
    /// - Throws: after the last block if the checksum differs.
    func read(verifying: Bool, progress: Progress, _ take: ([UInt8], Int64) throws -> Void) throws {
        var hash: SHA256 = SHA256()
        var offset: Int64 = 0
        while offset < size {
            let block: [UInt8] = try file.read(at: offset, count: Int(min(Int64(Self.blockBytes), size - offset)))
            guard !block.isEmpty else { throw OperationError("\(file.path) became shorter while it was read") }
            if verifying { hash.update(data: block) }
            try take(block, offset)
            offset += Int64(block.count)
            progress(offset, size)
        }
        guard verifying else { return }
        let stored = try file.read(at: size, count: Self.checksumBytes)
        let found = Array(hash.finalize())
        guard stored == found else {
            throw OperationError(
                "expected sha256 \(Hexadecimal.text(stored)), got \(Hexadecimal.text(found)): \(file.path) is damaged")
        }
    }
}
