internal import Base
internal import MartletApply
internal import MartletBackend
internal import MartletMVCC
internal import Platform

/// Rows that reads wait for, to be brought into memory by a thread that may wait for the disk.
package struct RowFetch: Sendable {
    /// More than a slice takes of one read's rows.
    private static let bytesOfEachRead: Int = 1 << 20

    fileprivate let version: StoredVersion
    fileprivate let reads: [[Revision]]
    let scan: SurveyFetch?

    /// Blocks. ``MemberEvent/rowsFetched`` has to follow.
    package func perform() {
        version.load(reads, limit: Self.bytesOfEachRead)
        scan?.perform()
    }
}

/// Finds the reads whose rows are not in memory, so that the member's iteration need not wait for the disk:
/// docs/internals/storage.md, "A store that is larger than memory".
///
/// Invariant: at most one fetch is under way.
struct ColdRows {
    /// The size of a slice while the store is cold, in units of `ReadBudget`. A single key waits for one such slice of
    /// each long read.
    static let sliceUnits: Int = 64
    /// Asking the kernel costs a fifth of a read, so a warm store has only one read checked in this time.
    private static let checkInterval: Duration = .milliseconds(50)
    /// After a row was missing, every read is checked for so long.
    private static let coldPeriod: Duration = .seconds(30)
    /// Of a slice, while the store is warm.
    private static let sampledRows: Int = 8

    private var nextCheck: Instant
    private var coldUntil: Instant
    /// When the fetch under way began, and after how long that is logged again.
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

    /// - Returns: nil while another fetch is under way, or nothing waits for one.
    mutating func beginFetch(for queue: inout ReadQueue, and scan: SurveyFetch?, _ context: MemberContext)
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
