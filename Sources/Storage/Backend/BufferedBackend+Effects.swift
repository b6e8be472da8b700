public import Base
internal import MartletBolt

// The apply checksum. The applier marks the beginning and end of each entry.
extension BufferedBackend {
    /// Marks the beginning of an entry: all writes up to `endEffects` belong to it.
    /// - Parameter state: metrics of the store; evaluated only at the end of a window.
    public func beginEffects(of index: LogIndex, state: () -> [Int64]) {
        precondition(!recordsEffects, "entry \(index) begins before the previous one has ended")
        precondition(index > consistentIndex, "entry \(index) is applied again, after \(consistentIndex)")
        if effects.endsBefore(index) { effects.close(before: index, state: state()) }
        effectsStart = pending.rows.bytes.count
        recordsEffects = true
    }

    /// Marks the end of the entry. O(bytes that it wrote).
    public func endEffects() {
        precondition(recordsEffects, "no entry has begun")
        recordsEffects = false
        let bytes = pending.rows.bytes
        precondition(bytes.count >= effectsStart, "rows of the entry were committed before it ended")
        bytes.forEachPiece(of: effectsStart..<bytes.count) { effects.add($0) }
    }
}
