/// A range of consecutive pages.
struct PageRun: Equatable, Sendable {
    var start: UInt64
    var count: Int
}

/// Tracks the pages that the current version does not use. *Free* pages can be allocated now. *Pending* pages become
/// free through `release(through:)`, once no reader and no meta page refers to them.
///
/// Invariants: a page is free, pending in one transaction, or in use; `freeCount` and `pendingCount` count the first
/// two kinds; `pending` ascends by transaction; the meta pages are never free.
struct Freelist: Sendable {
    /// The pages that one transaction stopped using.
    struct Pending: Sendable {
        let transactionID: UInt64
        let runs: [PageRun]
        let count: Int
    }

    /// A bit for each page, set when it is free.
    private var words: [UInt64] = []
    private(set) var freeCount = 0
    private(set) var pending: [Pending] = []
    private(set) var pendingCount = 0
    /// The index in `words` at which a search starts. All earlier words have no free page.
    private var firstWord = 0
    /// A number of consecutive free pages that a search has failed to find. Requests for at least this many fail
    /// without another search.
    private var missingRun = Int.max
    /// Where to start searching for n consecutive free pages, indexed by n for small n. No such run begins earlier.
    /// Without these positions, each search would pass all shorter runs again.
    private var searchStarts: [UInt64] = Array(repeating: 0, count: Tree.maxSharedPages + 1)
    /// The lowest page that has become free since `searchStarts` was updated.
    private var lowestInserted: UInt64?

    /// Whether the counters match the stored pages, and neither `firstWord` nor `missingRun` hides a free page.
    /// - Complexity: O(pages).
    private var isConsistent: Bool {
        freeCount == words.reduce(0) { $0 + $1.nonzeroBitCount }
            && pendingCount == pending.reduce(0) { $0 + $1.count }
            && words.prefix(firstWord).allSatisfy { $0 == 0 }
            && (missingRun == .max || findRun(missingRun, from: 0) == nil)
    }

    func isFree(_ page: UInt64) -> Bool {
        let word = Int(page / 64)
        return word < words.count && words[word] & (1 << (page % 64)) != 0
    }

    mutating func insert(_ run: PageRun) {
        precondition(run.start >= Layout.firstPage && run.count > 0, "the meta pages are never free")
        let end = run.start + UInt64(run.count)
        let needed = Int((end + 63) / 64)
        if words.count < needed { words.append(contentsOf: repeatElement(0, count: needed - words.count)) }
        for page in run.start..<end {
            let bit: UInt64 = 1 << (page % 64)
            precondition(words[Int(page / 64)] & bit == 0, "a page was freed twice")
            words[Int(page / 64)] |= bit
            freeCount += 1
        }
        firstWord = min(firstWord, Int(run.start / 64))
        missingRun = .max
        lowestInserted = min(lowestInserted ?? .max, run.start)
    }

    /// Whether any page before `limit` is free.
    mutating func hasPage(below limit: UInt64) -> Bool {
        guard freeCount > 0 else { return false }
        while words[firstWord] == 0 { firstWord += 1 }
        return UInt64(firstWord * 64 + words[firstWord].trailingZeroBitCount) < limit
    }

    /// Returns the number of consecutive free pages at the end of a file of `pageCount` pages.
    /// - Complexity: O(result / 64).
    func freeTail(of pageCount: UInt64) -> Int {
        var page = pageCount
        while page > Layout.firstPage, isFree(page - 1) {
            let word = Int((page - 1) / 64)
            page = page % 64 == 0 && words[word] == .max ? page - 64 : page - 1
        }
        precondition(page >= Layout.firstPage, "a free run reaches into the meta pages")
        return Int(pageCount - page)
    }

    /// Removes the pages from `pageCount` on, all of which are free.
    mutating func removeTail(from pageCount: UInt64) {
        assert(
            pending.allSatisfy { $0.runs.allSatisfy { $0.start + UInt64($0.count) <= pageCount } },
            "a version that may be read still uses the pages to cut")
        let kept = Int((pageCount + 63) / 64)
        guard words.count >= kept else { return }
        for word in words[kept...] { freeCount -= word.nonzeroBitCount }
        words.removeSubrange(kept...)
        if kept > 0, pageCount % 64 != 0 {
            let mask: UInt64 = (1 << (pageCount % 64)) - 1
            freeCount -= (words[kept - 1] & ~mask).nonzeroBitCount
            words[kept - 1] &= mask
        }
        firstWord = min(firstWord, words.count)
        assert(isConsistent, "the counts differ from the pages that are left")
    }

    private mutating func remove(_ page: UInt64) {
        precondition(isFree(page), "a page in use was allocated")
        let bit: UInt64 = 1 << (page % 64)
        words[Int(page / 64)] &= ~bit
        freeCount -= 1
    }

