internal import MartletBackupFormat

/// Removes expired files and merges small ones. It needs neither the cluster nor room on the disk.
struct Housekeeping: Sendable {
    private static let intervals: ClosedRange<Duration> = .milliseconds(500)...(.seconds(20))

    let keep: Duration
    let writer: BackupWriter
    let clock: BackupClock
    let status: BackupStatus
    let copy: RemoteCopy?
    let recipients: UInt32

    /// Until its task is cancelled.
    func run() async {
        var (retention, merger): (Retention, ChangeMerger) = (Retention(), ChangeMerger(recipients: recipients))
        let interval: Duration = min(max(keep / 8, Self.intervals.lowerBound), Self.intervals.upperBound)
        while !Task.isCancelled {
            await attempt("remove expired files") { retention = try await removeExpired(retention) }
            await attempt("merge files of changes") { merger = try await merge(merger) }
            try? await Task.sleep(for: interval)
        }
    }

    private func attempt(_ what: String, _ work: () async throws -> Void) async {
        do { try await work() } catch { if !Task.isCancelled { status.failed("cannot \(what): \(error)") } }
    }

    private func removeExpired(_ state: Retention) async throws -> Retention {
        let (now, span): (BackupClock.Reading, Int64) = (clock.read(), Int64(keep / .milliseconds(1)))
        return try await blocking { interrupt in
            var retention: Retention = state
            // Files of version 1 count as written at the first start of a later release.
            let (removed, damaged): (Int, [BackupDamage]) = try retention.removeExpired(
                in: writer, time: now.time - span, runTime: now.runTime - span, interrupt: interrupt)
            for damage in damaged { status.failed("\(damage); keeping older files") }
            if removed > 0 { status.log("removed \(removed) expired files") }
            copy?.expire(before: retention.base)
            return retention
        }
    }

    private func merge(_ state: ChangeMerger) async throws -> ChangeMerger {
        try await blocking { interrupt in
            var merger: ChangeMerger = state
            for damage in try merger.merge(in: writer, runTime: clock.runTime(), interrupt: interrupt) {
                status.failed("\(damage)")
            }
            return merger
        }
    }
}
