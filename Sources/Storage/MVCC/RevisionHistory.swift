package import Base

/// The older revisions of keys, oldest first, in one slot for each key that has any.
package struct RevisionHistory: Sendable {
    package struct Entry: Comparable, Sendable {
        package var main: Int64
        private var subAndFlag: UInt32

        package init(main: Int64, sub: UInt32, isTombstone: Bool) {
            assert(sub >> 31 == 0, "sub revision \(sub) is out of range")
            self.main = main
            subAndFlag = sub | (isTombstone ? 1 << 31 : 0)
        }

        package var sub: UInt32 { subAndFlag & ~(1 << 31) }
        package var isTombstone: Bool { subAndFlag >> 31 == 1 }
        var revision: Revision { Revision(main: main, sub: Int64(sub)) }

        package static func < (a: Entry, b: Entry) -> Bool { a.revision < b.revision }
    }

    /// Maximum number of entries in one array; the older entries of a key with more are kept in full chunks of this
    /// size. So an append or a compaction moves at most one chunk, however long the history is.
    static let chunkEntries = 1024

    /// The newest entries of each key; not empty while in use. Slot 0 means "no history" and is never used.
    private var slots = SlotTable()
    /// The older revisions of keys that have more than `chunkEntries` of them, keyed by the key's slot number. They are
    /// stored in full arrays of that size, oldest first.
    private var older: [UInt32: [[Entry]]] = [:]
    private var free = FreeSlots()
    package init() {}

    /// The number of entries in all slots together.
    package private(set) var count = 0

    /// Adds the newest former revision of a key.
    /// - Parameter slot: the key's slot, 0 if it has none yet.
    /// - Returns: the key's slot.
    package mutating func append(_ entry: Entry, to slot: UInt32) -> UInt32 {
        count += 1
        if slot != 0 {
            assert(slots[slot].count > 0, "history \(slot) is not in use")
            if slots[slot].count == Self.chunkEntries {
                older[slot, default: []].append(slots[slot].entries)
                slots[slot] = .empty
            }
            slots[slot].append(entry)
            return slot
        }
        if let reused = free.take() {
            assert(slots[reused].count == 0, "history \(reused) is in use")
            slots[reused] = .one(entry)
            return reused
        }
        return slots.append(.one(entry))
    }

    /// The entries of a slot. O(n).
    package func entries(of slot: UInt32) -> [Entry] { chunks(before: slot).flatMap { $0 } + slots[slot].entries }

    /// Adds the entries of a slot that are not after `revision` to `dropped`. O(log n + chunks).
    func collect(_ slot: UInt32, through revision: Revision, into dropped: inout DroppedRows) {
        guard slot != 0 else { return }
        for chunk in chunks(before: slot) { dropped.add(chunk[..<Self.upperBound(chunk, revision)]) }
        switch slots[slot] {
        case .one(let entry): if entry.revision <= revision { dropped.add(entry) }
        case .many(let entries): dropped.add(entries[..<Self.upperBound(entries, revision)])
        }
    }

    private func chunks(before slot: UInt32) -> [[Entry]] {
        // Few keys have enough revisions to appear in `older`, so this usually avoids a dictionary lookup.
        if older.isEmpty || slots[slot].count == 0 { return [] }
        return older[slot] ?? []
    }

    /// The newest entry of a slot that is not after main revision `revision`. O(log n).
    package func newest(in slot: UInt32, through revision: Int64) -> Entry? {
        newest(in: slot, through: .end(of: revision))
    }

    /// The newest entry of a slot that is not after `revision`. O(log n).
    package func newest(in slot: UInt32, through revision: Revision) -> Entry? {
        guard slot != 0 else { return nil }
        if let entry = slots[slot].newest(through: revision) { return entry }
        let chunks = chunks(before: slot)
        let chunk = Self.firstChunk(of: chunks, after: revision)
        guard chunk > 0 else { return nil }
        return chunks[chunk - 1][Self.upperBound(chunks[chunk - 1], revision) - 1]
    }

    /// How many of the entries are not after `revision`.
    fileprivate static func upperBound(_ entries: [Entry], _ revision: Revision) -> Int {
        var low = 0
        var high = entries.count
        while low < high {
            let middle = (low + high) / 2
            if entries[middle].revision <= revision { low = middle + 1 } else { high = middle }
        }
        assert(low == 0 || entries[low - 1].revision <= revision, "revisions do not ascend before \(revision)")
        return low
    }

    /// How many of the chunks begin at or before `revision`.
    private static func firstChunk(of chunks: [[Entry]], after revision: Revision) -> Int {
        var low = 0
        var high = chunks.count
        while low < high {
            let middle = (low + high) / 2
            if chunks[middle][0].revision <= revision { low = middle + 1 } else { high = middle }
        }
        assert(low == 0 || chunks[low - 1][0].revision <= revision, "chunks do not ascend before \(revision)")
        return low
    }

    /// Removes the entries that a compaction at `revision` drops: everything before the newest entry that is not after
    /// it, and that entry too if it is a tombstone from before `revision`. O(log n + chunks dropped).
    /// - Returns: the slot, 0 when nothing is left, and whether an entry not after `revision` was kept.
    package mutating func compact(_ slot: UInt32, at revision: Int64) -> (slot: UInt32, kept: Bool) {
        guard let newest = newest(in: slot, through: revision) else { return (slot, false) }
        let kept = !newest.isTombstone || newest.main == revision
        return (drop(from: slot, before: newest, keeping: kept), kept)
    }

    /// Drops all revisions that are stored in `slot`, and makes the slot reusable. O(arrays of revisions in the slot).
    package mutating func release(_ slot: UInt32) {
        guard slot != 0 else { return }
        precondition(slots[slot].count > 0, "history \(slot) is released twice")
        count -= slots[slot].count
        slots[slot] = .empty
        if !older.isEmpty, let chunks = older.removeValue(forKey: slot) {
            count -= chunks.reduce(0) { $0 + $1.count }
        }
        precondition(count >= 0, "\(count) entries after slot \(slot) was released")
        free.add(slot)
    }

    /// Drops a slot's entries before `entry`, and `entry` itself unless `keeping` is true.
    /// - Returns: the slot, 0 when nothing is left.
    private mutating func drop(from slot: UInt32, before entry: Entry, keeping: Bool) -> UInt32 {
        if !older.isEmpty, var chunks = older.removeValue(forKey: slot) {
            let chunk = Self.firstChunk(of: chunks, after: entry.revision)
            let isInTail = slots[slot].first.map { $0.revision <= entry.revision } ?? false
            let whole = isInTail ? chunks.count : chunk - 1
            count -= chunks.prefix(whole).reduce(0) { $0 + $1.count }
            chunks.removeFirst(whole)
            if !isInTail {
                count -= Self.drop(&chunks[0], before: entry, keeping: keeping)
                if chunks[0].isEmpty { chunks.removeFirst() }
            }
            if !chunks.isEmpty { older[slot] = chunks }
            guard isInTail else { return slot }
        }
        count -= slots[slot].drop(before: entry, keeping: keeping)
        precondition(count >= 0, "\(count) entries after a compaction of slot \(slot)")
        guard slots[slot].count == 0 else { return slot }
        free.add(slot)
        return 0
    }

    /// Drops an array's entries before `entry`, and `entry` itself unless `keeping` is true, and releases their memory.
    /// - Returns: the number of entries dropped.
    fileprivate static func drop(_ entries: inout [Entry], before entry: Entry, keeping: Bool) -> Int {
        let position = upperBound(entries, entry.revision) - (keeping ? 1 : 0)
        guard position > 0 else { return 0 }
        entries = position == entries.count ? [] : Array(entries.dropFirst(position))
        return position
    }

    /// The newest entries of a key, oldest first. A single entry, the most common case, is stored in the slot itself: a
    /// heap block for each would take four times as much memory, and a compaction would have to free a million blocks.
    fileprivate enum Tail: Sendable {
        case one(Entry)
        /// The entries in an array, which is empty while the slot is not in use.
        case many([Entry])

        static let empty = Tail.many([])

        var count: Int {
            switch self {
            case .one: 1
            case .many(let entries): entries.count
            }
        }

        var first: Entry? {
            switch self {
            case .one(let entry): entry
            case .many(let entries): entries.first
            }
        }

        var entries: [Entry] {
            switch self {
            case .one(let entry): [entry]
            case .many(let entries): entries
            }
        }

        func newest(through revision: Revision) -> Entry? {
            switch self {
            case .one(let entry): return entry.revision <= revision ? entry : nil
            case .many(let entries):
                let position = upperBound(entries, revision)
                return position > 0 ? entries[position - 1] : nil
            }
        }

        mutating func append(_ entry: Entry) {
            switch consume self {
            case .one(let first):
                assert(first.revision < entry.revision, "revision \(entry.revision) after \(first.revision)")
                self = .many([first, entry])
            case .many(var entries):
                if entries.isEmpty {
                    self = .one(entry)
                } else {
                    assert(entries[entries.count - 1].revision < entry.revision, "\(entry.revision) is not the newest")
                    entries.append(entry)
                    self = .many(entries)
                }
            }
        }

        /// Drops the entries before `entry`, and `entry` itself unless `keeping` is true.
        /// - Returns: the number of entries dropped.
        mutating func drop(before entry: Entry, keeping: Bool) -> Int {
            switch consume self {
            case .one(let only):
                let drops = only.revision <= entry.revision && !keeping
                self = drops ? .empty : .one(only)
                return drops ? 1 : 0
            case .many(var entries):
                let dropped = RevisionHistory.drop(&entries, before: entry, keeping: keeping)
                self = entries.count == 1 ? .one(entries[0]) : .many(entries)
                return dropped
            }
        }
    }
}

