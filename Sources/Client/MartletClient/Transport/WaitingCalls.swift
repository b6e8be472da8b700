internal import NIOCore

/// The calls of a connection that wait for a free stream, or for room in the socket. Urgent calls come first, and
/// otherwise the oldest. A call leaves the queue through `popFirst`, or by ending, which is reported with `hasEnded`.
struct WaitingCalls {
    private var urgent: CircularBuffer<Call> = CircularBuffer(initialCapacity: 1)
    private var others: CircularBuffer<Call> = CircularBuffer()
    /// The number of calls that still wait. The buffers may also hold some that have ended.
    private var count: Int = 0

    var isEmpty: Bool { count == 0 }

    var all: [Call] { (Array(urgent) + others).filter(Self.waits) }

    mutating func append(_ call: Call) {
        call.stream.phase = .waiting
        count += 1
        if call.head.isUrgent { urgent.append(call) } else { others.append(call) }
    }

    /// Returns the next call, in the phase `new`.
    mutating func popFirst() -> Call? {
        while let call = urgent.popFirst() ?? others.popFirst() {
            guard Self.waits(call) else { continue }
            call.stream.phase = .new
            count -= 1
            return call
        }
        return nil
    }

    /// Records that a waiting call has ended. Such calls are removed once they are the majority; amortised O(1).
    mutating func hasEnded() {
        count -= 1
        guard urgent.count + others.count > 2 * count else { return }
        urgent = urgent.filter(Self.waits)
        others = others.filter(Self.waits)
    }

    private static func waits(_ call: Call) -> Bool { call.stream.phase == .waiting }
}
