internal import MartletMVCC

/// Gives background work time in proportion to the writes that cause it.
///
/// Such work, for example compaction, runs in short *slices* on the thread that applies the writes. One slice per
/// iteration of the member's loop would not keep up, because an iteration applies any number of writes. So the written
/// rows earn further slices, and the writers wait while these run. Unused slices are not saved up.
struct Pace {
    /// The store's total written rows and bytes as of the previous iteration of the member's loop. `current` has the
    /// totals as of this one.
    private var former: (rows: Int, bytes: Int) = (0, 0)
    private var current: (rows: Int, bytes: Int) = (0, 0)

    /// Records how much the store has written. The member calls this in each iteration, after applying entries.
    mutating func note(_ counters: StoreCounters) {
        former = current
        current = (counters.puts + counters.tombstones, counters.putBytes)
        // The counters restart from zero when another member's database replaces the store.
        if current.rows < former.rows || current.bytes < former.bytes { former = current }
    }

    /// Returns how many extra batches of a background task the latest writes have earned.
    /// - Parameters:
    ///   - size: The units of work in one batch.
    ///   - unitsPerRow: The units earned for each written row, and for each written KiB. It must be well above what the
    ///     task needs, so that a backlog shrinks while the writes continue.
    func slices(of size: Int, unitsPerRow: Int) -> Int {
        func earned(by written: (rows: Int, bytes: Int)) -> Int {
            (written.rows + written.bytes / 1024) * unitsPerRow / size
        }
        return earned(by: current) - earned(by: former)
    }
}
