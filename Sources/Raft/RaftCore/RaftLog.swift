public import Base

/// The term and index of an entry. Two logs that both have an entry with this ID are equal up to it.
struct EntryID: Sendable, Hashable {
    var term: Term
    var index: LogIndex
}

/// The complete log: the stored entries, the unstable ones, and the commit and applied indexes.
///
/// Invariants:
/// 1. `applied <= applying <= committed <= lastIndex`.
/// 2. The unstable part starts after the last valid stored entry, and hides stored entries that it replaces.
/// 3. Unless `isRecentStale`, `recent` equals a range of the log.
@usableFromInline struct RaftLog<S: Storage>: Sendable {
    var unstable: UnstableLog
    @usableFromInline private(set) var committed: LogIndex
    /// The last entry handed out for applying.
    private(set) var applying: LogIndex
    @usableFromInline private(set) var applied: LogIndex
    /// The limit on the encoded bytes of entries that the application has been given to apply and has not finished.
    private let maxApplyingSize: UInt64
    private var applyingSize: UInt64 = 0
    private var applyingPaused = false
    /// A cache of the last batch of entries that was appended or read. The peers, the storage and the state machine
    /// usually need the same batch, so they share this array. Its memory is reused once it is uniquely referenced.
    private var recent: [Entry] = []
    private var isRecentStale = true
    /// The encoded size in bytes of the cached entries in `recent`.
    private var recentSize: UInt64 = 0
    /// When the entry cache `recent` becomes stale, its memory is kept for reuse only up to this size in encoded bytes.
    private static var maxKeptSize: UInt64 { 1 << 16 }
    // The storage is the last field, so that the offsets of the other fields do not depend on its type.
    var storage: S

    init(storage: S, maxApplyingSize: UInt64) {
        let first = storage.firstIndex
        precondition(storage.lastIndex.next() >= first, "storage: the last index is before the first one")
        unstable = UnstableLog(offset: storage.lastIndex.next())
        committed = first.previous()
        applying = committed
        applied = committed
        self.maxApplyingSize = max(maxApplyingSize, 1)
        self.storage = storage
    }

    var firstIndex: LogIndex {
        if let snapshot = unstable.snapshot { return snapshot.metadata.index.next() }
        return storage.firstIndex
    }

    var lastIndex: LogIndex { unstable.lastIndex ?? storage.lastIndex }

    var last: EntryID {
        let index = lastIndex
        guard let term = term(at: index) else { preconditionFailure("the term of the last entry is unknown") }
        return EntryID(term: term, index: index)
    }

    /// The term of an entry in `firstIndex - 1 ... lastIndex`; nil outside that range.
    func term(at index: LogIndex) -> Term? {
        if let term = unstable.term(at: index) { return term }
        if index.next() < firstIndex || index > lastIndex { return nil }
        do {
            return try storage.term(at: index)
        } catch {
            precondition(error == .compacted || error == .unavailable, "storage: \(error)")
            return nil
        }
    }

    /// The newest snapshot, durable or not.
    func snapshot() throws(StorageError) -> Snapshot {
        if let pending = unstable.snapshot { return pending }
        return try storage.snapshot()
    }

    func matches(_ id: EntryID) -> Bool { term(at: id.index) == id.term }

    /// Whether a log that ends with `id` is at least as up to date as this one (Raft thesis, section 3.6.1).
    func isUpToDate(_ id: EntryID) -> Bool {
        let own = last
        return id.term > own.term || (id.term == own.term && id.index >= own.index)
    }

    /// Finds the last entry at or before `index` whose term is at most `term`, which is where two logs may match. The
    /// returned term is zero if that entry's term is unknown.
    func findConflict(from index: LogIndex, term: Term) -> EntryID {
        var index = index
        while index > .zero {
            guard let own = self.term(at: index) else { return EntryID(term: .zero, index: index) }
            if own <= term { return EntryID(term: own, index: index) }
            index = index.previous()
        }
        return EntryID(term: .zero, index: .zero)
    }

    enum SliceError: Error { case compacted }

    /// Returns the entries from `from` to the end of the log, limited to `maxSize` bytes but at least one entry.
    mutating func entries(from: LogIndex, maxSize: UInt64) throws(SliceError) -> [Entry] {
        let last = lastIndex
        if from > last { return [] }
        if isRecent(from: from, to: last.next(), maxSize: maxSize) { return recent }
        return try slice(from: from, to: last.next(), maxSize: maxSize)
    }

    /// The entries that have not been handed out for writing.
    mutating func entriesToWrite() -> [Entry] {
        guard unstable.hasEntriesToWrite else { return [] }
        if !isRecent(from: unstable.offsetInProgress, to: unstable.end, maxSize: noLimit) {
            recent.removeAll(keepingCapacity: true)
            unstable.copyEntriesToWrite(into: &recent)
            recentSize = recent.encodedSize()
            isRecentStale = false
        }
        assert(recent.last?.index == unstable.end.previous(), "the entries to write do not reach the log's end")
        return recent
    }

    private func isRecent(from: LogIndex, to: LogIndex, maxSize: UInt64) -> Bool {
        if isRecentStale || recentSize > maxSize { return false }
        guard let first = recent.first?.index else { return false }
        return first == from && first + recent.count == to
    }

    /// Marks the entry cache `recent` as stale, because it no longer matches the log or will not be read again.
    private mutating func forgetRecent() {
        isRecentStale = true
        // Drop a large array instead of emptying it, because emptying a shared array would allocate another one.
        if recentSize > Self.maxKeptSize { recent = [] }
    }

