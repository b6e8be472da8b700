internal import MartletMVCC

/// Gives background work time in proportion to the writes that cause it.
///
/// Such work runs in slices between the writes, on the same thread. With one slice in each iteration it would fall
/// behind without limit, because an iteration applies any number of writes. So it gets further slices for the rows of
/// each iteration, and the writers wait for those. Slices that the work does not need at once are not saved up.
struct Pace {
    /// The store's counts of written rows and bytes after the previous iteration; `current` has them after this one.
    private var former: (rows: Int, bytes: Int) = (0, 0)
    private var current: (rows: Int, bytes: Int) = (0, 0)

    /// Records how much the store has written. The member calls this in each iteration, after applying entries.
    mutating func note(_ counters: StoreCounters) {
        former = current
        current = (counters.puts + counters.tombstones, counters.putBytes)
        // A store that replaces another one counts from zero.
        if current.rows < former.rows || current.bytes < former.bytes { former = current }
    }

    /// Returns the number of extra slices that a kind of background work gets in this iteration.
    /// - Parameters:
    ///   - size: The units of work in one slice.
    ///   - unitsPerRow: The units earned for each written row, and for each written KiB. It must be well above what the
    ///     work needs, so that a backlog shrinks while the writes continue.
    func slices(of size: Int, unitsPerRow: Int) -> Int {
        func earned(by written: (rows: Int, bytes: Int)) -> Int {
            (written.rows + written.bytes / 1024) * unitsPerRow / size
        }
        return earned(by: current) - earned(by: former)
    }
}
