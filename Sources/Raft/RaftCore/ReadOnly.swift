internal import Base

/// Read requests that wait until a quorum confirms that this node is still the leader.
///
/// Requests are numbered in order. A heartbeat carries the newest number, and the peer's response echoes that number,
/// which confirms all requests up to it.
struct ReadOnly: Sendable {
    struct Request: Sendable {
        /// The member that sent the request. For a local request it is `.none` or this node's ID.
        var from: MemberID
        /// The request's entries, returned unchanged with the response.
        var entries: [Entry]
        /// The commit index when the request was received.
        var index: LogIndex
    }

    private var requests: [Request] = []
    /// The number of confirmed requests.
    private var confirmed: UInt64 = 0
    private var acks: [(id: MemberID, counter: UInt64)] = []

    /// The number of the newest read request. Heartbeats carry it as their context while requests are waiting.
    var counter: UInt64 { confirmed + UInt64(requests.count) }
    var isEmpty: Bool { requests.isEmpty }

    mutating func add(_ request: Request) {
        assert(requests.last.map { $0.index <= request.index } ?? true, "reads are not in the order of their indexes")
        requests.append(request)
    }

    mutating func acknowledge(_ id: MemberID, counter: UInt64) {
        if counter > self.counter { return }
        if let i = acks.firstIndex(where: { $0.id == id }) {
            acks[i].counter = max(acks[i].counter, counter)
        } else {
            acks.append((id, counter))
        }
    }

    /// Removes and returns the requests that a quorum has confirmed, oldest first.
    mutating func removeConfirmed(_ voters: JointConfig) -> [Request] {
        let reached = voters.committedIndex { id in
            acks.first { $0.id == id }.map { LogIndex($0.counter) }
        }
        guard reached.rawValue > confirmed, reached != .max else { return [] }
        let n = Int(reached.rawValue - confirmed)
        precondition(n <= requests.count, "a quorum has confirmed more reads than there are")
        let result = Array(requests.prefix(n))
        requests.removeFirst(n)
        confirmed = reached.rawValue
        assert(acks.allSatisfy { $0.counter <= counter }, "the remaining requests were renumbered")
        return result
    }

    mutating func removeAll() { self = ReadOnly() }

    static func context(_ counter: UInt64) -> [UInt8] {
        let context = (0..<8).map { UInt8(truncatingIfNeeded: counter >> ($0 * 8)) }
        assert(self.counter(context) == counter, "the context of \(counter) cannot be decoded")
        return context
    }

    /// Decodes the read request's sequence number from a heartbeat's context; nil unless the context has eight bytes.
    static func counter(_ context: [UInt8]) -> UInt64? {
        guard context.count == 8 else { return nil }
        return context.reversed().reduce(0) { $0 << 8 | UInt64($1) }
    }
}
