internal import GRPCCore
internal import MartletEtcdProto
internal import SwiftProtobuf

extension Connections {
    /// Runs the monitor and its probes, until it is cancelled.
    func runMonitor() async {
        let (requests, sink) = AsyncStream<Endpoint>.makeStream()
        monitor.start { sink.yield($0) }
        defer { monitor.stop() }
        await withDiscardingTaskGroup { group in
            for await endpoint in requests {
                group.addTask { self.monitor.record(await self.probe(endpoint), of: endpoint) }
            }
        }
    }

    /// Checks that a member serves clients, with a linearizable read and a member list. The list is needed because a
    /// member that is installing a snapshot holds it back, as it does new watches.
    private func probe(_ endpoint: Endpoint) async -> Monitor<Endpoint>.Answer {
        var metadata: Metadata = ["hasleader": "true"]
        // The probe sends a token, because Martlet refuses a call without a user at once, but checks permissions only
        // after it has caught up.
        let token: String? = if case .token(let text) = configuration.credentials { text } else { tokens.newest?.text }
        if let token { metadata.addString(token, forKey: "token") }
        let first: Attempt = Attempt(
            at: endpoint, metadata, until: .now + max(configuration.keepaliveTimeout.bounded, .seconds(1)),
            configuration, monitor: monitor, isUrgent: true)
        do {
            let range: Etcdserverpb_RangeResponse? = try await answer(
                to: "KV/Range",
                Etcdserverpb_RangeRequest.with {
                    $0.key = ByteString("health").data
                    $0.countOnly = true
                }, first)
            let list: Etcdserverpb_MemberListResponse? = try await answer(
                to: "Cluster/MemberList", Etcdserverpb_MemberListRequest.with { $0.linearizable = true },
                Attempt(following: first))
            endpoint.hasServed()
            // A gRPC proxy answers the member list itself and gives no term, so the read's term counts as well.
            return .serves(term: max(list?.header.raftTerm ?? 0, range?.header.raftTerm ?? 0))
        } catch {
            guard let status = RPCError(ofCall: error) else { return .fails }
            let verdict: AttemptFailure = AttemptFailure(status, from: endpoint.name)
            endpoint.hasFailed(callBegunAt: first.start, isSilent: verdict.isSilent)
            return verdict.isUnapplied ? .refuses : .fails
        }
    }

    /// Fetches the current raft term for the monitor, with a call that the member answers without its leader. A probe
    /// would not do: it would wait for a pending election and return the term after that election.
    func learnTerm(before attempt: Attempt) async throws {
        let _: Etcdserverpb_MemberListResponse? = try await answer(
            to: "Cluster/MemberList", Etcdserverpb_MemberListRequest(), Attempt(following: attempt))
        if monitor.knowsTerm { return }
        // A gRPC proxy's member list has no term. Status is only the fallback, because it may need the root role.
        let _: Etcdserverpb_StatusResponse? = try await answer(
            to: "Maintenance/Status", Etcdserverpb_StatusRequest(), Attempt(following: attempt))
    }

    /// Makes one call of a probe, and throws if the failure is specific to this member.
    /// - Returns: the response, or nil for a refusal that any member would give.
    private func answer<Response: Message>(to method: String, _ request: some Message, _ attempt: Attempt) async throws
        -> Response?
    {
        do { return try await attempt.unary(method, request) } catch let status as RPCError {
            guard AttemptFailure(status, from: "").remedy != .anotherMember else { throw status }
            return nil
        }
    }
}
