public import Base
internal import MartletBolt

// These methods feed the apply checksum. The applier calls them at the beginning and the end of each log entry.
extension BufferedBackend {
    /// Marks the beginning of an entry: all writes up to `endEffects` belong to it.
    /// - Parameter state: the store's figures for the checksum, evaluated only at the end of a checksum interval.
    public func beginEffects(of index: LogIndex, state: () -> [Int64]) {
        precondition(!recordsEffects, "entry \(index) begins before the previous one has ended")
        precondition(index > consistentIndex, "entry \(index) is applied again, after \(consistentIndex)")
        if effects.endsBefore(index) { effects.close(before: index, state: state()) }
        effectsStart = pending.rows.bytes.count
        recordsEffects = true
    }

    /// Marks the end of the current entry, and adds its rows to the apply checksum. O(bytes that the entry wrote).
    public func endEffects() {
        precondition(recordsEffects, "no entry has begun")
        recordsEffects = false
        let bytes = pending.rows.bytes
        precondition(bytes.count >= effectsStart, "rows of the entry were committed before it ended")
        bytes.forEachPiece(of: effectsStart..<bytes.count) { effects.add($0) }
    }
}
