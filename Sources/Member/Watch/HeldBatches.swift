internal import MartletMVCC

/// Tracks the batches of changes that stay in memory while large watch responses are sent in parts. A batch counts
/// against the memory of only one of the streams that use it, the *payer*. Further watches of a large revision then
/// need memory only for their own unsent output.
struct HeldBatches: Sendable {
    private struct Entry {
        let batch: EventBatch
        var streams: Set<Int>
        var payer: Int
    }

    private var entries: [Entry] = []
    /// The streams that are newly charged for the memory of a shared batch of changes, because the stream that was
    /// charged for it has finished with it.
    private var newPayers: [Int] = []

    /// Returns the index in `entries` of a batch with the same changes as `batch`, even if the two were read from the
    /// store separately.
    private func index(of batch: EventBatch) -> Int? {
        entries.firstIndex {
            ($0.batch.first, $0.batch.last, $0.batch.bytes.count) == (batch.first, batch.last, batch.bytes.count)
                && $0.batch.keys == batch.keys
        }
    }

    func first(where isWanted: (EventBatch) -> Bool) -> EventBatch? { entries.first { isWanted($0.batch) }?.batch }

    /// Returns the size in bytes of those `batches` that are not yet kept in memory for any stream.
    func addedBytes(of batches: [EventBatch]) -> Int {
        batches.reduce(0) { $0 + (index(of: $1) == nil ? $1.bytes.count : 0) }
    }

    func bytes(paidBy stream: Int) -> Int { entries.reduce(0) { $0 + ($1.payer == stream ? $1.batch.bytes.count : 0) } }

    mutating func hold(_ batches: [EventBatch], for stream: Int) {
        for batch in batches {
            if let known = index(of: batch) {
                entries[known].streams.insert(stream)
            } else {
                entries.append(Entry(batch: batch, streams: [stream], payer: stream))
            }
        }
    }

    mutating func release(_ stream: Int) {
        for index in entries.indices {
            entries[index].streams.remove(stream)
            guard entries[index].payer == stream, let next = entries[index].streams.max() else { continue }
            entries[index].payer = next
            newPayers.append(next)
        }
        entries.removeAll { $0.streams.isEmpty }
    }

    mutating func takeNewPayers() -> [Int] {
        defer { newPayers = [] }
        return newPayers
    }
}
