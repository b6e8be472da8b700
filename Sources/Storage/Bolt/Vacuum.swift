/// Decides when pages are moved from the end of the file into free ones, and how much of the file is cut off.
///
/// A *sweep* walks once through all trees in key order, a part with each commit. It moves every page behind `cutoff` to
/// the lowest free pages, and joins neighbouring leaves that deletes have left half empty. Pages have no parent
/// pointers, so the walk always descends from the root. After the sweep the file is free behind the cutoff, except for
/// pages written there meanwhile, and commits cut it.
///
/// A sweep begins when the file is much longer than the pages in use, or the pages are much emptier, and pages were
/// freed since the last one. So the work is proportional to the freed pages, and ends. Pages that the file's owner
/// expects to fill again, the *room*, count as in use.
struct Vacuum: Sendable {
    /// Where the sweep resumes: a key, or the name of a bucket followed by the position in it. Nil when no sweep runs.
    private(set) var position: [[UInt8]]?
    /// Pages from here on are moved.
    private(set) var cutoff: UInt64 = 0
    /// Pages freed since the last sweep began, without those that the sweep has moved.
    private var releasedPages = 0
    /// Bytes that deletes have left unused in leaves since the last sweep began.
    private var looseBytes = 0
    /// Free pages that stay in the file. Those that it gives up count as freed.
    var headroom: Int = 0 {
        didSet { releasedPages += max(0, oldValue - headroom) }
    }
    /// Commits until all pages that the sweep freed can be cut off.
    private var commitsToSettle = 0
    /// Whether a sweep has ended and its pages are not yet free.
    var isSettling: Bool { commitsToSettle > 0 }
    /// Cutting has failed; the file keeps its length until it is opened again.
    var isCutRefused = false

    /// Free pages left for the next commits, so that they need not extend the file at once.
    private static let slack = 16
    /// The bytes that one commit cuts off a small file: a file system frees blocks one extent after the other.
    private static let cutStep: Int64 = 16 << 20
    /// Free pages at the end that justify a commit without other changes.
    static let worthCutting = 32

    /// By how much the limits of a commit grow with the file, so that a large one also shrinks within minutes.
    static func limitScale(fileSize: Int64) -> Int { Int(min(max(fileSize >> 27, 1), 128)) }

    mutating func released(_ pages: Int) { releasedPages += pages }
    mutating func loosened(_ bytes: Int) { looseBytes += bytes }
    mutating func commitEnded() { commitsToSettle = max(0, commitsToSettle - 1) }

    // MARK: The sweep

    private func goal(_ pagesInUse: Int) -> Int { pagesInUse + pagesInUse / 32 + Vacuum.slack + headroom }

    /// - Parameter coming: pages that the next commits free, because no reader pins them.
    func isDue(pagesInUse: Int, pageCount: UInt64, pageSize: Int, reclaimable: Int = 0) -> Bool {
        precondition(pagesInUse <= pageCount, "more pages are in use than there are")
        let goal = self.goal(pagesInUse)
        let isLong =
            Int(pageCount) > goal + goal / 10 && releasedPages + reclaimable >= Vacuum.slack + pagesInUse / 16
        let isLoose = looseBytes > max(Vacuum.slack, pagesInUse / 8) * pageSize
        return isLong || isLoose
    }

    func hasWork(pagesInUse: Int, pageCount: UInt64, pageSize: Int, reclaimable: Int) -> Bool {
        position != nil || commitsToSettle > 0
            || isDue(pagesInUse: pagesInUse, pageCount: pageCount, pageSize: pageSize, reclaimable: reclaimable)
    }

    /// Begins a sweep, unless one runs.
    mutating func begin(pagesInUse: Int) {
        guard position == nil else { return }
        precondition(pagesInUse >= Layout.firstPage, "the meta pages are always in use")
        position = []
        cutoff = UInt64(goal(pagesInUse))
        releasedPages = 0
        looseBytes = 0
    }

    /// Records the progress of a commit.
    /// - Parameters:
    ///   - position: where to resume; nil at the end.
    ///   - moved: pages that it moved. Their old places are freed although no data was deleted.
    mutating func advance(to position: [[UInt8]]?, moved: Int) {
        precondition(self.position != nil, "no sweep runs")
        precondition(moved >= 0, "a moved page would count as freed")
        self.position = position
        releasedPages -= moved
        // The pages that the last step freed are released one commit later, and cut off by the commit after that.
        if position == nil { commitsToSettle = 4 }
    }

    // MARK: The file's length

    /// Bytes by which the file is longer than needed, so that not every commit changes its length: a sixteenth, at
    /// least 16 pages and at most 16 MiB. They are a hole and take no space on the disk.
    static func growth(_ needed: Int64, pageSize: Int) -> Int64 {
        let pageSize = Int64(pageSize)
        return min(16 << 20, max(16 * pageSize, needed / 16)) / pageSize * pageSize
    }

    /// The length to which the file should be cut now; nil if the gain is too small.
    /// - Parameter shortest: bytes that a reader or a meta page still refers to.
    func cutLength(fileSize: Int64, shortest: Int64, pageSize: Int) -> Int64? {
        let growth = Vacuum.growth(shortest, pageSize: pageSize)
        guard !isCutRefused, fileSize > shortest + growth + growth / 2 else { return nil }
        let step: Int64 = Vacuum.cutStep * Int64(min(Vacuum.limitScale(fileSize: fileSize), 32))
        let length = max(shortest + growth / 2 / Int64(pageSize) * Int64(pageSize), fileSize - step)
        precondition(length >= shortest, "a version that may be read would lose pages")
        precondition(length < fileSize, "a cut makes the file shorter")
        return length
    }
}
