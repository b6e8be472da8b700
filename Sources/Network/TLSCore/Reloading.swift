internal import Dispatch
package import Logging
internal import NIOCore
internal import Platform
internal import Synchronization

/// A value read from files, which are read again when one of them has changed. A reload that has failed is repeated at
/// once after another change, and otherwise at most once a second.
package final class Reloading<Value: Sendable>: Sendable {
    /// nil for a missing file.
    private typealias Stamps = [FileStamp?]

    private struct Failure {
        var error: TLSSetupError
        var nextAttempt: NIODeadline
        var nextLine: NIODeadline
    }

    private struct State {
        /// Those of the last attempt.
        var stamps: Stamps
        /// Of the last attempt that succeeded.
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
    /// Locked while the files are read.
    private let reading = Mutex(())
    /// Reads for those who must not block: a long revocation list takes seconds.
    private let queue = DispatchQueue(label: "reload")
    /// A reload for ``status()`` is under way.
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
        // Taken before the content is read: a change during the read is noticed later.
        let stamps = Self.stamps(paths, disk)
        state = Mutex(State(stamps: stamps, value: try load()))
    }

    /// The newest value that could be read: certificate and key are two files, which are replaced one after the other.
    /// While one caller reads them, others wait: the former value may trust an authority that was removed long ago.
    package func latest() -> Value { refreshed(waits: true).value }

    /// What the files hold now, never a former value. Fails with a `TLSSetupError` while they cannot be used.
    func current(on eventLoop: any EventLoop) -> EventLoopFuture<Value> {
        let known = state.withLock { $0 }
        guard known.isDue(Self.stamps(paths, disk)) else { return eventLoop.makeCompletedFuture(known.result) }
        let value = eventLoop.makePromise(of: Value.self)
        queue.async { value.completeWith(self.refreshed(waits: true).result) }
        return value.futureResult
    }

    /// As of the last attempt. Begins the next one if it is due, so that a bad file shows before a client meets it.
    /// Nil if there are no files.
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
        // Another caller has just done it.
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
            // A long file that stays damaged takes at most a tenth of a core.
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
