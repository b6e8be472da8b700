internal import Base
internal import Platform

/// Records when the latest log entries were appended, synced and committed on this member, to explain slow requests.
/// Times are taken once per iteration of the member's loop, so the entries of one iteration share a record.
struct EntryTimeline {
    private struct Record {
        /// The sequence number of the WAL work that writes these entries.
        var sequence: UInt64
        var lastIndex: LogIndex
        var appended: Instant
        var synced: Instant?
        var committed: Instant?
    }

    /// The maximum number of appends whose times are kept. The times of older entries are dropped.
    private static let limit = 1024

    /// The records, in ascending order of both sequence number and index.
    private var records: [Record] = []

    /// Records that entries were handed to the WAL thread.
    /// - Parameter lastIndex: The last index of the log. If it is lower than before, entries were replaced.
    mutating func appended(_ sequence: UInt64, through lastIndex: LogIndex, at now: Instant) {
        while let last = records.last, last.lastIndex > lastIndex { records.removeLast() }
        if records.last?.lastIndex == lastIndex { return }
        assert(records.last.map { $0.sequence < sequence } ?? true, "work \(sequence) was handed out before")
        if records.count == Self.limit { records.removeFirst(Self.limit / 2) }
        records.append(Record(sequence: sequence, lastIndex: lastIndex, appended: now))
    }

    mutating func synced(through sequence: UInt64, at now: Instant) {
        for i in records.indices.reversed() where records[i].sequence <= sequence {
            guard records[i].synced == nil else { return }
            records[i].synced = now
        }
    }

    /// Records that the entries up to `index` are committed. Entries that were appended together all get the commit
    /// time of the first.
    mutating func committed(through index: LogIndex, at now: Instant) {
        var i = min(position(of: index), records.count - 1)
        while i >= 0, records[i].committed == nil {
            records[i].committed = now
            i -= 1
        }
    }

    /// Returns when an entry was appended, synced and committed, or nil if it is not committed or is too old. Takes
    /// O(log n).
    func stages(of index: LogIndex) -> (appended: Instant, synced: Instant?, committed: Instant)? {
        let i = position(of: index)
        guard i < records.count, i > 0 || records[0].lastIndex == index else { return nil }
        return records[i].committed.map { (records[i].appended, records[i].synced, $0) }
    }

    /// Returns the position of the first record that ends at `index` or later.
    private func position(of index: LogIndex) -> Int {
        var low = 0
        var high = records.count
        while low < high {
            let middle = (low + high) / 2
            if records[middle].lastIndex < index { low = middle + 1 } else { high = middle }
        }
        return low
    }
}
