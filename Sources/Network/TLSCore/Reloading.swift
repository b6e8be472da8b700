internal import Dispatch
package import Logging
internal import NIOCore
internal import Platform
internal import Synchronization

/// Holds a value that is read from files, and reads it again when one of the files has changed. A failed reload is
/// retried at once after another change, and otherwise at most once a second.
package final class Reloading<Value: Sendable>: Sendable {
    /// The inode, size and change times of each file, by which a change is detected. A missing file has nil.
    private typealias Stamps = [FileStamp?]

    private struct Failure {
        var error: TLSSetupError
        var nextAttempt: NIODeadline
        var nextLine: NIODeadline
    }

    private struct State {
        /// The inodes, sizes and change times of the files at the last attempt to load them.
        var stamps: Stamps
        /// The value from the last successful load.
        var value: Value
        var failure: Failure?
        var failures: UInt64 = 0

        var result: Result<Value, any Error> { failure.map { .failure($0.error) } ?? .success(value) }

        func isDue(_ stamps: Stamps) -> Bool {
            stamps != self.stamps || failure.map { $0.nextAttempt <= .now() } ?? false
        }
    }

    private static var retryInterval: TimeAmount { .seconds(1) }
    private static var logInterval: TimeAmount { .minutes(1) }

    private let kind: ReloadStatus.Kind
    private let paths: [String]
    private let disk: TLSFileSource
    private let logger: Logger
    private let load: @Sendable () throws(TLSSetupError) -> Value
    private let state: Mutex<State>
    /// This lock is held while the files are read, so that only one reload runs at a time.
    private let reading = Mutex(())
    /// The queue that reads the files for callers that must not block. A long revocation list takes seconds to read.
    private let queue = DispatchQueue(label: "reload")
    /// True while a reload that ``status()`` has started is running in the background.
    private let isRefreshing = Atomic(false)

    /// - Throws: when the files cannot be used as they are now.
    package init(
        _ kind: ReloadStatus.Kind, _ paths: [String], disk: TLSFileSource, logger: Logger,
        load: @escaping @Sendable () throws(TLSSetupError) -> Value
    ) throws(TLSSetupError) {
        self.kind = kind
        self.paths = paths
        self.disk = disk
        self.logger = logger
        self.load = load
        // Record the files' sizes and change times before reading the files, so that a change during the read is
        // noticed later.
        let stamps = Self.stamps(paths, disk)
        state = Mutex(State(stamps: stamps, value: try load()))
    }

    /// Returns the newest value that could be loaded from the files.
    ///
    /// A failed reload keeps the previous value, because a certificate and its key do not match while only one of their
    /// two files has been replaced. While one caller reloads, the others wait, because the previous value may trust an
    /// authority that was removed long ago.
    package func latest() -> Value { refreshed(waits: true).value }

    /// Returns the value that the files hold now, never a previous one. The future fails with a `TLSSetupError` while
    /// the files cannot be used.
    func current(on eventLoop: any EventLoop) -> EventLoopFuture<Value> {
        let known = state.withLock { $0 }
        guard known.isDue(Self.stamps(paths, disk)) else { return eventLoop.makeCompletedFuture(known.result) }
        let value = eventLoop.makePromise(of: Value.self)
        queue.async { value.completeWith(self.refreshed(waits: true).result) }
        return value.futureResult
    }

    /// Returns the status of the last reload, or nil if there are no files. Also starts the next reload if one is due,
    /// so that a bad file is reported before a client is affected by it.
    package func status() -> ReloadStatus? {
        let known = state.withLock { $0 }
        if known.isDue(Self.stamps(paths, disk)), !isRefreshing.exchange(true, ordering: .acquiring) {
            queue.async {
                _ = self.refreshed(waits: false)
                self.isRefreshing.store(false, ordering: .releasing)
            }
        }
        guard let file = paths.first else { return nil }
        var status: ReloadStatus = ReloadStatus(
            kind: kind, file: file, failures: known.failures, error: known.failure?.error.description)
        status.expiry = (known.value as? any Expiring)?.expiry
        return status
    }

    private func refreshed(waits: Bool) -> State {
        let stamps = Self.stamps(paths, disk)
        let known = state.withLock { $0 }
        guard known.isDue(stamps) else { return known }
        if waits { return reading.withLock { _ in self.reload() } }
        return reading.withLockIfAvailable { _ in self.reload() } ?? known
    }

    private func reload() -> State {
        let stamps = Self.stamps(paths, disk)
        var known = state.withLock { $0 }
        // Another caller may have reloaded the files while this one waited for the lock.
        guard known.isDue(stamps) else { return known }
        known.stamps = stamps
        let files: Logger.MetadataValue = .array(paths.map { .string($0) })
        let start = NIODeadline.now()
        do throws(TLSSetupError) {
            known.value = try load()
            known.failure = nil
            logger.info("reloaded TLS files", metadata: ["files": files])
        } catch {
            let now = NIODeadline.now()
            var nextLine = known.failure.flatMap { $0.error == error ? $0.nextLine : nil } ?? now
            if nextLine <= now {
                nextLine = now + Self.logInterval
                log(["files": files, "error": "\(error)"])
            }
            // Back off in proportion to the load time, so that a large damaged file takes at most a tenth of a core.
            let pause = max(Self.retryInterval, (now - start) * 10)
            known.failure = Failure(error: error, nextAttempt: now + pause, nextLine: nextLine)
            known.failures += 1
        }
        state.withLock { $0 = known }
        return known
    }

    private func log(_ failure: Logger.Metadata) {
        switch kind {
        case .certificate, .authorities:
            logger.warning("cannot reload TLS files; the former ones stay in use", metadata: failure)
        case .revocationList:
            logger.error("cannot reload the revocation list; new connections are refused", metadata: failure)
        }
    }

    private static func stamps(_ paths: [String], _ disk: TLSFileSource) -> Stamps {
        paths.map { try? disk.stamp($0) }
    }
}
