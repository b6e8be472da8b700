internal import FoundationEssentials
internal import MartletBackupFormat
internal import MartletStreams

/// The background task that maintains a backup's local directory. It removes expired files and redundant snapshots,
/// merges small files, and checks files for damage. It needs neither the cluster nor free disk space.
struct Housekeeping: Sendable {
    /// The progress of the searches for redundant snapshots and for damaged files. It is saved in the file `checked`,
    /// so that a restart need not read the same files again.
    private struct Checked: Codable, Equatable {
        var neededSnapshots: [String] = []
        var scrub: Scrub = Scrub()
    }

    private static let intervals: ClosedRange<Duration> = .milliseconds(500)...(.seconds(20))

    private let settings: ContinuousBackup.Settings
    private let keep: RememberedKeep
    private let writer: BackupWriter
    private let clock: BackupClock
    private let status: BackupStatus
    private let copy: RemoteCopy?
    private var retention: Retention = Retention()
    private var merger: ChangeMerger
    private var thinning: Thinning
    private var checked: Checked = Checked()
    private var pass: FullPass = FullPass()
    private var nextScrub: ContinuousClock.Instant?

    private var file: URL { URL(filePath: writer.directory + "/checked") }

    init(
        settings: ContinuousBackup.Settings, writer: BackupWriter, clock: BackupClock, status: BackupStatus,
        copy: RemoteCopy?, keep: RememberedKeep, recipients: UInt32
    ) {
        self.keep = keep
        self.settings = settings
        self.writer = writer
        self.clock = clock
        self.status = status
        self.copy = copy
        merger = ChangeMerger(recipients: recipients)
        // Of the older snapshots, one is kept per `span`. The span is half an interval short of a whole number of
        // snapshot intervals, because snapshots are not taken exactly on time.
        let span: Double = settings.snapshots.least / .milliseconds(1) * (Double(Thinning.usualCount) - 0.5)
        thinning = Thinning(keeping: Thinning.usualCount, span: Int64(min(span, 1e18)))
        checked = (try? JSONDecoder().decode(Checked.self, from: Data(contentsOf: file))) ?? Checked()
        thinning.staying = Set(checked.neededSnapshots.compactMap { BackupName($0) })
    }

    /// Runs until its task is cancelled.
    func run() async throws {
        let wanted = min(keep.span / 8, settings.trials.least)
        var state = self
        while true {
            state = try await blocking { [state] interrupt in
                var next = state
                next.round(interrupt)
                return next
            }
            try await Task.sleep(for: min(max(wanted, Self.intervals.lowerBound), Self.intervals.upperBound))
        }
    }

    private mutating func round(_ interrupt: () throws -> Void) {
        let before = checked
        let status = status
        func attempt(_ what: String, _ work: () throws -> Void) {
            do { try work() } catch { if !(error is CancellationError) { status.failed("cannot \(what): \(error)") } }
        }
        // `all` lists the whole directory if a full pass is due. Otherwise it stays nil, and only recent files are
        // merged.
        var all: [Timeline]?
        if pass.isDue { attempt("remove expired files") { all = try removeExpired(interrupt) } }
        attempt("thin snapshots") {
            guard let (removed, damaged) = try all.map({ try thinning.thin($0, in: writer, interrupt: interrupt) })
            else { return }
            for damage in damaged { status.failed("\(damage); keeping the next snapshot") }
            if removed > 0 { status.log("removed \(removed) older snapshots that no restore needs") }
            checked.neededSnapshots = thinning.staying.map(\.description).sorted()
        }
        attempt("merge files of changes") {
            let lines = try all ?? writer.recentLines()
            for damage in try merger.merge(lines, in: writer, runTime: clock.runTime(), interrupt: interrupt) {
                status.failed("\(damage)")
            }
        }
        if all != nil, nextScrub ?? .now <= .now { attempt("check older files") { try scrub(interrupt) } }
        guard checked != before, let bytes = try? Array(JSONEncoder().encode(checked)) else { return }
        try? writer.location.store.write(BufferedSource(holding: bytes), size: 0, to: file.lastPathComponent)
    }

    /// Removes the expired files from the local directory, and returns the files that are left.
    private mutating func removeExpired(_ interrupt: () throws -> Void) throws -> [Timeline] {
        let now = clock.read()
        let span = keep.milliseconds
        var lines = try writer.location.timelines()
        // A file's age also depends on how long the backup has run since. Files of backup format 1 do not record that,
        // so they count as written when a later release first started.
        let (removed, damaged) = try retention.removeExpired(
            lines, in: writer, time: now.time - span, runTime: now.runTime - span, interrupt: interrupt)
        for damage in damaged { status.failed("\(damage); keeping older files") }
        if removed > 0 {
            status.log("removed \(removed) expired files")
            lines = try writer.location.timelines()
        }
        copy?.expire(before: retention.base)
        pass.note(lines)
        return lines
    }

    private mutating func scrub(_ interrupt: () throws -> Void) throws {
        var isIntact = false
        defer { status.update { $0.isIntact = isIntact } }
        let horizon = clock.read().time - keep.milliseconds
        let problems = try checked.scrub.round(
            at: writer.location, advancing: nextScrub != nil, horizon: horizon, interrupt: interrupt)
        for problem in problems { status.failed("older states are lost: \(problem)") }
        isIntact = problems.isEmpty
        nextScrub = .now + settings.trials.least
    }
}
