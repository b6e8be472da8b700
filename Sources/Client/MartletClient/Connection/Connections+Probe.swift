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

    /// Asks a member for what a client would: a linearizable read, and the members, which it holds back, like new
    /// watches, while it installs a snapshot.
    private func probe(_ endpoint: Endpoint) async -> Monitor<Endpoint>.Answer {
        var metadata: Metadata = ["hasleader": "true"]
        // Martlet refuses a call without a user at once, and one without a permission after it has caught up.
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
            // A gRPC proxy lists the members itself, without a term.
            return .serves(term: max(list?.header.raftTerm ?? 0, range?.header.raftTerm ?? 0))
        } catch {
            guard let status = RPCError(ofCall: error) else { return .fails }
            let verdict: Verdict = Verdict(status, from: endpoint.name)
            endpoint.hasFailed(callBegunAt: first.start, isSilent: verdict.isSilent)
            return verdict.isUnapplied ? .refuses : .fails
        }
    }

    /// Shows the monitor the present term, by a call that the attempt's member answers without its leader. A probe
    /// would wait for an election that is due, and bring the term after it.
    func learnTerm(before attempt: Attempt) async throws {
        let _: Etcdserverpb_MemberListResponse? = try await answer(
            to: "Cluster/MemberList", Etcdserverpb_MemberListRequest(), Attempt(following: attempt))
        if monitor.knowsTerm { return }
        // A gRPC proxy's list has no term. The status is the second choice, because it may need the role root.
        let _: Etcdserverpb_StatusResponse? = try await answer(
            to: "Maintenance/Status", Etcdserverpb_StatusRequest(), Attempt(following: attempt))
    }

    /// - Returns: nil for a refusal that any member would give.
    private func answer<Response: Message>(to method: String, _ request: some Message, _ attempt: Attempt) async throws
        -> Response?
    {
        do { return try await attempt.unary(method, request) } catch let status as RPCError {
            guard Verdict(status, from: "").remedy != .anotherMember else { throw status }
            return nil
        }
    }
}
