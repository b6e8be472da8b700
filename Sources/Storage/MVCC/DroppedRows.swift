internal import Base
internal import HeapModule
internal import MartletBackend

/// A queue of the rows whose revisions a compaction has dropped from the index. The rows are removed from the file
/// oldest first, so that a crash cannot leave a put without the tombstone that deleted it.
struct DroppedRows: Sendable {
    /// The dropped revisions of frequently changed keys. These lists are too long to sort at once, so `sort(limit:)`
    /// does it later.
    private var unsorted: [ArraySlice<RevisionHistory.Entry>] = []
    private var sorted: Heap<RevisionHistory.Entry> = Heap()

    mutating func add(_ entry: RevisionHistory.Entry) { sorted.insert(entry) }

    mutating func add(_ entries: ArraySlice<RevisionHistory.Entry>) {
        if entries.count > 16 { unsorted.append(entries) } else { for entry in entries { add(entry) } }
    }

    /// Sorts about `limit` more rows.
    /// - Returns: whether all are sorted, so that ``popFirst(before:)`` may be called.
    mutating func sort(limit: Int) -> Bool {
        var left: Int = limit
        while left > 0, let entries = unsorted.popLast() {
            for entry in entries { add(entry) }
            left -= entries.count
        }
        return unsorted.isEmpty
    }

    mutating func popFirst(before end: Revision) -> RowKey? {
        assert(unsorted.isEmpty, "an older row may be unsorted")
        guard let first = sorted.min, first.revision < end else { return nil }
        return sorted.popMin().map { RowKey($0.revision, isTombstone: $0.isTombstone) }
    }
}
