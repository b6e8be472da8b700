internal import Base
package import NIOCore
package import NIOPosix
package import Platform

/// Writes a database to disk while it is received from another member. One background thread writes the arriving data
/// while another syncs the file, so that little is left to sync at the end. Used on its event loop only.
package final class DatabaseWriteBehind {
    private let storage: SnapshotStorage
    private let number: Int
    private let threads: NIOThreadPool
    private let eventLoop: any EventLoop
    private let pause: (Bool) -> Void
    private let failed: (any Error) -> Void

    private var file: (any DiskFile)?
    private var pending: [ByteBuffer] = []
    private var pendingBytes = 0
    private var isPaused = false
    private var isWriting = false
    private var isSyncing = false
    /// Bytes from the start of the file that have been written.
    private var written: Int64 = 0
    /// Bytes from the start of the file that have been synced, or are being synced.
    private var synced: Int64 = 0
    private var stage = Stage.receiving

    private enum Stage {
        case receiving
        /// All data has been received, and what remains of it is being written and synced.
        case finishing(Ending, (Result<Database, any Error>) -> Void)
        /// The transfer has finished or was cancelled, but a thread may still be working on the file.
        case over
    }

    /// The caller's last step, such as a rename, for a received database that is complete and synced. Runs on a
    /// background thread.
    package typealias Ending = @Sendable (SnapshotStorage, any DiskFile) throws -> Void

    /// A database that has been received completely.
    package struct Database: Sendable {
        /// The path under which the file was written. The caller's ``Ending`` may have renamed it since.
        package var path: String
        package var bytes: Int64
        /// The duration of the final sync, which covers the data that earlier syncs have not.
        package var syncDuration: Duration
    }

    /// The error for an HTTP body that ended without any bytes of a database.
    package struct Missing: Error, CustomStringConvertible {
        package var description: String { "no database" }
    }

    /// - Parameters:
    ///   - number: distinguishes files that are received at the same time.
    ///   - pause: called with true when data arrives faster than the disk writes it, and with false when the disk has
    ///     caught up.
    ///   - failed: called if the file could not be written and has been removed. It is called at most once, and not
    ///     after `finish`.
    package init(
        _ storage: SnapshotStorage, number: Int, threads: NIOThreadPool, eventLoop: any EventLoop,
        pause: @escaping (Bool) -> Void, failed: @escaping (any Error) -> Void
    ) {
        self.storage = storage
        self.number = number
        self.threads = threads
        self.eventLoop = eventLoop
        self.pause = pause
        self.failed = failed
    }

    /// Appends received bytes.
    package func append(_ bytes: ByteBuffer) {
        guard case .receiving = stage, bytes.readableBytes > 0 else { return }
        pendingBytes += bytes.readableBytes
        pending.append(bytes)
        if !isPaused, pendingBytes >= PeerLimits.snapshotBufferBytes { setPaused(true) }
        startWriting()
    }

    /// Writes and syncs the rest of the file, and then runs `ending`. Call this when all data has been received.
    /// - Parameter done: called once. It gets an error if the database could not be made durable, in which case the
    ///   file is removed.
    package func finish(_ ending: @escaping Ending, done: @escaping (Result<Database, any Error>) -> Void) {
        guard case .receiving = stage else { return }
        stage = .finishing(ending, done)
        startWriting()
    }

    /// Cancels the transfer: removes the file, and makes no further callbacks. It is too late for that once the whole
    /// database has been received and written.
    package func discard() {
        stage = .over
        pending = []
        pendingBytes = 0
        // Resume reading from the socket and drop the remaining data, because the sender reads the error response only
        // after it has sent everything.
        if isPaused { setPaused(false) }
        removeFile()
    }

    private func setPaused(_ paused: Bool) {
        isPaused = paused
        pause(paused)
    }

    // MARK: Writing

    private func startWriting() {
        guard !isWriting else { return }
        if pending.isEmpty { return startFinishing() }
        isWriting = true
        let chunks = pending
        pending = []
        let storage = storage
        let number = number
        let known = file
        let start = written
        let bound = NIOLoopBound(self, eventLoop: eventLoop)
        threads.runIfActive(eventLoop: eventLoop) {
            let file = try known ?? storage.create(number)
            var offset = start
            do {
                for chunk in chunks {
                    try file.write(chunk.readableBytesSpan, at: offset)
                    offset += Int64(chunk.readableBytes)
                }
            } catch {
                // If this write has created the file, no other code knows of the file yet, so remove it here.
                if known == nil { storage.discard(file) }
                throw error
            }
            return Written(file: file, bytes: Int(offset - start))
        }.whenComplete { bound.value.wrote($0) }
    }

    private struct Written: Sendable {
        var file: any DiskFile
        var bytes: Int
    }

    private func wrote(_ result: Result<Written, any Error>) {
        isWriting = false
        switch result {
        case .failure(let error): fail(error)
        case .success(let result):
            file = result.file
            written += Int64(result.bytes)
            if case .over = stage { return removeFile() }
            pendingBytes -= result.bytes
            // Resume reading from the socket only when half of the buffer is free, so that reading does not pause and
            // resume for every chunk.
            if isPaused, pendingBytes <= PeerLimits.snapshotBufferBytes / 2 { setPaused(false) }
            startSyncing()
            startWriting()
        }
    }

    private func startSyncing() {
        guard !isSyncing, let file, written - synced >= PeerLimits.snapshotSyncBytes else { return }
        isSyncing = true
        synced = written
        let bound = NIOLoopBound(self, eventLoop: eventLoop)
        threads.runIfActive(eventLoop: eventLoop) { try file.syncData() }
            .whenComplete { bound.value.didSync($0) }
    }

    private func didSync(_ result: Result<Void, any Error>) {
        isSyncing = false
        if case .over = stage { return }
        if case .failure(let error) = result { return fail(error) }
        startSyncing()
        startWriting()
    }

    // MARK: The end

    private func startFinishing() {
        // Wait until a background sync has finished. The kernel reports a write error only once, so the final sync
        // would miss an error that went to the background sync.
        guard !isSyncing, case .finishing(let ending, let done) = stage else { return }
        guard let file else { return fail(Missing()) }
        stage = .over
        isWriting = true
        let storage = storage
        let bytes = written
        let bound = NIOLoopBound((self, done), eventLoop: eventLoop)
        threads.runIfActive(eventLoop: eventLoop) {
            let database = Database(path: file.path, bytes: bytes, syncDuration: try storage.sync(file))
            try ending(storage, file)
            return database
        }.whenComplete { result in
            let (writer, done) = bound.value
            writer.isWriting = false
            switch result {
            case .success: writer.file = nil
            case .failure: writer.removeFile()
            }
            done(result)
        }
    }

    private func fail(_ error: any Error) {
        let stage = stage
        discard()
        switch stage {
        case .receiving: failed(error)
        case .finishing(_, let done): done(.failure(error))
        case .over: break
        }
    }

    private func removeFile() {
        guard !isWriting, let file = file.take() else { return }
        let storage = storage
        threads.submit { _ in storage.discard(file) }
    }
}
