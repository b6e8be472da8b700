internal import Base
internal import MartletMVCC

/// The newest changes, in memory. Watchers that are slightly behind read them from here instead of from the store.
///
/// Invariant: the batches cover the revisions from `first` through `last` without a gap.
struct EventLog {
    private(set) var batches: [EventBatch] = []
    private var bytes = 0
    private let byteLimit: Int
    /// The last revision whose changes were appended.
    private(set) var last: Int64

    /// - Parameters:
    ///   - last: the revision before the first one to keep.
    ///   - byteLimit: bytes of events to keep; the newest batch is always kept.
    init(after last: Int64, byteLimit: Int) {
        self.last = last
        self.byteLimit = byteLimit
    }

    /// The first revision that it holds.
    var first: Int64 { batches.first?.first ?? last + 1 }

    /// - Returns: false if changes before the batch are missing; the log then restarts with this batch.
    mutating func append(_ batch: EventBatch) -> Bool {
        let isGapless = batch.first <= last + 1
        if !isGapless { removeAll() }
        precondition(batch.last > last, "a batch through revision \(batch.last) after \(last)")
        last = batch.last
        bytes += Self.size(of: batch)
        batches.append(batch)
        var dropped = 0
        while bytes > byteLimit, dropped < batches.count - 1 {
            bytes -= Self.size(of: batches[dropped])
            dropped += 1
        }
        if dropped > 0 { batches.removeFirst(dropped) }
        return isGapless
    }

    mutating func removeAll() {
        batches = []
        bytes = 0
    }

    private static func size(of batch: EventBatch) -> Int {
        batch.bytes.count + batch.events.count * MemoryLayout<EventBatch.Event>.stride + MemoryLayout<EventBatch>.stride
    }

    /// The position of the batch that covers a revision; nil if a watcher must read it from the store. O(log n).
    func position(of revision: Int64, withPrevious: Bool) -> Int? {
        guard revision >= first, revision <= last else { return nil }
        var (low, high) = (0, batches.count)
        while low < high {
            let middle = (low + high) / 2
            if batches[middle].last < revision { low = middle + 1 } else { high = middle }
        }
        return withPrevious && !batches[low].hasPrevious ? nil : low
    }
}
