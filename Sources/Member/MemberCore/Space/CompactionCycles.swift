package import Platform

/// Predicts how much of the space that a compaction frees is filled again before the next one. This is a pure state
/// machine; see docs/internals/storage.md, "The backend file".
///
/// A *cycle* is the time between two compactions. The prediction is the median of the last three cycles, so neither a
/// single bulk load nor a single manual compaction changes it.
package struct CompactionCycles {
    /// A row takes up to twice its own size in the pages of the backend file.
    private static let pageBytesPerByte: Int = 2
    /// Compactions that are further apart than this are probably manual, and their operator expects the file to shrink.
    private static let longestCycle: Duration = .seconds(2 * 3600)

    private var revision: Int64?
    /// The time of the last compaction, or of the member's start. `written` counts the bytes written since.
    private var began: Instant
    private var written: Int = 0
    /// The bytes written in each of the last three intervals between compactions, and their lengths, oldest first.
    /// Zeros stand for intervals before the member's start.
    private var cycles: [(bytes: Int, length: Duration)] = Array(repeating: (0, .zero), count: 3)
    private var usual: (bytes: Int, length: Duration) = (0, .zero)

    package init(now: Instant) { began = now }

    package mutating func wrote(_ bytes: Int) { written += bytes }

    /// Returns the free bytes that the backend file should keep. The result is 0 if the last compaction was more than
    /// twice the usual interval ago.
    /// - Parameter compacted: The revision of the store's last compaction.
    package mutating func headroom(compacted: Int64, at now: Instant) -> Int {
        if let former = exchange(&revision, with: compacted), former != compacted {
            cycles = cycles.dropFirst() + [(written, now - began)]
            usual = (cycles.map(\.bytes).sorted()[1], cycles.map(\.length).sorted()[1])
            began = now
            written = 0
        }
        // `usual.length` is doubled by addition because this code runs very often, and multiplying a `Duration` takes
        // 500 instructions.
        let isRegular: Bool = usual.length < Self.longestCycle && now - began < usual.length + usual.length
        return isRegular ? usual.bytes * Self.pageBytesPerByte : 0
    }
}
