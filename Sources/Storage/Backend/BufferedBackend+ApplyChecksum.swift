public import Base
internal import MartletBolt

// These methods compute `ApplyChecksum`, the checksum over each log entry's writes that members compare. They are
// called before and after each entry is applied.
extension BufferedBackend {
    /// Marks the beginning of applying a log entry. All writes until `endChecksumming` count as that entry's effects.
    /// - Parameter state: returns the store's revisions and key count. It is called only when an interval of
    ///   `ApplyChecksum.intervalLength` entries has ended.
    public func beginChecksumming(of index: LogIndex, state: () -> [Int64]) {
        precondition(!isChecksumming, "entry \(index) begins before the previous one has ended")
        precondition(index > consistentIndex, "entry \(index) is applied again, after \(consistentIndex)")
        if applyChecksum.endsBefore(index) { applyChecksum.close(before: index, state: state()) }
        checksumStart = pending.rows.bytes.count
        isChecksumming = true
    }

    /// Marks the end of applying a log entry, and adds the rows that it wrote to the checksum that members compare.
    /// O(bytes that the entry wrote).
    public func endChecksumming() {
        precondition(isChecksumming, "no entry has begun")
        isChecksumming = false
        let bytes = pending.rows.bytes
        precondition(bytes.count >= checksumStart, "rows of the entry were committed before it ended")
        bytes.forEachPiece(of: checksumStart..<bytes.count) { applyChecksum.add($0) }
    }
}
