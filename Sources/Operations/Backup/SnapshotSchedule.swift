internal import Base
internal import Dispatch
internal import MartletOperations
internal import MartletPlatformLinux
internal import Platform
internal import Synchronization

/// Takes the snapshots of a backup while its changes are being recorded, and removes what has expired.
struct SnapshotSchedule: Sendable {
    /// The question goes through the cluster's log.
    private static let usersInterval: Duration = .seconds(5)
    private static let pollInterval: Duration = .milliseconds(50)
    private static let retryPauses: ClosedRange<Duration> = .seconds(5)...(.seconds(300))

    let settings: ContinuousBackup.Settings
    let writer: BackupWriter
    let recorder: ChangeRecorder
    let status: BackupStatus

    /// Ends only with its task, or when the user lacks the rights. Other failures must not stop the changes.
    /// - Parameter revision: the member's when the watch began.
    func run(with source: BackupSource, from revision: Int64) async throws {
        try await waitUntilDurable(revision)
        var pause: Duration = Self.retryPauses.lowerBound
        while true {
            do {
                // Asked before the snapshot: a change that comes between the two causes another one.
                let users: UsersVersion? = try await source.users()
                let isDue: Bool = await untilDue(users) <= .zero ? true : try await isNewestLost()
                if isDue { try await take(from: source, users: users) }
                pause = Self.retryPauses.lowerBound
                try await Task.sleep(for: min(Self.usersInterval, await untilDue(users)))
            } catch {
                try Task.checkCancellation()
                if ContinuousBackup.isFatal(error) { throw error }
                status.failed("no snapshot: \(error)")
                // The disk may be full.
                await removeExpired()
                try await Task.sleep(for: pause)
                pause = min(pause * 2, Self.retryPauses.upperBound)
            }
        }
    }

    private func untilDue(_ users: UsersVersion?) async -> Duration {
        guard let newest = await recorder.snapshot, users ?? newest.users == newest.users else { return .zero }
        // The clock may have been set back.
        return settings.snapshotInterval - .milliseconds(abs(LinuxClock().unixMilliseconds() - newest.position.time))
    }

    /// The changes are worth nothing without it.
    private func isNewestLost() async throws -> Bool {
        guard let newest = await recorder.snapshot else { return true }
        do { try await blocking { try writer.check(newest, interrupt: $0) } } catch let damage as BackupDamage {
            status.failed("\(damage); taking another snapshot")
            return true
        }
        return false
    }

    private func take(from source: BackupSource, users: UsersVersion?) async throws {
        guard let history = await recorder.history else { return }
        status.update { $0.isTakingSnapshot = true }
        defer { status.update { $0.isTakingSnapshot = false } }
        let file: ReceivedSnapshot = try ReceivedSnapshot(for: writer)
        let header: BackupHeader
        do { header = try await store(file, from: source, in: history, users: users ?? UsersVersion()) } catch {
            file.discard()
            throw error
        }
        await recorder.published(header)
        status.log("took a snapshot at revision \(header.position.revision), of \(header.contentBytes) bytes")
        try await blocking { _ in file.discard() }
        await removeExpired()
    }

    private func store(
        _ file: ReceivedSnapshot, from source: BackupSource, in history: Int64, users: UsersVersion
    ) async throws -> BackupHeader {
        var position: BackupPosition = await recorder.durable
        // The first bytes come after the state that they hold.
        let arrival: Mutex<Int64?> = Mutex(nil)
        try await source.snapshot { bytes in
            arrival.withLock { $0 = $0 ?? LinuxClock().unixMilliseconds() }
            try file.append(bytes)
        }
        let revision: Int64 = try await blocking { _ in try file.inspect() }
        guard revision >= position.revision else {
            throw OperationError("the member has sent revision \(revision), and had \(position.revision) before")
        }
        // A snapshot ahead of the changes could hold revisions that the cluster loses, and the history goes on without.
        try await waitUntilDurable(revision)
        (position.revision, position.checksums, position.time) = (revision, [], arrival.withLock { $0 } ?? 0)
        var header: BackupHeader = BackupHeader(
            .snapshot, history: history, from: revision, to: position, contentBytes: file.byteCount)
        header.users = users
        try await blocking { [header] in try file.publish(as: header, interrupt: $0) }
        return header
    }

    private func removeExpired() async {
        let horizon: Int64 = LinuxClock().unixMilliseconds() - Int64(settings.retention / .milliseconds(1))
        do {
            let (removed, damaged): (Int, [BackupDamage]) = try await blocking {
                try writer.removeExpired(before: horizon, interrupt: $0)
            }
            for damage in damaged { status.failed("\(damage); keeping older files") }
            if removed > 0 { status.log("removed \(removed) expired files") }
        } catch {
            if !Task.isCancelled { status.failed("cannot remove expired files: \(error)") }
        }
    }

    private func waitUntilDurable(_ revision: Int64) async throws {
        while await !recorder.isDurable(revision) { try await Task.sleep(for: Self.pollInterval) }
    }

    /// Runs long work on a thread that the tasks do not need. Its argument throws once the task is cancelled.
    private func blocking<Value: Sendable>(
        _ work: @escaping @Sendable (_ interrupt: () throws -> Void) throws -> Value
    ) async throws -> Value {
        let isCancelled: Atomic<Bool> = Atomic(false)
        return try await withTaskCancellationHandler {
            try await withCheckedThrowingContinuation { waiter in
                DispatchQueue(label: "snapshot").async {
                    waiter.resume(
                        with: Result {
                            try work { if isCancelled.load(ordering: .relaxed) { throw CancellationError() } }
                        })
                }
            }
        } onCancel: {
            isCancelled.store(true, ordering: .relaxed)
        }
    }
}
