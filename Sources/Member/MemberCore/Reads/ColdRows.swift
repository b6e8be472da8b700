internal import Base
internal import MartletApply
internal import MartletBackend
internal import MartletMVCC
internal import Platform

/// A request to bring the rows that reads wait for into memory. It runs on a thread that may block on the disk.
package struct RowFetch: Sendable {
    /// The maximum bytes that are fetched for one read, which is more than one slice of that read consumes.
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

/// Detects reads whose rows are not in memory, so that another thread can fetch them and the member's iteration need
/// not wait for the disk. See docs/internals/storage.md, "A store that is larger than memory".
///
/// Invariant: at most one fetch is in flight.
struct ColdRows {
    /// The size of a slice while the store is cold, in units of `ReadBudget`. It is small because a read of a single
    /// key waits for one such slice of each long read.
    static let sliceUnits: Int = 64
    /// While the store is warm, only one read is checked per interval, because asking the kernel whether rows are in
    /// memory costs a fifth of a read.
    private static let checkInterval: Duration = .milliseconds(50)
    /// After a row was found missing from memory, the store counts as cold for this long, and every read is checked.
    private static let coldPeriod: Duration = .seconds(30)
    /// The number of rows of a slice that are checked while the store is warm.
    private static let sampledRows: Int = 8

    private var nextCheck: Instant
    private var coldUntil: Instant
    /// The start of the fetch in flight, and the duration at which it is next logged as stalled.
    private var fetch: (since: Instant, nextReport: Duration)?

    init(now: Instant) {
        nextCheck = now
        coldUntil = now
    }

    func isCold(at now: Instant) -> Bool { now < coldUntil }

    /// Whether the next slice of a read has to wait for a fetch.
    mutating func mustFetch(for read: @autoclosure () -> AwaitedRead, _ context: MemberContext) -> Bool {
        guard context.now >= nextCheck || isCold(at: context.now) else { return false }
        nextCheck = context.now + Self.checkInterval
        let rows: [Revision] = Self.rows(of: read(), context)
        let version: StoredVersion = context.applier.backend.committedVersion
        let step: Int = isCold(at: context.now) ? 1 : max(1, (rows.count + Self.sampledRows - 1) / Self.sampledRows)
        let isMissing: Bool = stride(from: 0, to: rows.count, by: step).contains {
            context.configuration.fetchesAllRows || !version.isResident(rows[$0])
        }
        if isMissing { coldUntil = context.now + Self.coldPeriod }
        return isMissing
    }

    /// Returns the fetch for all rows that are missing, or nil if another fetch is in flight or nothing needs one.
    mutating func beginFetch(for queue: inout ReadQueue, and scan: ScanPrefetch?, _ context: MemberContext)
        -> RowFetch?
    {
        if fetch != nil { return nil }
        let reads: [AwaitedRead] = queue.advance(from: .missing, to: .requested)
        if reads.isEmpty, scan == nil { return nil }
        fetch = (context.now, WALStallDetector.slow)
        return RowFetch(
            version: context.applier.backend.committedVersion, reads: reads.map { Self.rows(of: $0, context) },
            scan: scan)
    }

    mutating func endFetch(for queue: inout ReadQueue) {
        precondition(fetch != nil, "a fetch has ended that has not begun")
        fetch = nil
        _ = queue.advance(from: .requested, to: .fetched)
    }

    /// Logs a fetch that hangs: after a second, then each time the stall has doubled.
    mutating func reportStall(_ context: MemberContext) {
        guard let (since, next) = fetch, context.now - since >= next else { return }
        let stall: Duration = context.now - since
        fetch?.nextReport = stall * 2
        context.log(
            .warn, "the disk does not finish a read of the backend",
            ["path": context.configuration.backendPath, "stalled-for": "\(stall.inSeconds)s"])
    }

    private static func rows(of read: AwaitedRead, _ context: MemberContext) -> [Revision] {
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
