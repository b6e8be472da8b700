internal import Base
internal import MartletBackupFormat
internal import MartletBackupRestoring
internal import MartletOperations
internal import Platform
internal import Synchronization

/// Takes the snapshots onto which a restore replays later changes. A snapshot is taken at each interval, when the users
/// have changed, and when the newest state cannot be restored. This type also tests the backup with trial restores.
struct SnapshotSchedule: Sendable {
    /// The error for a failed snapshot from one member, after which the backup tries another member. The failure has
    /// been logged.
    struct MemberFailure: Error {
        let endpoint: String
    }

    /// How often an idle cluster is asked for its auth revision. Each request is a raft entry.
    static let usersInterval: Duration = .seconds(5)
    private static let pollInterval: Duration = .milliseconds(50)
    private static let silenceLimit: Duration = .seconds(60)
    private static let retryPauses: ClosedRange<Duration> = .seconds(5)...(.seconds(60))

    let settings: ContinuousBackup.Settings
    let writer: BackupWriter
    let recorder: ChangeRecorder
    let status: BackupStatus
    let copy: RemoteCopy?

    private var verifyInterval: Duration { status.figures.verifyInterval }

    /// Takes snapshots and runs trial restores until the task is cancelled, an error is fatal, or the backup should
    /// switch to another member. Other failures are retried here, because they must not stop the watch.
    /// - Parameters:
    ///   - revision: the member's revision when the watch began.
    ///   - mayLeave: whether there are other members to ask.
    func run(with source: BackupSource, from revision: Int64, mayLeave: Bool) async throws {
        try await waitUntilDurable(revision)
        var pause: Duration = Self.retryPauses.lowerBound
        var nextTrial: ContinuousClock.Instant = status.figures.verifiedAt?.advanced(by: verifyInterval) ?? .now
        while true {
            var isAsking: Bool = false
            do {
                try await checkFiles()
                // The auth revision is read before the snapshot, so a change between the two causes another snapshot.
                let users: UsersVersion? = try await source.users()
                await recorder.observe(users)
                if await untilDue(users) <= .zero {
                    isAsking = true
                    try await take(from: source, users: users)
                    isAsking = false
                    if status.figures.verifiedAt == nil { nextTrial = .now }
                }
                if nextTrial <= .now { nextTrial = .now + (try await verify()) }
                pause = Self.retryPauses.lowerBound
                try await Task.sleep(for: min(Self.usersInterval, await untilDue(users), nextTrial - .now))
            } catch {
                try Task.checkCancellation()
                if ContinuousBackup.isFatal(error) { throw error }
                try await recorder.giveUpUnlessBegun(after: error)
                status.failed("no snapshot from \(source.endpoint): \(error)")
                // The pause also precedes a switch of members, so that changes are recorded even if all snapshots fail.
                try await Task.sleep(for: pause)
                if isAsking, mayLeave, !(error is DiskError) { throw MemberFailure(endpoint: source.endpoint) }
                pause = min(pause * 2, Self.retryPauses.upperBound)
            }
        }
    }

    private func untilDue(_ users: UsersVersion?) async -> Duration {
        let figures: BackupStatus.Figures = status.figures
        guard let newest = await recorder.snapshot, let taken = figures.snapshotAt else { return .zero }
        guard users == nil || users == newest.position.users else { return figures.snapshotRest.users - .now }
        return max(taken + figures.snapshotInterval, figures.snapshotRest.regular) - .now
    }

    private func checkFiles() async throws {
        guard let newest = await recorder.snapshot else { return }
        let end: BackupPosition = await recorder.durable
        do { try await blocking { _ in try writer.check(newest, upTo: end) } } catch let damage as BackupDamage {
            await distrust(damage)
        }
    }

    /// Makes a trial restore of the newest state.
    /// - Returns: the time until the next trial.
    private func verify() async throws -> Duration {
        guard let newest = await recorder.snapshot else { return Self.usersInterval }
        let start: ContinuousClock.Instant = .now
        do {
            let revision: Int64 = try await blocking { try writer.trialRestore(from: newest, interrupt: $0) }
            status.update {
                $0.verifiedAt = .now
                $0.verifyInterval = settings.trials.interval(after: .now - start)
            }
            status.log("verified that revision \(revision) restores")
            return verifyInterval
        } catch let damage as BackupDamage {
            await distrust(damage)
        } catch let refusal as RestoreRefusal {
            status.update { $0.verifiedAt = nil }
            status.failed("a restore of the newest state refuses: \(refusal.reason)")
            return settings.trials.interval(after: .now - start)
        } catch {
            try Task.checkCancellation()
            status.failed("cannot verify the newest state: \(error)")
        }
        return max(min(verifyInterval, Self.retryPauses.upperBound), settings.trials.rest(after: .now - start))
    }

    private func distrust(_ damage: BackupDamage) async {
        status.failed("\(damage); taking another snapshot")
        await recorder.distrust()
    }

    private func take(from source: BackupSource, users: UsersVersion?) async throws {
        guard let history = await recorder.history else { return }
        status.update { $0.isTakingSnapshot = true }
        let start: ContinuousClock.Instant = .now
        var waited: Duration = .zero
        var hasFailed = true
        defer { rest(after: .now - start - waited, hasFailed: hasFailed) }
        // If the last snapshot is recent, this one is taken only because the users have changed. Then just its users
        // and leases are saved, so that snapshots do not fill the disk.
        let isForUsers: Bool = await recorder.snapshot != nil && isRecent(status.figures.snapshotAt)
        let file: ReceivedSnapshot = try ReceivedSnapshot(for: writer)
        let header: BackupHeader
        do {
            header = try await mark(file, from: source, in: history, users: users ?? UsersVersion(), &waited)
            if !isForUsers { try await blocking { _ in try file.publish(as: header) } }
        } catch {
            file.discard()
            throw error
        }
        hasFailed = false
        if isForUsers, let link = header.name?.link {
            await recorder.marked(header.position.users, at: link)
            status.log("recorded the users at revision \(header.position.revision)")
            return try await blocking { _ in file.discard() }
        }
        await recorder.published(header)
        let time: String = GoDuration.format(.milliseconds(Int64((.now - start) / .milliseconds(1))))
        status.log(
            "took a snapshot at revision \(header.position.revision), of \(header.contentBytes) bytes, in \(time)")
        try await blocking { _ in file.discard() }
    }

