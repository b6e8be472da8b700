/// Requests that wait until the member's state changes.
struct RequestsAwaitingState {
    private var held: [PendingID: ClientRequest] = [:]
    /// The member's state at the time when these requests began to wait.
    private(set) var state: MemberState = .serving

    var isEmpty: Bool { held.isEmpty }

    mutating func append(_ id: PendingID, _ request: ClientRequest, in state: MemberState) {
        assert(held.isEmpty || self.state == state, "a request would overtake those that an earlier state holds")
        self.state = state
        held[id] = request
    }

    /// Removes a request that has ended.
    mutating func remove(_ id: PendingID) { held[id] = nil }

    /// Removes and returns all requests, in the order of their arrival.
    mutating func takeAll() -> [(id: PendingID, request: ClientRequest)] {
        defer { held = [:] }
        return held.sorted { $0.key < $1.key }.map { ($0.key, $0.value) }
    }
}
