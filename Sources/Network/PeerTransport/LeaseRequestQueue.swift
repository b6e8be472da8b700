package import MartletMemberCore
internal import NIOCore
package import Platform

/// Limits how many lease requests are in flight to one leader over HTTP, where each takes a connection. It is a pure
/// state machine.
///
/// Without a limit, a client with thousands of leases would open thousands of connections, and delay the leader's
/// heartbeats. etcd forwards one renewal at a time for each keep-alive stream. Here too each client may always have one
/// request in flight, so that no client waits for another. A client may have more only while the total is below
/// ``PeerLimits/leaseRequests``.
package struct LeaseRequestQueue {
    private struct Client {
        var inFlight: Int = 0
        var waiting: CircularBuffer<ForwardedLeaseRequest> = CircularBuffer(initialCapacity: 2)
    }

    private var clients: [ClientKey?: Client] = [:]
    private var inFlight: Int = 0

    package init() {}

    package var isEmpty: Bool { clients.isEmpty }

    package mutating func append(_ request: ForwardedLeaseRequest) {
        clients[request.client, default: Client()].waiting.append(request)
    }

    /// Returns the client's next request if it may be sent now. Requests whose deadline has passed are dropped, because
    /// the member has already timed them out.
    package mutating func next(of key: ClientKey?, at now: Instant) -> ForwardedLeaseRequest? {
        guard var client = clients.removeValue(forKey: key) else { return nil }
        defer { if client.inFlight > 0 { clients[key] = client } }
        while let deadline = client.waiting.first?.deadline, deadline <= now { client.waiting.removeFirst() }
        guard client.inFlight == 0 || inFlight < PeerLimits.leaseRequests, let request = client.waiting.popFirst()
        else { return nil }
        client.inFlight += 1
        inFlight += 1
        return request
    }

    /// Records that one of the client's requests has ended. Call ``next(of:at:)`` afterwards.
    package mutating func finish(_ key: ClientKey?) {
        assert(clients[key]?.inFlight ?? 0 > 0, "no request is under way")
        clients[key]?.inFlight -= 1
        inFlight -= 1
    }

    /// Removes and returns the client's requests that have not been sent.
    package mutating func takeWaiting(of key: ClientKey?) -> [ForwardedLeaseRequest] {
        defer { clients[key]?.waiting.removeAll() }
        return clients[key].map { Array($0.waiting) } ?? []
    }
}