    /// Schedules the next snapshot so that snapshots do not take up too much of the time; see `Pace`. After a single
    /// failure, the next attempt follows at once.
    private func rest(after took: Duration, hasFailed: Bool) {
        status.update { figures in
            let failedBefore: Bool = exchange(&figures.hasSnapshotFailed, with: hasFailed)
            let rest: Duration = hasFailed && !failedBefore ? .zero : settings.snapshots.rest(after: took)
            // New users cannot be restored until a snapshot has captured them. So such snapshots may take up half of
            // the time: the pause is at most as long as the last snapshot took.
            figures.snapshotRest = (.now - took + rest, .now + min(rest, took))
            if !hasFailed { figures.snapshotInterval = settings.snapshots.interval(after: took) }
            figures.isTakingSnapshot = false
        }
    }

    private func isRecent(_ instant: ContinuousClock.Instant?) -> Bool {
        instant.map { .now - $0 < status.figures.snapshotInterval } ?? false
    }

    /// Downloads a snapshot, and writes the small file that holds its position, users and leases.
    /// - Returns: the header for the snapshot's own file.
    private func mark(
        _ file: ReceivedSnapshot, from source: BackupSource, in history: Int64, users: UsersVersion,
        _ waited: inout Duration
    ) async throws -> BackupHeader {
        var position: BackupPosition = await recorder.durable
        let arrival: (time: Int64, runTime: Int64, steps: Int) = try await receive(file, from: source)
        let (revision, rows): (Int64, [MarkedState.Row]) = try await blocking { _ in try file.inspect() }
        guard revision >= position.revision else {
            throw OperationError("the member has sent revision \(revision), and had \(position.revision) before")
        }
        // Waits until the watch has recorded the snapshot's revision. A snapshot that is ahead of the watch could hold
        // writes that a rollback of the cluster then undoes.
        waited = try await ContinuousClock().measure { try await waitUntilDurable(revision) }
        position.revision = revision
        position.checksums = []
        position.users = users
        let state: MarkedState = MarkedState(revision: revision, time: arrival.time, steps: arrival.steps, rows: rows)
        position.usersChecksum = state.usersChecksum
        if !position.isLineageChecked {
            position = try await checkingLineage(file, at: position)
            await recorder.recordLineage(of: position)
        }
        (position.time, position.runTime, position.steps) = arrival
        let link: ChainLink = try await recorder.mark((file.tail, arrival.time), with: state, asking: source)
        position.chain = link.after
        position.usersCheck = await recorder.durable.usersCheck
        var header: BackupHeader = BackupHeader(
            .snapshot, history: history, from: revision, to: position, contentBytes: file.byteCount)
        header.chainBefore = link.before
        return header
    }

    /// Compares a new snapshot with earlier recordings, to see whether they are of the same cluster. If the comparison
    /// cannot be completed, or the remote store cannot be listed, the snapshot is stored anyway, and the next one is
    /// compared.
    private func checkingLineage(_ file: ReceivedSnapshot, at position: BackupPosition) async throws -> BackupPosition {
        let foreign: [Timeline]? = copy == nil ? [] : try await copy?.foreignLines()
        let result: BackupPosition = try await blocking { interrupt in
            var restore = BackupRestore(writer.location)
            var result = position
            restore.interrupt = interrupt
            do {
                try result.checkLineage(after: writer.location.timelines(), foreign ?? []) {
                    try restore.isContradicted($0, by: file.path, upTo: $1)
                }
                result.isLineageChecked = foreign != nil
            } catch {
                try interrupt()
                status.failed("cannot compare the keys with an earlier history, which stays until then: \(error)")
            }
            return result
        }
        if result.origin.isUnrelated {
            status.log("warning: the cluster's keys or users contradict an earlier history")
        }
        return result
    }

    /// Downloads a snapshot into `file`. Returns the clocks when its first bytes arrived: the wall-clock time, the
    /// backup's total run time, and the number of clock jumps. The snapshot's state is from before that time.
    private func receive(_ file: ReceivedSnapshot, from source: BackupSource) async throws -> (Int64, Int64, Int) {
        try await withThrowingTaskGroup(of: (Int64, Int64, Int)?.self) { group in
            group.addTask {
                let arrival: Mutex<(Int64, Int64, Int)?> = Mutex(nil)
                try await source.snapshot { bytes in
                    if arrival.withLock({ $0 == nil }) {
                        let now: (Int64, Int64, Int) = await recorder.stamp()
                        arrival.withLock { $0 = now }
                    }
                    try file.append(bytes)
                }
                return arrival.withLock { $0 }
            }
            group.addTask {
                while true {
                    let before: Int64 = file.byteCount
                    try await Task.sleep(for: Self.silenceLimit)
                    if file.byteCount == before {
                        throw OperationError("it stalls")
                    }
                }
            }
            defer { group.cancelAll() }
            guard case let arrival?? = try await group.next() else { throw OperationError("the snapshot is empty") }
            return arrival
        }
    }

    private func waitUntilDurable(_ revision: Int64) async throws {
        while await !recorder.isDurable(revision) { try await Task.sleep(for: Self.pollInterval) }
    }
}
