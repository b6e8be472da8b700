internal import Base
internal import Dispatch
internal import MartletOperations
internal import MartletPlatformLinux
internal import MartletStreams
internal import Platform
internal import Synchronization

/// A file of a backup: a header, and content that is compressed and checksummed. Format: docs/formats/backup.md.
package struct BackupFile {
    package let header: BackupHeader
    let path: String
    private let input: BufferedSource

    package init(_ path: String) throws {
        try self.init(Self.asDamage(of: path) { try FileSource(path) }, path: path, identities: [])
    }

    init(_ source: any ByteSource, path: String, identities: [AgeIdentity]) throws {
        self.path = path
        (input, header) = try Self.asDamage(of: path) {
            var input: BufferedSource = BufferedSource(source)
            if path.hasSuffix(BackupName.encrypted) {
                guard !identities.isEmpty else {
                    throw OperationError("\(path) is encrypted: name the file of its key with --identity")
                }
                input = BufferedSource(try AgeDecryption(input, with: identities))
            }
            let length: Int = try BackupHeader.length(of: input.peek(BackupHeader.leastBytes))
            return (input, try BackupHeader(decoding: input.peek(length), path: path))
        }
    }

    /// Passes the content to `take` in pieces. It can be read once.
    /// - Throws: `BackupDamage`, at the latest behind the last piece; and what `take` throws.
    package func read(_ take: ([UInt8]) throws -> Void) throws {
        var left: Int64 = header.contentBytes
        var refusal: (any Error)?
        var tail: [UInt8] = []
        do {
            try Self.asDamage(of: path) {
                try Packing.unpack(input, with: []) { piece in
                    guard piece.count <= left else { throw damage("its content is longer than its header says") }
                    left -= Int64(piece.count)
                    tail = Array((tail + piece.suffix(8)).suffix(8))
                    do { try take(piece) } catch {
                        refusal = error
                        throw error
                    }
                }
            }
        } catch {
            // A full disk at the taker is no fault of this file.
            throw refusal ?? error
        }
        guard left == 0 else { throw damage("it is cut short") }
        guard header.kind == .snapshot, let before = header.chainBefore else { return }
        guard ChainLink.extend(before, bySnapshotEnding: tail, of: header.position.time) == header.position.chain else {
            throw damage("its content is not what its link names")
        }
    }

    package func damage(_ reason: String) -> BackupDamage { BackupDamage(path: path, reason: reason) }

    private static func asDamage<Value>(of path: String, _ body: () throws -> Value) throws -> Value {
        do { return try body() } catch let error as MalformedBytes {
            throw BackupDamage(path: path, reason: error.description)
        } catch let error as DiskError {
            throw BackupDamage(path: path, reason: error.reason.text, isMissing: error.reason == .notFound)
        }
    }

    /// Writes and syncs a file.
    /// - Parameter content: passes the content to its argument, in pieces.
    package static func write(
        _ header: BackupHeader, to path: String, content: (([UInt8]) throws -> Void) throws -> Void
    ) throws {
        let file: Unfinished = try Unfinished(path, headerBytes: header.encoded.count, threads: 0)
        try content(file.append)
        try file.finish(with: header)
    }

    /// A file whose header is written last.
    package final class Unfinished {
        /// A large file is synced in steps: one large sync would delay those of the changes.
        private static let syncBytes: Int64 = 8 << 20

        private let file: any DiskFile
        private let stream: ZstdCompression
        private let headerBytes: Int
        private var size: Int64
        private var synced: Int64 = 0
        private let syncs: BackgroundSync = BackgroundSync()

        package init(_ path: String, headerBytes: Int, threads: Int32) throws {
            file = try LinuxDisk().open(path, .truncate)
            (stream, self.headerBytes, size) = (ZstdCompression(threads: threads), headerBytes, Int64(headerBytes))
        }

        package func append(_ bytes: [UInt8]) throws { try stream.process(bytes, emit: store) }

        package func finish(with header: BackupHeader) throws {
            try stream.process([], isLast: true, emit: store)
            let bytes: [UInt8] = header.encoded
            precondition(bytes.count == headerBytes, "a header of \(bytes.count) bytes for \(headerBytes)")
            try file.write(bytes.span.bytes, at: 0)
            try syncs.wait()
            try file.sync()
            try file.close()
        }

        package func close() {
            try? syncs.wait()
            try? file.close()
        }

        private func store(_ piece: [UInt8]) throws {
            try file.write(piece.span.bytes, at: size)
            size += Int64(piece.count)
            guard size - synced >= Self.syncBytes else { return }
            try syncs.begin(file)
            synced = size
        }
    }
}

/// One sync at a time, while the writer goes on.
private final class BackgroundSync: Sendable {
    private let queue: DispatchQueue = DispatchQueue(label: "sync")
    /// The kernel reports a failure once.
    private let failure: Mutex<DiskError?> = Mutex(nil)

    func begin(_ file: any DiskFile) throws(DiskError) {
        try wait()
        queue.async {
            do throws(DiskError) { try file.syncData() } catch { self.failure.withLock { $0 = error } }
        }
    }

    func wait() throws(DiskError) { if let error = queue.sync(execute: { failure.withLock { $0 } }) { throw error } }
}
