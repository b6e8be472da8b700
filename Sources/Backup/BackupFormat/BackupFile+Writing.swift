internal import Dispatch
internal import MartletPlatformLinux
internal import MartletStreams
internal import Platform
internal import Synchronization

extension BackupFile {
    /// Writes a complete backup file at `path`, and syncs it.
    /// - Parameter content: a closure that produces the file's content by passing it in pieces to its argument.
    package static func write(
        _ header: BackupHeader, to path: String, content: (([UInt8]) throws -> Void) throws -> Void
    ) throws {
        let file: Unfinished = try Unfinished(path, headerBytes: header.encoded.count, threads: 0)
        try content(file.append)
        try file.finish(with: header)
    }

    /// A backup file that is being written. Call `append` for each piece of content and then `finish`, which fills in
    /// the header at the start of the file once the size of the content is known.
    package final class Unfinished {
        /// A file is synced each time this many bytes have been written. One large sync at the end of a snapshot would
        /// delay the syncs of the small files that record new writes.
        private static let syncBytes: Int64 = 8 << 20

        private let file: any DiskFile
        private let stream: ZstdCompression
        private let headerBytes: Int
        private var size: Int64
        private var synced: Int64 = 0
        private let syncs: BackgroundSync = BackgroundSync()

        package init(_ path: String, headerBytes: Int, threads: Int32) throws {
            file = try LinuxDisk().open(path, .truncate)
            stream = ZstdCompression(threads: threads)
            self.headerBytes = headerBytes
            size = Int64(headerBytes)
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

/// Syncs a file on another thread while it is being written. At most one sync is in flight.
private final class BackgroundSync: Sendable {
    private let queue: DispatchQueue = DispatchQueue(label: "sync")
    /// The error of a failed sync. It is kept here because the kernel reports it only once.
    private let failure: Mutex<DiskError?> = Mutex(nil)

    func begin(_ file: any DiskFile) throws(DiskError) {
        try wait()
        queue.async {
            do throws(DiskError) { try file.syncData() } catch { self.failure.withLock { $0 = error } }
        }
    }

    func wait() throws(DiskError) { if let error = queue.sync(execute: { failure.withLock { $0 } }) { throw error } }
}
