internal import Logging
internal import Platform
internal import Synchronization

/// A value read from files, which are read again when one of them has been replaced.
///
/// A replacement that cannot be used is logged once and the former value kept: certificate and key are two files, which
/// are replaced one after the other.
final class Reloading<Value: Sendable>: Sendable {
    /// nil for a missing file.
    private typealias Stamps = [FileStamp?]

    private struct State {
        /// Those of the last attempt.
        var stamps: Stamps
        var value: Value
    }

    private let paths: [String]
    private let disk: any StampingDisk
    private let logger: Logger
    private let load: @Sendable () throws(TLSSetupError) -> Value
    private let state: Mutex<State>
    /// Locked while the files are read.
    private let reading = Mutex(())

    /// - Throws: when the files cannot be used as they are now.
    init(
        _ paths: [String], disk: any StampingDisk, logger: Logger,
        load: @escaping @Sendable () throws(TLSSetupError) -> Value
    ) throws(TLSSetupError) {
        self.paths = paths
        self.disk = disk
        self.logger = logger
        self.load = load
        // Taken before the content is read: a change during the read is noticed later.
        let stamps = Self.stamps(paths, disk)
        state = Mutex(State(stamps: stamps, value: try load()))
    }

    /// The newest value; reads the files' stamps from disk. While one caller reads files that have been replaced,
    /// others get the former value and do not wait.
    func current() -> Value {
        let stamps = Self.stamps(paths, disk)
        let known = state.withLock { $0 }
        if stamps == known.stamps { return known.value }
        return reading.withLockIfAvailable { _ in self.reload(stamps) } ?? known.value
    }

    private func reload(_ stamps: Stamps) -> Value {
        var known = state.withLock { $0 }
        // Another caller has just done it.
        if stamps == known.stamps { return known.value }
        known.stamps = stamps
        do throws(TLSSetupError) {
            known.value = try load()
            logger.info("reloaded TLS files", metadata: ["files": .array(paths.map { .string($0) })])
        } catch {
            logger.warning(
                "cannot reload TLS files; the former ones stay in use",
                metadata: ["files": .array(paths.map { .string($0) }), "error": "\(error)"])
        }
        state.withLock { $0 = known }
        return known.value
    }

    private static func stamps(_ paths: [String], _ disk: any StampingDisk) -> Stamps {
        paths.map { try? disk.stamp($0) }
    }
}
