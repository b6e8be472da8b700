internal import Base
internal import MartletEtcdProto
internal import Platform

/// Requests that wait until the member's state changes, in the order of their arrival.
struct RequestsAwaitingState {
    struct Held {
        var request: ClientRequest
        var sink: SinkID
        /// The time at which the request stops waiting, or nil if it waits until its client cancels it.
        var until: Instant?

        var address: RequestToken { RequestToken(sink: sink, callID: request.callID, client: request.client) }
    }

    private var held: [Held] = []
    /// The waiting calls that their clients have cancelled. They are removed together, so closing a connection with
    /// many calls costs one pass over the queue.
    private var cancelled: Set<RequestToken> = []
    /// The member's state at the time when these requests began to wait.
    private(set) var state: MemberState = .serving

    var isEmpty: Bool { held.isEmpty }
    var count: Int { held.count }

    mutating func append(_ request: Held, in state: MemberState) {
        assert(held.isEmpty || self.state == state, "a request would overtake those that an earlier state holds")
        self.state = state
        held.append(request)
    }

    mutating func cancel(_ address: RequestToken) {
        if !held.isEmpty { cancelled.insert(address) }
    }

    /// Removes the requests that are cancelled or have expired, and returns them with their errors. O(held).
    mutating func takeEnded(at now: Instant) -> [(Held, EtcdError)] {
        var ended: [(Held, EtcdError)] = []
        let cancelled: Set<RequestToken> = cancelled
        self.cancelled = []
        held.removeAll { each in
            if let until = each.until, until <= now {
                ended.append((each, each.request.deadline == nil ? .timeout : .deadlineExceeded))
                return true
            }
            // Watch requests have no call ID of their own, so a cancellation never refers to one.
            if case .watch = each.request.body { return false }
            guard !cancelled.isEmpty, cancelled.contains(each.address) else { return false }
            ended.append((each, .canceled))
            return true
        }
        return ended
    }

    mutating func takeAll() -> [Held] {
        cancelled = []
        defer { held = [] }
        return held
    }
}
