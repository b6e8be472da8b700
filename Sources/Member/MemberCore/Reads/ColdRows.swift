internal import Base
internal import MartletApply
internal import MartletBackend
internal import MartletMVCC
internal import Platform

/// A job that loads rows of the backend file into memory for waiting reads. It runs on a thread that may block on the
/// disk.
package struct RowFetch: Sendable {
    /// The maximum bytes that are loaded from disk for one read. This is more than the read consumes before it next
    /// yields.
    private static let bytesOfEachRead: Int = 1 << 20

    fileprivate let version: StoredVersion
    fileprivate let reads: [[Revision]]
    let scan: ScanPrefetch?

    /// Reads the rows into memory, blocking on the disk. The caller must then post ``MemberEvent/rowsFetched``.
    package func perform() {
        version.load(reads, limit: Self.bytesOfEachRead)
        scan?.perform()
    }
}

/// Detects reads whose rows are not in memory, so that another thread can fetch them and the member's own thread need
/// not wait for the disk. See docs/internals/storage.md, "A store that is larger than memory".
///
/// Invariant: at most one fetch is in flight.
struct ColdRows {
    /// How many keys and rows a long read handles before it yields, while rows are often missing from memory. The
    /// number is small because a read of a single key waits for that much of every long read.
    static let sliceUnits: Int = 64
    /// While no row has recently been missing from memory, only one read per interval is checked for missing rows.
    /// Asking the kernel about them costs a fifth as much as the read.
    private static let checkInterval: Duration = .milliseconds(50)
    /// After a row was found missing from memory, every read is checked for missing rows for this long.
    private static let coldPeriod: Duration = .seconds(30)
    /// How many of a read's next rows are checked for being in memory, while none has recently been missing.
    private static let sampledRows: Int = 8

    private var nextCheck: Instant
    private var coldUntil: Instant
    /// When the running load of rows from disk began, and how long it must last before it is next logged as stalled.
    private var fetch: (since: Instant, nextReport: Duration)?

    init(now: Instant) {
        nextCheck = now
        coldUntil = now
    }

    func isCold(at now: Instant) -> Bool { now < coldUntil }

    /// Returns whether the rows that a read needs next must first be loaded from disk.
    mutating func mustFetch(for read: ReadJob, _ context: MemberContext) -> Bool {
        guard context.now >= nextCheck || isCold(at: context.now) else { return false }
        nextCheck = context.now + Self.checkInterval
        let rows: [Revision] = Self.rows(of: read, context)
        let version: StoredVersion = context.applier.backend.committedVersion
        let step: Int = isCold(at: context.now) ? 1 : max(1, (rows.count + Self.sampledRows - 1) / Self.sampledRows)
        let isMissing: Bool = stride(from: 0, to: rows.count, by: step).contains {
            context.configuration.fetchesAllRows || !version.isResident(rows[$0])
        }
        if isMissing { coldUntil = context.now + Self.coldPeriod }
        return isMissing
    }

    /// Returns a job that loads all missing rows from disk, or nil if none is missing or another such job is running.
    mutating func beginFetch(for queue: inout ReadQueue, and scan: ScanPrefetch?, _ context: MemberContext)
        -> RowFetch?
    {
        if fetch != nil { return nil }
        let reads: [QueuedRead] = queue.advance(from: .missing, to: .requested)
        if reads.isEmpty, scan == nil { return nil }
        fetch = (context.now, WALStallDetector.slow)
        return RowFetch(
            version: context.applier.backend.committedVersion, reads: reads.map { Self.rows(of: $0.job, context) },
            scan: scan)
    }

    mutating func endFetch(for queue: inout ReadQueue) {
        precondition(fetch != nil, "a fetch has ended that has not begun")
        fetch = nil
        _ = queue.advance(from: .requested, to: .fetched)
    }

    /// Logs a load of rows that hangs on the disk: after a second, then each time the stall has doubled.
    mutating func reportStall(_ context: MemberContext) {
        guard let (since, next) = fetch, context.now - since >= next else { return }
        let stall: Duration = context.now - since
        fetch?.nextReport = stall * 2
        context.log(
            .warn, "the disk does not finish a read of the backend",
            ["path": context.configuration.backendPath, "stalled-for": "\(stall.inSeconds)s"])
    }

    private static func rows(of read: ReadJob, _ context: MemberContext) -> [Revision] {
        var ahead: RowsAhead = RowsAhead(in: context.applier.store, units: sliceUnits)
        switch (read.run, read.body) {
        case (let run?, _): ahead.add(run)
        case (_, .range(let request)?), (_, .rangeStream(let request)?): ahead.add(range: request)
        case (_, .rangePart(let cursor)?): ahead.add(cursor)
        case (_, .txn(let request, _)?): ahead.add(txn: request)
        default: preconditionFailure("a read of no keys")
        }
        return ahead.rows
    }
}