    /// Returns the entries in `from..<to`, limited to `maxSize` bytes but at least one entry.
    func slice(from: LogIndex, to: LogIndex, maxSize: UInt64) throws(SliceError) -> [Entry] {
        precondition(from <= to && to <= lastIndex.next(), "slice out of bounds")
        if from < firstIndex { throw .compacted }
        if from == to { return [] }
        if from >= unstable.offset { return unstable.slice(from: from, to: to, maxSize: maxSize) }
        let cut = min(to, unstable.offset)
        var result: [Entry]
        do {
            result = try storage.entries(from: from, to: cut, maxSize: maxSize)
        } catch {
            precondition(error == .compacted, "entries[\(from):\(cut)) is unavailable from storage")
            throw .compacted
        }
        assert(result.first?.index == from, "storage: the entries do not start at \(from)")
        assert(result.count <= cut - from, "storage: more entries than requested")
        if to <= unstable.offset || result.count < cut - from { return result }
        assert(result.last?.index.next() == unstable.offset, "storage: the entries are not consecutive")
        if maxSize == noLimit {
            result.append(contentsOf: unstable.slice(from: unstable.offset, to: to, maxSize: noLimit))
            return result
        }
        let size = result.encodedSize()
        if size >= maxSize { return result }
        let rest = unstable.slice(from: unstable.offset, to: to, maxSize: maxSize - size)
        if rest.count == 1 && size + rest[0].encodedSize > maxSize { return result }
        result.append(contentsOf: rest)
        return result
    }

    // MARK: Appending

    /// Removes the entries from `first` on, which must be above the commit index.
    mutating func prepare(from first: LogIndex) -> UnstableLog.Preparation {
        precondition(first > committed, "an append would replace committed entries")
        if !isRecentStale, let last = recent.last, first <= last.index { forgetRecent() }
        return unstable.prepare(from: first)
    }

    mutating func append(_ entry: Entry) { unstable.append(entry) }

    mutating func append(contentsOf entries: ArraySlice<Entry>) { unstable.append(contentsOf: entries) }

    mutating func append(contentsOf entries: [Entry]) {
        unstable.append(contentsOf: entries[...])
        recent = entries
        recentSize = entries.encodedSize()
        isRecentStale = false
    }

    mutating func restore(_ snapshot: Snapshot) {
        precondition(snapshot.metadata.index > committed, "a snapshot would replace committed entries")
        forgetRecent()
        committed = snapshot.metadata.index
        unstable.restore(snapshot)
    }

    // MARK: Committing and applying

    mutating func commit(to index: LogIndex) {
        if index <= committed { return }
        precondition(
            index <= lastIndex,
            "tocommit(\(index)) is out of range [lastIndex(\(lastIndex))]. Was the raft log corrupted, truncated, or lost?"
        )
        committed = index
    }

    /// Sets the applied index at start-up.
    mutating func startApplied(at index: LogIndex) {
        precondition(index >= applied && index <= committed, "applied(\(index)) is not within the committed log")
        applied = index
        applying = max(applying, index)
    }

    private func maxAppliable(allowUnstable: Bool) -> LogIndex {
        allowUnstable ? committed : min(committed, unstable.offset.previous())
    }

    func hasEntriesToApply(allowUnstable: Bool) -> Bool {
        !applyingPaused && unstable.snapshot == nil && applying < maxAppliable(allowUnstable: allowUnstable)
    }

    /// Committed entries that have not been handed out for applying, up to the size limit.
    func entriesToApply(allowUnstable: Bool) -> [Entry] {
        guard hasEntriesToApply(allowUnstable: allowUnstable) else { return [] }
        let budget = maxApplyingSize == noLimit ? noLimit : maxApplyingSize - applyingSize
        let to = maxAppliable(allowUnstable: allowUnstable).next()
        if isRecent(from: applying.next(), to: to, maxSize: budget) { return recent }
        do {
            return try slice(from: applying.next(), to: to, maxSize: budget)
        } catch {
            preconditionFailure("entries from \(applying.next()) on were compacted before they were applied")
        }
    }

    mutating func acceptApplying(to index: LogIndex, size: UInt64, allowUnstable: Bool) {
        precondition(
            index <= committed,
            "applying(\(index)) is out of range [prevApplying(\(applying)), committed(\(committed))]")
        assert(index > applying, "entries up to \(index) are handed out for applying twice")
        applying = index
        applyingSize += size
        applyingPaused = applyingSize >= maxApplyingSize || index < maxAppliable(allowUnstable: allowUnstable)
    }

    mutating func applied(to index: LogIndex, size: UInt64) {
        precondition(
            index >= applied && index <= committed,
            "applied(\(index)) is out of range [prevApplied(\(applied)), committed(\(committed))]")
        applied = index
        applying = max(applying, index)
        applyingSize = applyingSize > size ? applyingSize - size : 0
        applyingPaused = applyingSize >= maxApplyingSize
        // Release the cached entries once they are applied. A peer that still lacks them is lagging, and gets them from
        // the log.
        if !isRecentStale, let last = recent.last, last.index <= applied { forgetRecent() }
    }

    func checkInvariants() {
        precondition(applied <= applying && applying <= committed)
        assert(committed <= lastIndex, "the commit index \(committed) is beyond the log's end")
        assert(
            isRecentStale || recent.last.map { matches(EntryID(term: $0.term, index: $0.index)) } ?? true,
            "the shared entries differ from the log")
        unstable.checkInvariants()
    }
}
