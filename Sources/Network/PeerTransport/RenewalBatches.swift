internal import Base
internal import MartletEtcdProto
internal import MartletMemberCore
internal import NIOCore

// Lease renewals that reach a follower together are sent in one request, if the leader is a Martlet without a
// ``CallTunnel``. On etcd's route each renewal takes a connection of its own, and an HTTP exchange that costs several
// times as much as the renewal. Format: docs/formats/peer.md, "Leases".

/// The negative codes that the response to a batch has in place of a TTL, for a lease that was not renewed.
private enum RenewalOutcome: Int64 {
    case notFound = -1, refused = -2, pending = -3
}

extension PeerEndpoints {
    func renewals(_ body: [UInt8], _ respond: @escaping (PeerResponse) -> Void) {
        guard let ids = try? WireMessage(body).elements(1), (1...PeerLimits.renewalsPerRequest).contains(ids.count)
        else { return respond(.text(400, "error unmarshalling request")) }
        memberClient.renew(ids.map { LeaseID(Int64(bitPattern: $0)) }) { results in
            var message: [UInt8] = []
            for result in results {
                let value: Int64 =
                    switch result {
                    case .success(let bytes)?: (try? WireMessage(bytes).signed(3)) ?? RenewalOutcome.refused.rawValue
                    case .failure(.leaseNotFound)?: RenewalOutcome.notFound.rawValue
                    case .failure?: RenewalOutcome.refused.rawValue
                    case nil: RenewalOutcome.pending.rawValue
                    }
                Wire.appendVarintField(1, UInt64(bitPattern: value), to: &message)
            }
            respond(PeerResponse(200, [("Content-Type", "application/protobuf")], bytes: message))
        }
    }
}

extension TransportCore {
    /// Forwards lease requests to the leader, through its tunnel if it has one, and otherwise over HTTP at the end of
    /// this iteration of the event loop. No request waits for a batch to fill.
    func forward(_ requests: [ForwardedLeaseRequest]) {
        for request in requests {
            if let leader = peer(request.leader), leader.takesCalls {
                leader.tunnel.send(request)
                continue
            }
            if leaseRequests.isEmpty { eventLoop.assumeIsolated().execute { self.sendLeaseRequests() } }
            leaseRequests.append(request)
        }
    }

    private func sendLeaseRequests() {
        let requests = exchange(&leaseRequests, with: [])
        guard !isStopped, let leader = requests.last?.leader else { return }
        // Treat a leader that has not been probed yet as a Martlet, because a member that has just started gets a burst
        // of renewals before its first probe.
        let isEtcd = probes?.reportedAsMartlet[leader] == false
        var batch: [ForwardedLeaseRequest] = []
        for next in requests {
            guard !isEtcd, next.leader == leader, next.request.kind == .keepAlive else {
                forwardOverHTTP(next)
                continue
            }
            batch.append(next)
            if batch.count == PeerLimits.renewalsPerRequest { renew(exchange(&batch, with: []), at: leader) }
        }
        if !batch.isEmpty { renew(batch, at: leader) }
    }

    private func renew(_ batch: [ForwardedLeaseRequest], at leader: MemberID) {
        guard let peer = peer(leader), peer.renewalBatches < PeerLimits.renewalBatches else {
            for next in batch { forwardOverHTTP(next) }
            return
        }
        peer.renewalBatches += 1
        var message: [UInt8] = []
        for next in batch { Wire.appendVarintField(1, UInt64(bitPattern: next.request.lease.rawValue), to: &message) }
        post(message, to: "/martlet/renewals", at: peer) { [weak self] result in
            peer.renewalBatches -= 1
            guard let self, !isStopped else { return }
            guard case .success(let response) = result else { return retry(batch) }
            guard response.status == 200, let values = try? WireMessage(response.body).elements(1),
                values.count == batch.count
            else {
                // Fall back to single requests: etcd and Martlet 0.3.0 lack the batch route, and a proxy between the
                // members may not pass it.
                for next in batch { forwardOverHTTP(next) }
                return
            }
            var answers: [(number: UInt64, answer: LeaseResponse?)] = []
            var pending: [ForwardedLeaseRequest] = []
            for (next, value) in zip(batch, values.map { Int64(bitPattern: $0) }) {
                switch RenewalOutcome(rawValue: value) {
                case nil where value >= 0: answers.append((next.number, .alive(value)))
                case .notFound?: answers.append((next.number, .notFound))
                case .refused?, nil: answers.append((next.number, nil))
                case .pending?: pending.append(next)
                }
            }
            guard !answers.isEmpty else { return retry(batch) }
            report(.leasesAnswered(answers))
            // Retry the pending renewals as a batch of their own. Mixed with new renewals, they could stay pending
            // forever.
            if !pending.isEmpty { renew(pending, at: leader) }
        }
    }
}
