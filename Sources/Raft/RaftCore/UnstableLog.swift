internal import Base

/// The tail of the log that is not durable yet, and a pending snapshot that replaces the stored log, if there is one.
///
/// Invariants:
/// 1. Entry i has index `offset + i`. The index of a pending snapshot is below `offset`.
/// 2. `offset <= offsetInProgress <= end`. Entries before `offsetInProgress` are being written.
/// 3. `snapshotInProgress` implies a pending snapshot.
struct UnstableLog: Sendable {
    private(set) var snapshot: Snapshot?
    private(set) var entries = EntryQueue()
    private(set) var offset: LogIndex
    private(set) var snapshotInProgress = false
    private(set) var offsetInProgress: LogIndex

    /// - Parameter offset: the index after the last durable entry.
    init(offset: LogIndex) {
        self.offset = offset
        offsetInProgress = offset
    }

    var end: LogIndex { offset + entries.count }

    /// The index of the last unstable entry or of the pending snapshot. It is nil if there is neither, and the log then
    /// ends in the storage.
    var lastIndex: LogIndex? {
        if !entries.isEmpty { return end.previous() }
        return snapshot?.metadata.index
    }

    func term(at index: LogIndex) -> Term? {
        if index < offset {
            guard let snapshot, snapshot.metadata.index == index else { return nil }
            return snapshot.metadata.term
        }
        return index < end ? entries.term(index - offset) : nil
    }

    var hasEntriesToWrite: Bool { offsetInProgress < end }
    var hasSnapshotToWrite: Bool { hasSnapshot && !snapshotInProgress }
    /// Whether a snapshot is pending. This uses pattern matching, because `snapshot != nil` would copy the snapshot for
    /// its `==`.
    private var hasSnapshot: Bool { if case .some = snapshot { true } else { false } }

    /// Appends to `result` the entries that have not been handed out for writing.
    func copyEntriesToWrite(into result: inout [Entry]) {
        entries.copy((offsetInProgress - offset)..<entries.count, into: &result)
    }

    func slice(from: LogIndex, to: LogIndex, maxSize: UInt64) -> [Entry] {
        precondition(from >= offset && from <= to && to <= end, "unstable slice out of bounds")
        return entries.prefix(of: (from - offset)..<(to - offset), maxSize: maxSize)
    }

    /// Marks all entries and the snapshot as being written.
    mutating func acceptInProgress() {
        offsetInProgress = end
        if hasSnapshot { snapshotInProgress = true }
    }

    /// The reason for ignoring a report that entries are durable. It is used only for logging.
    enum Stale {
        case missing
        case matchesSnapshot
        case mismatch(Term)
    }

    /// Removes the entries up to `index`, which have become durable. Does nothing and returns the reason if the report
    /// is stale, for example because the entry at `index` has been replaced since.
    mutating func stable(to index: LogIndex, term: Term) -> Stale? {
        guard let own = self.term(at: index) else { return .missing }
        if index < offset { return .matchesSnapshot }
        if own != term { return .mismatch(own) }
        entries.removeFirst(index - offset + 1)
        offset = index.next()
        offsetInProgress = max(offsetInProgress, offset)
        return nil
    }

    mutating func snapshotStable(at index: LogIndex) {
        if snapshot?.metadata.index == index {
            snapshot = nil
            snapshotInProgress = false
        }
    }

    mutating func restore(_ newSnapshot: Snapshot) {
        offset = newSnapshot.metadata.index.next()
        offsetInProgress = offset
        entries = EntryQueue()
        snapshot = newSnapshot
        snapshotInProgress = false
    }

    /// What an append did to the entries already in the log. It is used only for logging.
    enum Preparation {
        case appended
        case replaced
        case truncated
    }

    /// Removes the entries from `first` on, so that new ones can be appended there.
    mutating func prepare(from first: LogIndex) -> Preparation {
        assert(snapshot.map { $0.metadata.index < first } ?? true, "an append would replace the pending snapshot")
        if first == end { return .appended }
        if first <= offset {
            // Stored entries from `first` on are obsolete: the unstable log hides them until they are overwritten.
            offset = first
            offsetInProgress = first
            entries.removeAll()
            return .replaced
        }
        precondition(first < end, "entries leave a gap behind the unstable log")
        entries.truncate(to: first - offset)
        offsetInProgress = min(offsetInProgress, first)
        return .truncated
    }

    mutating func append(_ entry: Entry) {
        assert(entry.index == end, "entry \(entry.index) does not follow \(end.previous())")
        entries.append(entry)
    }

    mutating func append(contentsOf more: ArraySlice<Entry>) {
        assert(more.first.map { $0.index == end } ?? true, "the entries do not follow \(end.previous())")
        entries.append(contentsOf: more)
        assert(more.last.map { $0.index.next() == end } ?? true, "the entries are not consecutive")
    }

    func checkInvariants() {
        precondition(offset <= offsetInProgress && offsetInProgress <= end)
        precondition(hasSnapshot || !snapshotInProgress)
        assert(snapshot.map { $0.metadata.index < offset } ?? true, "the pending snapshot covers unstable entries")
        assert(entries.isEmpty || entries[0].index == offset, "the first unstable entry is not at the offset")
    }
}
