internal import Base
internal import Dispatch
internal import MartletBackupFormat
internal import MartletBackupRestoring
internal import MartletPlatformLinux
internal import Platform
internal import Synchronization

/// Keeps the remote store up to date by running a `Copier`. Each job has its own thread, so that none waits for
/// another: uploading new writes, heartbeat files and snapshots; listing the store and uploading older files; removing
/// files; and verifying uploads.
final class RemoteCopy: Sendable {
    private struct State {
        /// The files of other backups in a listing of the remote store, and the listing's time. They are compared with
        /// this backup's files once this backup has all writes up to that time.
        var listed: (foreign: [Timeline], at: ContinuousClock.Instant)?
        /// The time of the next listing of the store, or nil to list it at once.
        var nextListing: ContinuousClock.Instant?
        var hasListed: Bool = false
        /// Whether the last listing has succeeded. Removals and snapshot uploads pause after a failed one.
        var isKnown: Bool = true
        /// Whether the `--keep` of the other backups in the remote store has been read. Until then, none of their files
        /// expire.
        var knowsKeep: Bool = false
        var base: Retention.Base?
        /// The names of the recordings in the remote store that conflicted with this backup's at the last comparison.
        var conflicts: [String]?
        /// The range of the times at which conflicting backups last reached their cluster; see
        /// `BackupPosition.conflicts`. It is nil until two comparisons in a row have found the same conflicts.
        var conflictingContacts: ClosedRange<Int64>?
        var predecessor: (history: Int64, fingerprint: UInt64)?
        /// The expired recordings of former backup hosts that are still to be removed.
        var expired: [Timeline] = []
        /// The backup delays writing its next file until this instant, because the last upload was slow.
        var busyUntil: ContinuousClock.Instant = .now
        var hasFailed: Bool = false
    }

    /// The longest that a slow upload may delay the writing of the next backup file.
    static let longestDelay: Duration = .seconds(5)
    private static let listingIntervals: ClosedRange<Duration> = .seconds(2)...(.seconds(300))
    /// A larger store is listed less often, so that the cost of listings does not grow with the backup's age.
    private static let listingPausePerObject: Duration = .milliseconds(20)
    private static let retryPauses: ClosedRange<Duration> = .seconds(1)...(.seconds(10))
    private static let pollInterval: Duration = .milliseconds(500)

    private let writer: BackupWriter
    private let store: String
    private let files: any FileStore
    private let copier: Copier
    private let listingInterval: Duration
    private let verifyInterval: Duration
    private let keep: RememberedKeep
    private let status: BackupStatus
    private let state: Mutex<State> = Mutex(State())
    private let arrivals: DispatchSemaphore = DispatchSemaphore(value: 0)
    /// A semaphore that is signalled when the backup has renewed its heartbeat file, which must then be uploaded.
    let heartbeats: DispatchSemaphore = DispatchSemaphore(value: 0)

    var predecessor: (history: Int64, fingerprint: UInt64)? { state.withLock { $0.predecessor } }
    var conflictingContacts: ClosedRange<Int64>? { state.withLock { $0.conflictingContacts } }
    var firstUpload: FirstUpload { copier.firstUpload }
    var hasHeartbeats: Bool { copier.unsent(writer.heartbeats).isEmpty }
    /// Whether a new backup file would only queue behind the last upload. Writing one larger file later needs fewer
    /// requests.
    var isBusy: Bool { state.withLock { !$0.hasFailed && .now < $0.busyUntil } }

    init(
        of writer: BackupWriter, to destination: BackupDestination, _ settings: ContinuousBackup.Settings,
        keep: RememberedKeep, status: BackupStatus
    ) throws {
        copier = try Copier(
            of: writer.directory, to: destination, onReach: { reach in status.update { $0.remote?.copied(reach) } },
            warn: { status.failed($0) })
        self.writer = writer
        store = destination.store.name
        self.status = status
        listingInterval = min(
            max(keep.span / 8, Self.listingIntervals.lowerBound), Self.listingIntervals.upperBound)
        verifyInterval = settings.trials.least
        self.keep = keep
        files = destination.store
        status.update { $0.remote = RemoteAge() }
    }

    /// Starts the threads. They are never joined, because a request to a store that hangs must not delay the process's
    /// exit.
    func start() {
        DispatchQueue(label: "copy").async {
            var pass: FullPass = FullPass()
            self.runForever { try self.compare(&pass) }
        }
    }

