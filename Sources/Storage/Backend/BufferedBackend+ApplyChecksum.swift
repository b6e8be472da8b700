public import Base
internal import MartletBolt

// These methods feed the apply checksum. The applier calls them at the beginning and the end of each log entry.
extension BufferedBackend {
    /// Marks the beginning of an entry: all writes up to `endChecksumming` belong to it.
    /// - Parameter state: the store's figures for the checksum, evaluated only at the end of a checksum interval.
    public func beginChecksumming(of index: LogIndex, state: () -> [Int64]) {
        precondition(!isChecksumming, "entry \(index) begins before the previous one has ended")
        precondition(index > consistentIndex, "entry \(index) is applied again, after \(consistentIndex)")
        if applyChecksum.endsBefore(index) { applyChecksum.close(before: index, state: state()) }
        checksumStart = pending.rows.bytes.count
        isChecksumming = true
    }

    /// Marks the end of the current entry, and adds its rows to the apply checksum. O(bytes that the entry wrote).
    public func endChecksumming() {
        precondition(isChecksumming, "no entry has begun")
        isChecksumming = false
        let bytes = pending.rows.bytes
        precondition(bytes.count >= checksumStart, "rows of the entry were committed before it ended")
        bytes.forEachPiece(of: checksumStart..<bytes.count) { applyChecksum.add($0) }
    }
}
