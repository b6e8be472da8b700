internal import Dispatch
internal import MartletBackupFormat
internal import MartletPlatformLinux
internal import Platform
internal import Synchronization

/// Runs a `Copier` on three threads: one sends each new file of the chain at once; one compares both sides, sends what
/// is missing and removes what has expired; one reads objects back.
final class RemoteCopy: Sendable {
    private struct State {
        /// Nil if a listing is due.
        var listed: ContinuousClock.Instant?
        var hasListed: Bool = false
        /// Removals wait until then after a failure: the credentials may allow none.
        var nextRemoval: ContinuousClock.Instant = .now
        /// New files, oldest first.
        var queue: [String] = []
        var base: Retention.Base?
        /// The names of the lines that hid the newest one at the last listing.
        var hiding: [String] = []
    }

    /// Files beyond it wait for the comparison, and may have been merged by then.
    private static let queueLimit: Int = 600
    private static let listingIntervals: ClosedRange<Duration> = .seconds(2)...(.seconds(300))
    private static let retryPauses: ClosedRange<Duration> = .seconds(1)...(.seconds(10))

    private let directory: String
    private let store: String
    private let copier: Copier
    private let listingInterval: Duration
    private let verifyInterval: Duration
    private let status: BackupStatus
    private let state: Mutex<State> = Mutex(State())
    private let arrivals: DispatchSemaphore = DispatchSemaphore(value: 0)

    init(
        of directory: String, to destination: BackupDestination, _ settings: ContinuousBackup.Settings,
        status: BackupStatus
    )
        throws
    {
        copier = try Copier(
            of: directory, to: destination, onReach: { reach in status.update { $0.remote?.copied(reach) } },
            warn: { status.failed($0) })
        (self.directory, store, self.status) = (directory, destination.store.name, status)
        listingInterval = min(
            max(settings.retention / 8, Self.listingIntervals.lowerBound), Self.listingIntervals.upperBound)
        verifyInterval = settings.verifyInterval
        status.update { $0.remote = RemoteAge() }
    }

    /// The threads end with the process: a request to a store that hangs must not hold that up.
    func start() {
        DispatchQueue(label: "changes").async { self.repeating { try self.sendQueued() } }
        DispatchQueue(label: "copy").async { self.repeating { Self.sleep(try self.compare()) } }
        DispatchQueue(label: "read back").async { while true { Self.sleep(self.readBack()) } }
    }

    func send(_ path: String) {
        state.withLock { if $0.queue.count < Self.queueLimit { $0.queue.append(path) } }
        arrivals.signal()
    }

    func expire(before base: Retention.Base?) { state.withLock { $0.base = base } }

    private func repeating(_ work: () throws -> Void) {
        var pause: Duration = Self.retryPauses.lowerBound
        while true {
            do {
                try work()
                pause = Self.retryPauses.lowerBound
            } catch {
                status.failed("cannot copy: \(error); the files wait in \(directory)")
                Self.sleep(pause)
                pause = min(pause * 2, Self.retryPauses.upperBound)
            }
        }
    }

    private static func sleep(_ duration: Duration) { Parker().park(until: LinuxClock().now() + duration) }

    private func sendQueued() throws {
        guard let path = state.withLock({ $0.hasListed ? $0.queue.first : nil }) else {
            _ = arrivals.wait(timeout: .now() + 1)
            return
        }
        try copier.send(path)
        state.withLock { _ = $0.queue.removeFirst() }
    }

    /// - Returns: the pause before the next comparison, which is long for a large directory.
    private func compare() throws -> Duration {
        var hasFailed: Bool = true
        defer {
            // Changes may still arrive, but without this work nobody knows whether the store has a snapshot.
            status.update { $0.remote?.noteComparison(hasFailed: hasFailed) }
            if hasFailed { state.withLock { $0.listed = nil } }
        }
        if state.withLock({ $0.listed.map { .now - $0 > listingInterval } ?? true }) { try list() }
        let start: ContinuousClock.Instant = .now
        let local: [BackupLine] = try copier.localLines()
        copier.survey(local)
        let pause: Duration = max(.milliseconds(500), (.now - start) * 50)
        try copier.sendMissing(local, except: state.withLock { Set($0.queue) })
        let (base, isDue): (Retention.Base?, Bool) = state.withLock { ($0.base, $0.nextRemoval <= .now) }
        do { if isDue { try copier.removeNeedless(before: base, local) } } catch {
            status.failed("cannot remove expired files: \(error)")
            state.withLock { $0.nextRemoval = .now + listingInterval }
        }
        hasFailed = false
        return pause
    }

    private func list() throws {
        report(try copier.list(), as: "is missing, or has a wrong size")
        let isFirst: Bool = state.withLock { state in
            defer { (state.listed, state.hasListed) = (.now, true) }
            return !state.hasListed
        }
        let (local, known): ([BackupLine], CopyState) = (try copier.localLines(), copier.state)
        if isFirst {
            for other in known.foreignLines() where other.start != local.last?.start {
                status.log("\(other.path) is from another directory, and never expires")
            }
            if case let left = known.leftBehind(of: local), let first = left.first {
                status.log(
                    "warning: files of an earlier format are not sent to \(store): \(first) (\(left.count) in all)")
            }
        }
        guard let newest = local.last, newest.isLinked else { return }
        let hiding: [String] = known.hiding(newest).map(\.name)
        let before: [String] = state.withLock { state in
            defer { state.hiding = hiding }
            return state.hiding
        }
        for name in hiding {
            let finding: String = "a restore from \(store) would choose \(name), not this directory's last changes"
            // A second snapshot would not help: the clocks are wrong, or the first has not been taken.
            if before.contains(name) {
                status.failed(finding)
            } else {
                status.log("\(finding); taking a snapshot")
                status.update { $0.snapshotAt = nil }
            }
        }
    }

    /// - Returns: the pause before it is asked again whether a round is due.
    private func readBack() -> Duration {
        do {
            let (start, remote): (ContinuousClock.Instant, RemoteAge?) = (.now, status.figures.remote)
            guard remote?.reach != nil, remote?.verifiedAt.map({ start - $0 >= verifyInterval }) ?? true,
                let faulty = try copier.readBack()
            else { return Self.retryPauses.lowerBound }
            guard faulty.isEmpty else {
                report(faulty, as: "does not read back as it was sent")
                state.withLock { $0.listed = nil }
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
