public import MartletMemberCore

/// The interface through which the client API uses the local member. Requests are submitted in batches, and their
/// responses are delivered to a `ResponseSink` that the caller provides.
public protocol MemberHandle: Sendable {
    /// Submits either all of the requests or none. `sink` receives one response for each request, on any thread. That
    /// may be the calling thread, before this method returns.
    /// - Parameter isIdle: whether the caller has no other work until it gets the responses. If so, this call may block
    ///   for as long as a short disk sync.
    /// - Returns: false when the member's request queue is full; no request was accepted then, and none gets a
    ///   response.
    func submit(_ requests: [ClientRequest], sink: any ResponseSink, isIdle: Bool) -> Bool

    /// Passes the member's current metrics to `body`, which must not block. It may run on any thread, including the
    /// calling thread before this method returns.
    /// - Returns: false when the member's request queue is full or the member has stopped; `body` is not called then.
    @discardableResult
    func withStatistics(_ body: @escaping @Sendable (MemberStatistics) -> Void) -> Bool

    /// Whether the member is serving clients. It is false while the member holds back or refuses calls, and clients
    /// should then use another member. Reading it does not wait for the member.
    var servesClients: Bool { get }

    /// The state that the member published after its last round of work. Reading it does not wait for the member.
    var currentState: MemberState { get }
}
