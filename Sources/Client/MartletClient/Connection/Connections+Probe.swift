internal import MartletEtcdProto
internal import SwiftProtobuf

extension Connections {
    /// Runs the health checks of members that `Monitor` requests, until the task is cancelled.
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

    /// Checks that a member serves clients, by making a linearizable read and requesting the member list. The read
    /// alone is not enough: a member that is installing a raft snapshot delays member lists and new watches.
    private func probe(_ endpoint: Endpoint) async -> Monitor<Endpoint>.Answer {
        var metadata: Metadata = Metadata(needsLeader: true)
        // The health check sends the auth token. Without a user, Martlet would refuse the read at once. With one, it
        // first catches up with the leader, and only then checks permissions.
        metadata.token = if case .token(let text) = configuration.credentials { text } else { tokens.newest?.text }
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
            // A gRPC proxy answers a member list request itself, without a raft term. So the term is also taken from
            // the range response.
            return .serves(term: max(list?.header.raftTerm ?? 0, range?.header.raftTerm ?? 0))
        } catch {
            guard let status = CallError(ofCall: error) else { return .fails }
            let verdict: AttemptFailure = AttemptFailure(status, from: endpoint.name)
            endpoint.hasFailed(callBegunAt: first.start, isSilent: verdict.isSilent)
            return verdict.isUnapplied ? .refuses : .fails
        }
    }

    /// Fetches the current raft term, so that the client can detect a later election. The member must answer without
    /// its leader: a linearizable call would wait for a pending election, and return the term after that election.
    func learnTerm(before attempt: Attempt) async throws {
        let _: Etcdserverpb_MemberListResponse? = try await answer(
            to: "Cluster/MemberList", Etcdserverpb_MemberListRequest(), Attempt(following: attempt))
        if monitor.knowsTerm { return }
        // A gRPC proxy's member list has no raft term, so ask for the status. That call is not tried first, because it
        // may need the root role.
        let _: Etcdserverpb_StatusResponse? = try await answer(
            to: "Maintenance/Status", Etcdserverpb_StatusRequest(), Attempt(following: attempt))
    }

    /// Makes one call as part of a member's health check, and throws if the call fails for a reason specific to that
    /// member.
    /// - Returns: the response, or nil for a refusal that any member would give.
    private func answer<Response: Message>(to method: String, _ request: some Message, _ attempt: Attempt) async throws
        -> Response?
    {
        do { return try await attempt.unary(method, request) } catch let status as CallError {
            guard AttemptFailure(status, from: "").remedy != .anotherMember else { throw status }
            return nil
        }
    }
}