    /// Allocates the lowest run of `count` free pages and returns its first page. Returns nil if no such run ends at or
    /// before page `limit`.
    /// - Complexity: O(pages / 64) at worst; the start of the scan moves up with the free pages.
    mutating func allocate(_ count: Int, below limit: UInt64 = .max) -> UInt64? {
        precondition(count > 0, "a page run is not empty")
        guard count <= freeCount, count < missingRun else { return nil }
        if count == 1 {
            while words[firstWord] == 0 { firstWord += 1 }
            let page = UInt64(firstWord * 64 + words[firstWord].trailingZeroBitCount)
            precondition(page >= Layout.firstPage, "a meta page is in the freelist")
            guard page < limit else { return nil }
            remove(page)
            return page
        }
        if let inserted = lowestInserted.take() {
            // A newly freed page can complete a run of free pages that begins before it, so move the search starts
            // back.
            for length in searchStarts.indices {
                searchStarts[length] = min(searchStarts[length], inserted - min(inserted, UInt64(length)))
            }
        }
        guard let start = findRun(count, from: searchStarts[min(count, searchStarts.count - 1)]) else {
            missingRun = count
            return nil
        }
        if count < searchStarts.count { searchStarts[count] = start }
        guard start + UInt64(count) <= limit else { return nil }
        for page in start..<start + UInt64(count) { remove(page) }
        return start
    }

    private func findRun(_ count: Int, from page: UInt64) -> UInt64? {
        var length = 0
        for index in min(max(firstWord, Int(page / 64)), words.count)..<words.count {
            let word = words[index]
            if word == 0 {
                length = 0
            } else if word == .max {
                length += 64
                if length >= count { return UInt64((index + 1) * 64 - length) }
            } else {
                for bit in 0..<64 {
                    length = word & (1 << UInt64(bit)) == 0 ? 0 : length + 1
                    if length == count { return UInt64(index * 64 + bit + 1 - count) }
                }
            }
        }
        return nil
    }

    /// Adds the pages that `transactionID`, now durable, stopped using.
    mutating func addPending(_ runs: [PageRun], transactionID: UInt64) {
        guard !runs.isEmpty else { return }
        precondition(pending.last.map { $0.transactionID < transactionID } ?? true, "transaction ids ascend")
        assert(runs.allSatisfy { !isFree($0.start) }, "a free page was freed again")
        let count = runs.reduce(0) { $0 + $1.count }
        pending.append(Pending(transactionID: transactionID, runs: runs, count: count))
        pendingCount += count
        assert(isConsistent, "the counts differ from the free and pending pages")
    }

    /// Returns the number of pages that transactions after `transactionID` have freed and that cannot be reused yet.
    func pendingCount(after transactionID: UInt64) -> Int {
        var count = 0
        for entry in pending.reversed() {
            guard entry.transactionID > transactionID else { break }
            count += entry.count
        }
        assert(count <= pendingCount, "the count of pending pages is too low")
        return count
    }

    /// Frees the pending pages of all transactions up to `transactionID`, and returns their number.
    mutating func release(through transactionID: UInt64) -> Int {
        var done = 0
        var pages = 0
        while done < pending.count, pending[done].transactionID <= transactionID {
            for run in pending[done].runs { insert(run) }
            pages += pending[done].count
            done += 1
        }
        pending.removeFirst(done)
        pendingCount -= pages
        assert(isConsistent, "the counts differ from the free and pending pages")
        return pages
    }

    /// All pages that the version does not use, both free and pending. bbolt stores this set in a freelist page.
    var allPages: PageSet {
        var set = PageSet(words)
        for entry in pending {
            for run in entry.runs { set.insert(run) }
        }
        return set
    }
}

/// A set of page ids, stored as a bitmap.
struct PageSet: Sendable {
    private(set) var words: [UInt64]
    private(set) var count: Int

    init(_ words: [UInt64] = []) {
        self.words = words
        count = words.reduce(0) { $0 + $1.nonzeroBitCount }
    }

    @inline(__always) func contains(_ page: UInt64) -> Bool {
        let word = Int(page / 64)
        return word < words.count && words[word] & (1 << (page % 64)) != 0
    }

    /// - Returns: false if the page was in the set before.
    @discardableResult
    mutating func insert(_ page: UInt64) -> Bool {
        let word = Int(page / 64)
        if words.count <= word { words.append(contentsOf: repeatElement(0, count: word + 1 - words.count)) }
        let bit: UInt64 = 1 << (page % 64)
        guard words[word] & bit == 0 else { return false }
        words[word] |= bit
        count += 1
        return true
    }

    mutating func insert(_ run: PageRun) {
        for page in run.start..<run.start + UInt64(run.count) { insert(page) }
    }

    /// Calls `body` with each page, ascending.
    func forEach(_ body: (UInt64) -> Void) {
        for (index, word) in words.enumerated() {
            var rest = word
            while rest != 0 {
                body(UInt64(index * 64 + rest.trailingZeroBitCount))
                rest &= rest - 1
            }
        }
    }
}
