/// Decides when to shrink the file by moving pages from its end into free pages, and how far to truncate it.
///
/// A vacuum *pass* (see docs/formats/bolt.md) walks once through all trees in key order, one `VacuumStep` per
/// commit. It moves every page from `cutoff` on to the lowest free pages, and joins neighbouring leaves that deletes
/// have left half empty. Pages have no parent pointers, so the walk always descends from the root. After the pass, the
/// pages beyond the cutoff are free, except for those written in the meantime, and later commits truncate the file.
///
/// A pass begins when enough has been freed since the last pass: the file is much longer than the pages in use, or
/// deletes have left much unused space in leaves. The work is therefore proportional to the freed pages, and
/// terminates. The `headroom`, which the file's owner expects to fill again, counts as in use.
///
/// A leaf of several pages cannot move into a shorter gap. If many such leaves stay beyond the cutoff, two further
/// passes follow. The first frees a contiguous area before the cutoff, and the second moves the leaves into it.
struct Vacuum: Sendable {
    private enum Pass {
        case ordinary
        /// A pass that makes room for large leaves that fit no gap: it also vacates this many pages before the usual
        /// `cutoff`.
        case clearing(pages: Int)
        case afterClearing
    }

    /// The kind of the running pass over the trees, or of the next pass if none is running.
    private var pass: Pass = .ordinary
    /// The number of pages that the running pass over the trees could not move below `cutoff`.
    private var blockedPages: Int = 0
    /// The position at which the vacuum pass resumes, or nil if no pass is running. It is either a key, or the name of
    /// a bucket followed by the position inside that bucket.
    private(set) var position: [[UInt8]]?
    /// The first page id of the area at the file's end that is being vacated. Pages from this id on are moved to lower
    /// free pages.
    private(set) var cutoff: UInt64 = 0
    /// The number of pages freed since the last attempt to shrink the file began. The old locations of the pages that
    /// this attempt has moved do not count.
    private var releasedPages = 0
    /// The bytes that deletes have left unused inside leaves since the last vacuum pass began.
    private var looseBytes = 0
    /// The number of free pages to keep in the file. Lowering it counts as freeing the difference, which can make the
    /// file shrink.
    var headroom: Int = 0 {
        didSet { releasedPages += max(0, oldValue - headroom) }
    }
    /// The number of commits to wait, after pages were moved away from the file's end, until that end can be truncated.
    private var commitsToSettle = 0
    /// Whether a vacuum pass has ended but the pages that it vacated are not free yet.
    var isSettling: Bool { commitsToSettle > 0 }
    /// Whether a truncation has failed. The file is then not truncated again until it is reopened.
    var isCutRefused = false

    /// The number of free pages that shrinking leaves in the file, so that the next commits need not extend it at once.
    private static let slack = 16
    /// The most bytes that one commit truncates from a small file. The limit exists because a file system frees blocks
    /// one extent at a time.
    private static let cutStep: Int64 = 16 << 20
    /// The number of free pages at the end of the file that justifies a commit without other changes.
    static let worthCutting = 32

    /// Returns the factor by which a commit's vacuum limits grow with the file, so that a large file also shrinks
    /// within minutes.
    static func limitScale(fileSize: Int64) -> Int { Int(min(max(fileSize >> 27, 1), 128)) }

    mutating func released(_ pages: Int) { releasedPages += pages }
    mutating func loosened(_ bytes: Int) { looseBytes += bytes }
    mutating func commitEnded() { commitsToSettle = max(0, commitsToSettle - 1) }

    // MARK: The vacuum pass

    private func goal(_ pagesInUse: Int) -> Int { pagesInUse + pagesInUse / 32 + Vacuum.slack + headroom }

    /// Whether a vacuum pass should begin, because the file is too long or its leaves are too empty.
    /// - Parameter reclaimable: the number of pending pages that no reader pins, and that the next commits will free.
    func isDue(pagesInUse: Int, pageCount: UInt64, pageSize: Int, reclaimable: Int = 0) -> Bool {
        precondition(pagesInUse <= pageCount, "more pages are in use than there are")
        guard case .ordinary = pass else { return true }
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

    /// Begins a vacuum pass, unless one is already running.
    mutating func begin(pagesInUse: Int) {
        guard position == nil else { return }
        // The previous pass over the trees has vacated an area for large leaves. Wait until its pages can be reused.
        if case .afterClearing = pass, isSettling { return }
        precondition(pagesInUse >= Layout.firstPage, "the meta pages are always in use")
        position = []
        let cleared = if case .clearing(let pages) = pass { pages } else { 0 }
        cutoff = UInt64(max(Vacuum.slack, goal(pagesInUse) - cleared))
        blockedPages = 0
        releasedPages = 0
        looseBytes = 0
    }

    /// Records the progress that one commit has made in the pass over the trees that moves pages away from the file's
    /// end.
    /// - Parameters:
    ///   - position: where the pass resumes, or nil if it has ended.
    ///   - moved: the number of pages that the commit moved. Their old locations are freed although no data was
    ///     deleted, so they must not trigger another pass.
    ///   - blocked: the number of pages that the commit has had to leave beyond the cutoff.
    mutating func advance(to position: [[UInt8]]?, moved: Int, blocked: Int) {
        precondition(self.position != nil, "no sweep runs")
        precondition(moved >= 0, "a moved page would count as freed")
        self.position = position
        releasedPages -= moved
        blockedPages += blocked
        guard position == nil else { return }
        // Wait a few commits: the pages that were just vacated become reusable one commit later, and the commit after
        // that truncates the file.
        commitsToSettle = 4
        switch pass {
        case .ordinary where blockedPages > Vacuum.slack + Int(cutoff) / 16: pass = .clearing(pages: blockedPages)
        case .clearing: pass = .afterClearing
        case .ordinary, .afterClearing: pass = .ordinary
        }
    }

    // MARK: The file's length

    /// Returns the bytes to add beyond the `needed` length, so that not every commit has to extend the file: a
    /// sixteenth of `needed`, at least 16 pages and at most 16 MiB. These bytes are a hole and take no disk space.
    static func growth(_ needed: Int64, pageSize: Int) -> Int64 {
        let pageSize = Int64(pageSize)
        return min(16 << 20, max(16 * pageSize, needed / 16)) / pageSize * pageSize
    }

    /// Returns the length to which the file should be truncated now, or nil if that would gain too little.
    /// - Parameter shortest: the length in bytes that a reader or a meta page still refers to.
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