    /// Starts the other threads after the first listing, which tells them what the store has.
    private func startOthers() {
        DispatchQueue(label: "changes").async { self.runForever { try self.sendChanges() } }
        DispatchQueue(label: "heartbeats").async {
            self.runForever {
                try self.copier.sendHeartbeats(self.writer.heartbeats, content: self.keep.text)
                self.heartbeats.wait()
            }
        }
        DispatchQueue(label: "snapshots").async {
            self.runForever {
                if self.state.withLock({ $0.isKnown }) { try self.copier.sendSnapshot(self.writer.recentLines()) }
                Self.sleep(Self.pollInterval)
            }
        }
        DispatchQueue(label: "removals").async {
            var pass: FullPass = FullPass()
            while true { Self.sleep(self.remove(&pass)) }
        }
        DispatchQueue(label: "read back").async { while true { Self.sleep(self.readBack()) } }
    }

    /// Signals that there is a new file to upload.
    func wake() { arrivals.signal() }

    /// Returns the remote store's sequences of files that the local directory lacks. Returns nil if the first listing
    /// fails or takes too long.
    func foreignLines() async throws -> [Timeline]? {
        let end: ContinuousClock.Instant = .now + Self.longestDelay
        while .now < end, state.withLock({ $0.isKnown && !$0.hasListed }) {
            try await Task.sleep(for: .milliseconds(20))
        }
        return state.withLock { $0.hasListed } ? copier.state.foreign : nil
    }

    func expire(before base: Retention.Base?) { state.withLock { $0.base = base } }

    private func runForever(_ work: () throws -> Void) {
        var pause: Duration = Self.retryPauses.lowerBound
        while true {
            do {
                try work()
                pause = Self.retryPauses.lowerBound
            } catch {
                firstUpload.failed(error)
                status.failed("cannot copy: \(error); the files wait in \(writer.directory)")
                Self.sleep(pause)
                pause = min(pause * 2, Self.retryPauses.upperBound)
            }
        }
    }

    private static func sleep(_ duration: Duration) { Parker().park(until: LinuxClock().now() + duration) }

    private func sendChanges() throws {
        while arrivals.wait(timeout: .now()) == .success {}
        let local = try writer.recentLines()
        let start: ContinuousClock.Instant = .now
        let before: ContinuousClock.Instant = state.withLock { exchange(&$0.busyUntil, with: start + .seconds(3600)) }
        let hasSent: Bool
        do { hasSent = try copier.sendContinuation(local, isGone: writer.forget) } catch {
            state.withLock { $0.hasFailed = true }
            throw error
        }
        // Pauses for half the time of the upload, so that the thread that removes merged small files can keep up.
        let rest: Duration = min((.now - start) / 2, Self.longestDelay)
        state.withLock {
            $0.busyUntil = hasSent ? .now + rest : before
            $0.hasFailed = false
        }
        // Waits briefly even if there was a file to send, because another thread may still be uploading that file.
        _ = arrivals.wait(timeout: .now() + .milliseconds(hasSent ? 5 : 1000))
    }

    private func compare(_ pass: inout FullPass) throws {
        if state.withLock({ $0.nextListing.map { $0 <= .now } ?? true }) {
            var hasFailed: Bool = true
            // A failed listing is recorded even if uploads still succeed, because only a listing shows that the store
            // still has a snapshot.
            defer {
                status.update { $0.remote?.noteComparison(hasFailed: hasFailed) }
                state.withLock { $0.isKnown = !hasFailed }
            }
            try list()
            hasFailed = false
            pass = FullPass()
        }
        do { try review() } catch { status.failed("cannot compare the histories in \(store): \(error)") }
        if pass.isDue {
            let local: [Timeline] = try copier.localTimelines()
            pass.note(local)
            try copier.sendBacklog(local)
        } else {
            try copier.sendBacklog(writer.recentLines())
        }
        Self.sleep(Self.pollInterval)
    }

    /// Removes the objects that are no longer needed, and returns the pause before the next removals. The pause is long
    /// after a failure, because the credentials may forbid removals.
    private func remove(_ pass: inout FullPass) -> Duration {
        // Nothing is removed until the cluster has answered: this directory may be a clone, and the objects may be
        // another cluster's.
        guard state.withLock({ $0.isKnown }), status.figures.completeAt != nil else { return Self.pollInterval }
        do {
            if pass.isDue {
                let base: Retention.Base? = state.withLock { $0.base }
                let local = try copier.localTimelines()
                pass.note(local)
                try copier.removeNeedless(before: base, local)
            } else {
                try copier.removeParts(writer.recentLines())
            }
            try copier.remove(state.withLock { exchange(&$0.expired, with: []) })
            return Self.pollInterval * 2
        } catch {
            status.failed("cannot remove expired files: \(error)")
            return min(listingInterval, .seconds(60))
        }
    }

