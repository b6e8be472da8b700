internal import Base
internal import MartletBackend
internal import MartletEtcdProto

extension RangeCommand {
    /// The highest limit for which the index is searched in the order of creation.
    private static let highestSearchedLimit: Int = 16

    /// Whether the request asks only for the oldest or the newest few keys of a range, as locks and elections do.
    fileprivate var wantsFewByCreation: Bool {
        sortTarget == .createRevision && resultLimit <= Self.highestSearchedLimit
            && minModRevision == 0 && maxModRevision == 0 && !rangeEnd.isEmpty
    }
}

// These methods serve ranges whose results are sorted in another order than that of ascending keys.
extension KeyValueStore {
    /// Collects a range's results, sorts them and appends them, until `budget` is spent. The request's `limit` applies
    /// after filtering and sorting.
    /// - Returns: whether all results have been appended.
    func sortNext(
        _ walk: inout RangeWalk, _ sorter: inout ResultSorter, _ command: RangeCommand, in request: [UInt8],
        _ budget: inout ReadBudget, into out: inout [UInt8]
    ) throws(StoreError) -> Bool {
        if !walk.hasSeenAll {
            walk.hasSeenAll = try collectNext(&walk, &sorter, command, in: request, &budget)
            guard walk.hasSeenAll else { return false }
        }
        var left = budget
        defer { budget = left }
        while true {
            let isPlaced = try sorter.placeNext { (a, b) throws(StoreError) in try precedes(a, b, command, &left) }
            if isPlaced { break }
            left.read(0)
            if left.isSpent { return false }
        }
        precondition(sorter.items.count <= command.resultLimit, "\(sorter.items.count) results are kept")
        sorter.finish()
        assert(sorter.sent <= sorter.order.count, "\(sorter.sent) of \(sorter.order.count) results are sent")
        while sorter.sent < sorter.order.count {
            if left.isSpent { return false }
            let start = out.count
            let revision = sorter.order[sorter.sent]
            if command.keysOnly {
                try appendKey(revision, command, field: 2, to: &out)
            } else if walk.measured != nil {
                let bytes: Int = try size(ofRow: revision)
                Wire.appendBytesHeader(2, count: bytes, to: &out)
                walk.measured? += bytes
            } else {
                try appendRow(revision, field: 2, to: &out)
            }
            left.read(out.count - start)
            sorter.sent += 1
        }
        return true
    }

    /// Passes the next keys of the range to the sorter, and returns whether all keys have been seen.
    private func collectNext(
        _ walk: inout RangeWalk, _ sorter: inout ResultSorter, _ command: RangeCommand, in request: [UInt8],
        _ budget: inout ReadBudget
    ) throws(StoreError) -> Bool {
        assert(!walk.hasSeenAll, "results are collected twice")
        if command.wantsFewByCreation, walk.next == nil, !walk.onlyCounts {
            try collectByCreation(&walk, &sorter, command, in: request, &budget)
        }
        var admitted = walk.admitted
        defer { walk.admitted = admitted }
        return try visitNext(&walk, command, in: request, &budget) {
            (visible, _, ordinal, budget) throws(StoreError) in
            let item = try item(ordinal, visible, command, &budget)
            guard command.admits(modified: item.modified.main, created: item.created) else { return true }
            admitted += 1
            budget.read(0)
            try sorter.insert(item) { (a, b) throws(StoreError) in try precedes(a, b, command, &budget) }
            return true
        }
    }

    /// Finds the oldest or newest few keys of a range with a direct search of the index, and passes them to `sorter`.
    /// `walk` then only has to count the range's keys. If the search fails, `walk` is unchanged.
    private func collectByCreation(
        _ walk: inout RangeWalk, _ sorter: inout ResultSorter, _ command: RangeCommand, in request: [UInt8],
        _ budget: inout ReadBudget
    ) throws(StoreError) {
        let admitted = KeyIndex.CreationBounds(
            oldest: command.minCreateRevision == 0 ? .min : command.minCreateRevision,
            newest: command.maxCreateRevision == 0 ? .max : command.maxCreateRevision)
        // Search for one key more than the limit, to know whether to set `more`. The search gets a fresh work budget,
        // because on a busy member what is left of `budget` would make it fail just when it is needed.
        var search = KeyIndex.CreationSearch(
            revision: walk.revision, admitted: admitted, isDescending: command.sortOrder == .descending,
            wanted: command.resultLimit + 1, budget: ReadBudget(units: Self.readSlice / 4))
        let isComplete = index.search(
            from: request.span.bytes.extracting(command.key), to: request.span.bytes.extracting(command.rangeEnd),
            &search)
        budget.use(search.budget)
        guard isComplete else { return }
        // The sorter uses `ordinal` only to order keys with the same create revision, and the search returns such keys
        // in key order.
        for (ordinal, match) in search.matches.enumerated() {
            let item = try item(ordinal, match.visible, command, &budget)
            try sorter.insert(item) { (a, b) throws(StoreError) in try precedes(a, b, command, &budget) }
        }
        walk.admitted = search.matches.count
        walk.onlyCounts = true
    }

    private func item(
        _ ordinal: Int, _ visible: VisibleRevision, _ command: RangeCommand, _ budget: inout ReadBudget
    ) throws(StoreError) -> SortedItem {
        guard command.sortTarget == .value else {
            let (created, version) = try details(of: visible, &budget)
            return SortedItem(ordinal: ordinal, modified: visible.modified, created: created, version: version)
        }
        let row = try readRow(visible.modified)
        budget.read(scratch.count)
        let value = scratch[row.value]
        return SortedItem(
            ordinal: ordinal, modified: visible.modified, created: row.createRevision, version: row.version,
            value: Array(value.prefix(SortedItem.valueBytes)), hasWholeValue: value.count <= SortedItem.valueBytes)
    }

    /// Whether `a` precedes `b` in the response; equal items are in key order.
    private func precedes(
        _ a: SortedItem, _ b: SortedItem, _ command: RangeCommand, _ budget: inout ReadBudget
    ) throws(StoreError) -> Bool {
        assert(a.ordinal != b.ordinal, "result \(a.ordinal) is compared with itself")
        func compare(_ a: Int64, _ b: Int64) -> Int { a < b ? -1 : a == b ? 0 : 1 }
        let order =
            switch command.sortTarget {
            case .key: a.ordinal - b.ordinal
            case .version: compare(a.version, b.version)
            case .createRevision: compare(a.created, b.created)
            case .modRevision: compare(a.modified.main, b.modified.main)
            case .value: try compareValues(a, b, &budget)
            case .unknown: 0
            }
        if order == 0 { return a.ordinal < b.ordinal }
        return command.sortOrder == .descending ? order > 0 : order < 0
    }

    private func compareValues(
        _ a: SortedItem, _ b: SortedItem, _ budget: inout ReadBudget
    ) throws(StoreError) -> Int {
        let order = compareBytes(a.value.span.bytes, b.value.span.bytes)
        if order != 0 || a.hasWholeValue && b.hasWholeValue { return order }
        if a.hasWholeValue != b.hasWholeValue { return a.hasWholeValue ? -1 : 1 }
        let row = try readRow(a.modified)
        let value = Array(scratch[row.value])
        let other = try readRow(b.modified)
        let stored = scratch
        budget.read(value.count + stored.count)
        return compareBytes(value.span.bytes, stored.span.bytes.extracting(other.value))
    }
}
