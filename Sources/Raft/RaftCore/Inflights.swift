internal import Base

/// Limits the append messages that a leader has sent to one peer without an acknowledgement yet. Check `isFull` before
/// sending, `add` each message that is sent, and call `free(through:)` when the peer acknowledges an index.
///
/// The messages' last indexes and payload sizes are kept in a ring buffer that grows on demand. The limit on the count
/// is strict, but the limit on bytes may be exceeded by one message.
struct Inflights: Sendable {
    private struct Sent {
        var index: LogIndex
        var bytes: UInt64
    }

    let maxCount: Int
    /// The limit on payload bytes in flight. Zero means no limit.
    let maxBytes: UInt64
    private(set) var count = 0
    private(set) var bytes: UInt64 = 0
    private var start = 0
    private var ring: [Sent] = []

    init(maxCount: Int, maxBytes: UInt64) {
        self.maxCount = maxCount
        self.maxBytes = maxBytes
    }

    var isFull: Bool { count == maxCount || (maxBytes != 0 && bytes >= maxBytes) }

    mutating func add(_ index: LogIndex, bytes size: UInt64) {
        precondition(!isFull, "an append was sent past the in-flight limit")
        if count == ring.count { grow() }
        var next = start + count
        if next >= ring.count { next -= ring.count }
        assert(count == 0 || ring[(next + ring.count - 1) % ring.count].index < index, "appends are sent out of order")
        ring[next] = Sent(index: index, bytes: size)
        count += 1
        bytes += size
    }

    /// Removes every message whose last entry is at or below `index`.
    mutating func free(through index: LogIndex) {
        while count > 0 && ring[start].index <= index {
            bytes -= ring[start].bytes
            count -= 1
            start += 1
            if start == ring.count { start = 0 }
        }
        if count == 0 { start = 0 }
        assert(count > 0 || bytes == 0, "\(bytes) bytes are in flight without a message")
    }

    mutating func removeAll() {
        count = 0
        bytes = 0
        start = 0
    }

    private mutating func grow() {
        var larger: [Sent] = []
        larger.reserveCapacity(min(max(ring.count * 2, 4), maxCount))
        for i in 0..<count { larger.append(ring[(start + i) % ring.count]) }
        while larger.count < min(max(ring.count * 2, 4), maxCount) { larger.append(Sent(index: .zero, bytes: 0)) }
        assert(larger.count > count, "the buffer has not grown")
        ring = larger
        start = 0
    }
}
