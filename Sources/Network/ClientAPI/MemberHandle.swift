public import MartletMemberCore

/// The member as the client API sees it: requests are submitted in batches, responses are delivered to a sink.
public protocol MemberHandle: Sendable {
    /// Submits requests, all or none. The responses go to `sink`, one for each request, on any thread: also on the
    /// caller's, before the call returns.
    /// - Parameter isIdle: whether the caller has no other work until it gets the responses. If so, this call may block
    ///   for as long as a short disk sync.
    /// - Returns: false when the member's mailbox is full; no request was accepted then, and none gets a response.
    func submit(_ requests: [ClientRequest], sink: any ResponseSink, isIdle: Bool) -> Bool

    /// Requests the current metrics; `body` is called with them on any thread, also on the caller's before the call
    /// returns, and must not block.
    /// - Returns: false when the mailbox is full or the member has stopped; `body` is not called then.
    @discardableResult
    func withStatistics(_ body: @escaping @Sendable (MemberStatistics) -> Void) -> Bool

    /// Whether the member is serving clients. It is false while the member holds back or refuses calls, and clients
    /// should then use another member. Reading it does not wait for the member.
    var servesClients: Bool { get }

    /// The member's state after its last iteration. Does not wait for the member.
    var currentState: MemberState { get }
}
