package import Platform

/// Predicts how much of the space that a compaction frees is filled again before the next one. A pure state machine:
/// docs/internals/storage.md, "The backend file".
///
/// A *cycle* is the time between two compactions. The prediction is the median of the last three, so neither a single
/// bulk load nor a single compaction by hand changes it.
package struct CompactionCycles {
    /// Rows take up to twice their bytes in pages.
    private static let pageBytesPerByte: Int = 2
    /// Compactions that are further apart are probably by hand, and their operator expects a smaller file.
    private static let longestCycle: Duration = .seconds(2 * 3600)

    private var revision: Int64?
    /// The start and the written bytes of the current cycle.
    private var began: Instant
    private var written: Int = 0
    /// Oldest first. The empty ones stand for what was before the member's start.
    private var cycles: [(bytes: Int, length: Duration)] = Array(repeating: (0, .zero), count: 3)
    private var usual: (bytes: Int, length: Duration) = (0, .zero)

    package init(now: Instant) { began = now }

    package mutating func wrote(_ bytes: Int) { written += bytes }

    /// The free bytes that the backend file should keep: none after twice the usual time without a compaction.
    /// - Parameter compacted: the revision of the store's last compaction.
    package mutating func room(compacted: Int64, at now: Instant) -> Int {
        if let former = exchange(&revision, with: compacted), former != compacted {
            cycles = cycles.dropFirst() + [(written, now - began)]
            usual = (cycles.map(\.bytes).sorted()[1], cycles.map(\.length).sorted()[1])
            began = now
            written = 0
        }
        // Each iteration comes here, and a product of durations takes 500 instructions.
        let isRegular: Bool = usual.length < Self.longestCycle && now - began < usual.length + usual.length
        return isRegular ? usual.bytes * Self.pageBytesPerByte : 0
    }
}
