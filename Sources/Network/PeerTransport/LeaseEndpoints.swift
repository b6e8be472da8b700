internal import Base
internal import MartletEtcdProto
internal import MartletMemberCore
internal import NIOHTTP1

// This file sends and serves the lease requests that followers forward to the leader for their clients. Format:
// docs/formats/peer.md, "Leases".
extension PeerEndpoints {
    /// Serves a lease request that a follower has forwarded. A wrong HTTP method is refused here and not by the common
    /// code, because etcd sends no `Allow` header with its 405 for leases.
    func lease(
        _ route: PeerRoute, _ head: HTTPRequestHead, _ body: [UInt8], _ respond: @escaping (PeerResponse) -> Void
    ) {
        guard head.method == .POST else { return respond(.text(405, "Method Not Allowed")) }
        let request: LeaseRequest
        do throws(WireError) {
            request = try route == .leases ? .keepAlive(decoding: body) : .timeToLive(decoding: body)
        } catch {
            return respond(.text(400, "error unmarshalling request"))
        }
        memberClient.send(request) { result in respond(Self.response(to: request, result)) }
    }

    static func response(to request: LeaseRequest, _ result: Result<[UInt8], EtcdError>) -> PeerResponse {
        switch result {
        case .success(var message):
            if request.kind != .keepAlive {
                var envelope: [UInt8] = []
                Wire.appendBytesField(1, message, to: &envelope)
                message = envelope
            }
            return PeerResponse(200, [("Content-Type", "application/protobuf")], bytes: message)
        case .failure(.leaseNotFound): return .text(404, "lease not found")
        case .failure(.timeout), .failure(.deadlineExceeded):
            return .text(408, "waiting for node to catch up its applied index has timed out")
        case .failure(let error): return .text(request.kind == .keepAlive ? 400 : 500, error.message)
        }
    }
}

extension TransportCore {
    /// Forwards lease requests to the leader. They travel on the raft streams if the leader accepts that, and otherwise
    /// as etcd's HTTP requests.
    func forward(_ requests: [ForwardedLeaseRequest]) {
        for request in requests {
            if let leader = peer(request.leader), leader.takesCalls {
                leader.tunnel.send(request)
            } else {
                forwardOverHTTP(request)
            }
        }
    }

    /// Forwards a lease request to the leader over etcd's HTTP route.
    func forwardOverHTTP(_ forwarded: ForwardedLeaseRequest) {
        guard let leader = peer(forwarded.leader) else { return retry([forwarded]) }
        leader.leaseRequests.append(forwarded)
        sendWaiting(of: forwarded.client, to: leader)
    }

    private func sendWaiting(of client: ClientKey?, to leader: Peer) {
        while !isStopped, let next = leader.leaseRequests.next(of: client, at: now()) {
            post(next.request.message, to: next.request.path, at: leader) { [weak self] result in
                guard let self else { return }
                leader.leaseRequests.finish(client)
                if case .success(let response) = result,
                    let answer = LeaseResponse(status: response.status, body: response.body, to: next.request)
                {
                    report(.leasesAnswered([(next.number, answer)]))
                } else {
                    // Hand this request and the client's waiting ones back to the member for a retry, because the
                    // leader may have changed.
                    retry([next] + leader.leaseRequests.takeWaiting(of: client))
                }
                sendWaiting(of: client, to: leader)
            }
        }
    }

    /// Tells the member that the leader has not answered these lease requests, so that it retries them at its next
    /// tick.
    func retry(_ requests: [ForwardedLeaseRequest]) { report(.leasesAnswered(requests.map { ($0.number, nil) })) }

    func post(
        _ message: [UInt8], to path: String, at leader: Peer,
        finish: @escaping (Result<ReceivedResponse, any Error>) -> Void
    ) {
        // Allow a response as large as a client accepts, because it may list all the keys of a lease.
        let post = PeerRequest(
            method: .POST, path: path, headers: ["Content-Type": "application/protobuf"], body: message,
            timeout: requestTimeout, responseLimit: Int(Int32.max))
        leader.connections.send(post, finish: finish)
    }
}

extension LeaseRequest {
    /// Decodes a `LeaseKeepAliveRequest`.
    static func keepAlive(decoding body: [UInt8]) throws(WireError) -> LeaseRequest {
        LeaseRequest(.keepAlive, of: LeaseID(try WireMessage(body).signed(1)), isForwarded: true)
    }

    /// Decodes a `LeaseInternalRequest`. If it has no inner request, it counts as a request for lease 0.
    static func timeToLive(decoding body: [UInt8]) throws(WireError) -> LeaseRequest {
        let request = try WireMessage(body).message(1)
        return LeaseRequest(
            .timeToLive(keys: try request?.bool(2) ?? false), of: LeaseID(try request?.signed(1) ?? 0),
            isForwarded: true)
    }

    var path: String { kind == .keepAlive ? "/leases" : "/leases/internal" }

    /// The protobuf body with which this lease request is posted to the leader.
    var message: [UInt8] {
        var request: [UInt8] = []
        Wire.appendVarintField(1, UInt64(bitPattern: lease.rawValue), to: &request)
        guard case .timeToLive(let keys) = kind else { return request }
        if keys { Wire.appendVarintField(2, 1, to: &request) }
        var envelope: [UInt8] = []
        Wire.appendBytesField(1, request, to: &envelope)
        return envelope
    }
}

extension LeaseResponse {
    /// Decodes the leader's HTTP response. Returns nil if the request must be retried, for example because the peer is
    /// not the leader.
    init?(status: Int, body: [UInt8], to request: LeaseRequest) {
        switch status {
        case 200:
            do throws(WireError) {
                self = try LeaseResponse(request.kind == .keepAlive ? body : Self.opened(body), to: request)
            } catch { return nil }
        case 404 where body.starts(with: "lease not found".utf8): self = .notFound
        default: return nil
        }
    }

    /// Returns the inner message of a `LeaseInternalResponse`.
    private static func opened(_ envelope: [UInt8]) throws(WireError) -> [UInt8] {
        try WireMessage(envelope).byteString(1)
    }
}