/// A table with one slot for each key that has older revisions. It is stored in pieces, because growing a single array
/// would sometimes copy millions of slots at once.
private struct SlotTable: Sendable {
    private static let pieceBits: UInt32 = 10

    private var pieces: [[RevisionHistory.Tail]] = []

    init() { _ = append(.empty) }

    subscript(slot: UInt32) -> RevisionHistory.Tail {
        _read { yield pieces[Int(slot >> Self.pieceBits)][Int(slot & (1 << Self.pieceBits - 1))] }
        _modify { yield &pieces[Int(slot >> Self.pieceBits)][Int(slot & (1 << Self.pieceBits - 1))] }
    }

    /// Adds a slot that holds `tail`, and returns the new slot's number.
    mutating func append(_ tail: RevisionHistory.Tail) -> UInt32 {
        if pieces.last.map({ $0.count == 1 << Self.pieceBits }) ?? true {
            pieces.append([])
            pieces[pieces.count - 1].reserveCapacity(1 << Self.pieceBits)
        }
        pieces[pieces.count - 1].append(tail)
        return UInt32(pieces.count - 1) << Self.pieceBits | UInt32(pieces[pieces.count - 1].count - 1)
    }
}

/// A stack of free slot numbers, stored in pieces so that growing it never copies millions of them in one step.
private struct FreeSlots: Sendable {
    /// The number of free slot numbers in each array of `pieces`, chosen so that an array takes 1 KiB. glibc collects
    /// small freed blocks, and sorts them when a block of 1 KiB or more is allocated. A compaction frees many small
    /// blocks and allocates only these arrays. With larger arrays glibc would sort thousands of blocks at once, which
    /// takes most of a millisecond.
    private static let pieceEntries = 256

    private var pieces: [[UInt32]] = []

    mutating func add(_ slot: UInt32) {
        precondition(slot != 0, "slot 0 is in use: it is the absence of a history")
        if pieces.last.map({ $0.count == Self.pieceEntries }) ?? true {
            pieces.append([])
            pieces[pieces.count - 1].reserveCapacity(Self.pieceEntries)
        }
        pieces[pieces.count - 1].append(slot)
    }

    mutating func take() -> UInt32? {
        guard let slot = pieces.last?.last else { return nil }
        pieces[pieces.count - 1].removeLast()
        if pieces[pieces.count - 1].isEmpty { pieces.removeLast() }
        return slot
    }
}