    private func list() throws {
        report(try copier.list(), as: "is missing, or has a wrong size")
        let local = try copier.localTimelines()
        let known = copier.state
        let pause: Duration = max(listingInterval, Self.listingPausePerObject * (known.objects?.count ?? 0))
        let isFirst: Bool = state.withLock { state in
            state.nextListing = .now + pause
            return !exchange(&state.hasListed, with: true)
        }
        let foreign: [Timeline] = known.foreign
        if !state.withLock({ $0.knowsKeep }) {
            do {
                if try keep.inherit(from: foreign, in: files) {
                    status.log(
                        "keeping every state for \(GoDuration.format(keep.span)), as the last backup in \(store)")
                }
                state.withLock { $0.knowsKeep = true }
            } catch {
                status.failed("cannot read how long the other backups in \(store) are kept: \(error)")
            }
        }
        reportLosses(in: foreign.filter { !known.forks.contains(where: $0.isSame) })
        if isFirst {
            startOthers()
            if case let left = known.leftBehind(of: local), let first = left.first {
                status.log(
                    "warning: files of an earlier format are not sent to \(store): \(first) (\(left.count) in all)")
            }
        }
        status.update { $0.remote?.newestForeign = foreign.last?.start ?? 0 }
        state.withLock { $0.listed = $0.listed ?? (foreign, .now) }
    }

    /// Reports lost files of backups that no longer run. A running backup uploads its own lost files again.
    private func reportLosses(in foreign: [Timeline]) {
        let now = LinuxClock().unixMilliseconds()
        let ended = foreign.filter { $0.heartbeats.last?.isFresh(at: now) == false }
        let losses = BackupListing.missingFiles(in: ended, horizon: now - keep.milliseconds)
        status.update { $0.remote?.lacksForeignFiles = !losses.isEmpty }
        for loss in losses { status.failed("older states are lost: \(loss)") }
    }

    /// Reports other recordings in the remote store that a restore would prefer to this backup's, or that would make a
    /// restore refuse to choose.
    private func review() throws {
        guard let (foreign, listedAt) = state.withLock({ $0.listed }),
            foreign.isEmpty || status.figures.completeAt.map({ $0 >= listedAt }) == true
        else { return }
        state.withLock { $0.listed = nil }
        let local = foreign.isEmpty ? [] : try copier.localTimelines()
        let figures = status.figures
        let isVerified = figures.verifiedAt != nil && figures.remote?.reach?.history == local.last?.start
        let mayExpire: Bool = isVerified && state.withLock { $0.knowsKeep }
        let found = try StoreReview(of: local, among: foreign, keep: mayExpire ? keep.milliseconds : nil)
        let conflicts = found.conflicts
        let history = local.last?.start ?? 0
        state.withLock { $0.expired = found.expired }
        for old in found.expired { status.log("\(old.path) has expired") }
        if let fork = found.predecessor { state.withLock { $0.predecessor = (history, fork) } }
        let before = state.withLock { exchange(&$0.conflicts, with: conflicts.map(\.name)) }
        // A conflict counts only if two comparisons in a row show it: a backup that has just started may share no
        // revision with the others yet.
        let lasting = conflicts.filter { before?.contains($0.name) == true }
        if before == conflicts.map(\.name) { state.withLock { $0.conflictingContacts = found.conflictingContacts } }
        status.update { $0.remote?.hasConflictingHistory = !lasting.isEmpty }
        for other in lasting {
            status.failed(
                "\(other.path) is of another cluster, or has changes that this one has lost, so a restore cannot "
                    + "choose: give each cluster its own prefix")
        }
        // Another copy of this backup has continued the same recording differently, as after a rollback of the VM. Take
        // a snapshot now, even if the cluster is idle.
        if conflicts.contains(where: { $0.start == history && before?.contains($0.name) != true }) {
            status.update { $0.snapshotAt = nil }
        }
    }

    /// Downloads and verifies some uploaded files if that is due, and returns the pause until the next call.
    private func readBack() -> Duration {
        do {
            let start: ContinuousClock.Instant = .now
            let remote: RemoteAge? = status.figures.remote
            guard remote?.reach != nil, remote?.verifiedAt.map({ start - $0 >= verifyInterval }) ?? true,
                let faulty = try copier.readBack(writer.recentLines())
            else { return Self.retryPauses.lowerBound }
            guard faulty.isEmpty else {
                report(faulty, as: "does not read back as it was sent")
                state.withLock { $0.nextListing = nil }
                return min(verifyInterval, Self.retryPauses.upperBound)
            }
            status.update { $0.remote?.verifiedAt = start }
            return Self.retryPauses.lowerBound
        } catch {
            status.failed("cannot read the copy back: \(error)")
            return min(verifyInterval, Self.listingIntervals.upperBound)
        }
    }

    private func report(_ faulty: [String], as fault: String) {
        guard let first = faulty.first else { return }
        status.update { $0.remote?.verifiedAt = nil }
        status.failed("\(store)/\(first) \(fault)\(faulty.count > 1 ? ", like \(faulty.count - 1) more" : "")")
    }
}
