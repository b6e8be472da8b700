internal import Base
internal import MartletMVCC

/// The newest changes, in memory. Watchers that are slightly behind read them from here instead of from the store.
///
/// Invariant: the elements of `runs` cover the revisions from `first` through `last` without a gap.
struct EventLog {
    /// Old changes are dropped one element of `runs` at a time. To keep those steps small, an element holds at most
    /// `byteLimit / parts` bytes, plus one batch of changes.
    private static let parts: Int = 32

    private var runs: [EventRun] = []
    private var bytes = 0
    private let byteLimit: Int
    /// The last revision whose changes were appended.
    private(set) var last: Int64

    /// - Parameters:
    ///   - last: the revision before the first one to keep.
    ///   - byteLimit: bytes of events to keep; the newest `EventRun` is kept even if it is larger.
    init(after last: Int64, byteLimit: Int) {
        self.last = last
        self.byteLimit = byteLimit
    }

    /// The oldest revision whose changes are still kept here.
    var first: Int64 { runs.first?.first ?? last + 1 }

    /// Appends a batch of changes, and drops the oldest changes beyond the byte limit.
    /// - Returns: false if revisions before the batch are missing. All earlier changes are then dropped.
    mutating func append(_ batch: EventBatch) -> Bool {
        let isGapless = batch.first <= last + 1
        if !isGapless { removeAll() }
        precondition(batch.last > last, "a batch through revision \(batch.last) after \(last)")
        last = batch.last
        if let run = runs.indices.last, runs[run].bytes < byteLimit / Self.parts,
            runs[run].withPrevious == batch.withPrevious
        {
            bytes -= runs[run].bytes
            runs[run].append(batch)
        } else {
            runs.append(EventRun(batch))
        }
        bytes += runs[runs.count - 1].bytes
        while bytes > byteLimit, runs.count > 1 { bytes -= runs.removeFirst().bytes }
        return isGapless
    }

    mutating func removeAll() {
        runs = []
        bytes = 0
    }

    /// Appends the events that match `subject` to `encoder`, until it holds `limit` bytes. Starts at revision `cursor`,
    /// which is in `runs[position]`, and advances `cursor` past those events.
    /// - Parameter workLimit: if set, the call also ends after the run in which it has examined this many events. It
    ///   then does not sort the newest run, whose order the next change would discard.
    /// - Returns: the approximate number of events examined.
    mutating func encode(
        _ subject: WatchSubject, at position: Int, from cursor: inout Int64, limit: Int, workLimit: Int?,
        into encoder: inout EventEncoder
    ) -> Int {
        var work: Int = 1
        for run in position..<runs.count {
            if subject.lacksPrevious(in: runs[run].firstBatch) { break }
            let mayOrder: Bool = workLimit == nil || run < runs.count - 1
            work += runs[run].encode(subject, from: &cursor, limit: limit, mayOrder: mayOrder, into: &encoder)
            if encoder.byteCount >= limit || work >= workLimit ?? .max { break }
        }
        return work
    }

    /// Returns the index in `runs` of the changes at `revision`, or nil if a watch of `subject` must read them from the
    /// store. O(log n).
    func position(of revision: Int64, for subject: WatchSubject) -> Int? {
        guard revision >= first, revision <= last else { return nil }
        var low = 0
        var high = runs.count
        while low < high {
            let middle = (low + high) / 2
            if runs[middle].last < revision { low = middle + 1 } else { high = middle }
        }
        return subject.lacksPrevious(in: runs[low].firstBatch) ? nil : low
    }
}
