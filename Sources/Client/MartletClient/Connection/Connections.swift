internal import CoreMetrics
internal import Logging
internal import MartletEtcdProto
internal import SwiftProtobuf

/// The state that all copies of an `EtcdClient` share: endpoints, auth tokens, health checks and lease renewals. Calls
/// go through `attempting`, which picks an endpoint for each attempt and decides whether to retry.
package final class Connections: Sendable {
    private static let longestPause: Duration = .milliseconds(500)
    /// The pause before retrying a call that failed on an old auth revision. etcd's client uses the same value. The
    /// pause never grows: the call succeeds only between two changes of users or roles, and frequent retries find such
    /// a gap sooner.
    private static let pauseAfterOldAuthRevision: Duration = .milliseconds(25)
    private static let reminderInterval: Duration = .seconds(10)

    let endpoints: Endpoints
    let configuration: EtcdClient.Configuration
    let logger: Logger
    let telemetry: Telemetry
    let renewals: Renewals
    let lifetime: Lifetime = Lifetime()
    let tokens: Tokens = Tokens()
    let monitor: Monitor<Endpoint>
    let clock: any ClientClock
    /// The executor for health checks and lease renewals. It runs them on an event loop, so they do not depend on
    /// Swift's thread pool.
    let urgent: LoopExecutor

    init(_ configuration: EtcdClient.Configuration, logger: Logger) throws {
        guard configuration.keepaliveInterval.map({ $0 > .zero && configuration.keepaliveTimeout > .zero }) ?? true,
            configuration.membershipInterval.map({ $0 > .zero }) ?? true
        else { throw ClientError(.configuration, "the times for keepalive and the membership must be above zero") }
        if case .token(let text) = configuration.credentials, !text.utf8.allSatisfy({ (0x21...0x7E).contains($0) }) {
            throw ClientError(.configuration, "the token has a space, a line break or another character that none has")
        }
        endpoints = try Endpoints(configuration, logger: logger) { [tokens] in tokens.doubt() }
        urgent = endpoints.all[0].route.executor
        clock = LoopClock(loop: urgent.loop)
        monitor = Monitor(clock: clock) { [endpoints] in endpoints.all }
        renewals = Renewals(clock: clock)
        telemetry = Telemetry(configuration)
        self.configuration = configuration
        self.logger = logger
    }

    func run() async {
        guard lifetime.begin() else { return logger.error("a client runs only once") }
        // The connections run in an unstructured task, so that they outlive the caller's cancellation.
        let connections = Task {
            await withDiscardingTaskGroup { group in
                group.addTask { await self.endpoints.run() }
                group.addTask(executorPreference: self.urgent) { await self.runMonitor() }
                group.addTask { await self.followMembership() }
            }
        }
        try? await Latch().wait()
        let reminder = Task {
            while (try? await Task.sleep(for: Self.reminderInterval)) != nil {
                logger.warning("the client cannot stop: a cancelled holder of a lease or a lock has not returned")
            }
        }
        _ = await Task { try await lifetime.stop() }.result
        reminder.cancel()
        connections.cancel()
        await connections.value
    }

    private func followMembership() async {
        guard let interval = configuration.membershipInterval else { return }
        repeat {
            do {
                let list: Etcdserverpb_MemberListResponse = try await attempting(
                    .retryable, within: backgroundTimeout, at: nil
                ) {
                    try await $0.unary(
                        "Cluster/MemberList", Etcdserverpb_MemberListRequest.with { $0.linearizable = true })
                }
                // Learners are left out, because they may be at a distant site, and those of etcd refuse calls.
                endpoints.follow(list.members.filter { !$0.isLearner }.flatMap(\.clientUrls))
            } catch {
                if !lifetime.isStopped { logger.warning("cannot list the members", metadata: ["error": "\(error)"]) }
            }
        } while (try? await Task.sleep(for: interval.bounded)) != nil
    }

    /// The timeout of the calls that the client makes in the background.
    var backgroundTimeout: Duration { max(configuration.timeout, configuration.keepaliveTimeout, .seconds(1)) }

    var canLogIn: Bool { if case .password = configuration.credentials { true } else { false } }

    /// Whether the client was configured with a token instead of a password. A signed token contains its auth revision,
    /// so once it is stale, retrying with it cannot succeed.
    private var hasFixedToken: Bool { if case .token = configuration.credentials { true } else { false } }

    /// Runs `body` with new attempts until one succeeds, one fails permanently, or the timeout expires.
    /// - Parameter firstLimit: a shorter timeout for the first attempt. Use it for a call that an otherwise healthy
    ///   member may never answer. It applies only if there are other endpoints, and doubles after each attempt that
    ///   times out.
    func attempting<Result>(
        _ kind: CallKind, within timeout: Duration, at pinned: Endpoint?, isAnonymous: Bool = false,
        firstLimit: Duration? = nil, isUrgent: Bool = false,
        _ body: (Attempt) async throws -> Result
    ) async throws -> Result {
        let deadline: ContinuousClock.Instant = .now + timeout.bounded
        var pause: Duration = .milliseconds(10)
        var logins = 0
        var failures = 0
        var last: ClientError?
        let hasChoice: Bool = pinned == nil && endpoints.hasChoice
        var limit: Duration? = hasChoice ? firstLimit : nil
        var probeTimeout: Duration = Monitor<Endpoint>.probeTimeout(within: timeout.bounded)
        var successor: Endpoint?
        var hasMoved = false
        while true {
            try Task.checkCancellation()
            guard !lifetime.isStopped else { throw Lifetime.stopped }
            guard ContinuousClock.now < deadline else {
                let cause: String = last.map { "; last error: \($0)" } ?? ""
                throw ClientError(.timedOut, "context deadline exceeded" + cause, answer: last?.answer)
            }
            var metadata: Metadata = Metadata(needsLeader: kind.needsLeader)
            telemetry.propagate(into: &metadata)
            let token = isAnonymous ? nil : try await identify(&metadata, for: kind, until: deadline)
            try Task.checkCancellation()
            if last != nil, !isAnonymous { telemetry.retries.increment() }
            // Members that do not respond are avoided at first. In the second half of the timeout, a call that is safe
            // to retry tries them too: a very slow member is a better bet than one that refuses the call.
            let avoidsSilent: Bool = kind == .change || deadline - .now > timeout.bounded / 2
            let endpoint: Endpoint = pinned ?? successor.take() ?? endpoints.next(avoidsSilent: avoidsSilent)
            let attempt = Attempt(
                at: endpoint, metadata, until: limit.map { min(deadline, .now + $0) } ?? deadline, configuration,
                monitor: monitor,
                monitoring: hasChoice && kind != .maintenance
                    ? Attempt.Monitoring(kind: kind, probeTimeout: probeTimeout) : nil,
                isUrgent: isUrgent)
            let verdict: AttemptFailure
            do {
                let result = try await body(attempt)
                // Only a call that needs a leader proves the endpoint healthy. Other calls are answered even by a
                // member that has no leader or is quarantined for divergent data. A call that has failed over proves
                // nothing, because the response may come from another member.
                if kind.needsLeader, !hasMoved { endpoint.hasServed() }
                return result
            } catch {
                if let move = error as? Monitor<Endpoint>.Move {
                    // The call waits longer before each further failover. Otherwise a read that stalls its member would
                    // stall all members in quick succession.
                    successor = move.successor
                    hasMoved = true
                    probeTimeout *= 3
                    if successor === endpoint { continue }
                }
                verdict = try classify(error, of: attempt, kind, token)
            }
            // A timeout does not replace an earlier error, because the last attempt may simply have had no time left.
            if verdict.error.code != .timedOut || last == nil { last = verdict.error }
            if verdict.error.isOldAuthRevision, !hasFixedToken {
                // Each change of a user or a role makes etcd's signed tokens stale. The change also fails the calls in
                // flight, even those that authenticate with a certificate.
                tokens.wasRefused(token)
                let wait: Duration = Self.pauseAfterOldAuthRevision * Double.random(in: 0.5...1)
                try await Task.sleep(until: min(deadline, .now + wait))
                continue
            }
            if verdict.remedy == .newToken {
                guard token != nil, logins < 5 else { throw verdict.error }
                logins += 1
                tokens.wasRefused(token)
                continue
            }
            if verdict.error.code == .timedOut { limit = limit.map { ($0 * 2).bounded } }
            failures += 1
            if verdict.error.code == .refused, !hasChoice || failures >= endpoints.all.count { throw verdict.error }
            guard pinned != nil || failures % endpoints.all.count == 0 else { continue }
            try await Task.sleep(until: min(deadline, .now + pause * Double.random(in: 0.5...1)))
            pause = min(pause * 2, Self.longestPause)
        }
    }

    /// Classifies the error of a failed attempt, and updates the health of its endpoint.
    /// - Throws: the call's final error, if the call must not be retried.
    private func classify(_ error: any Error, of attempt: Attempt, _ kind: CallKind, _ token: Tokens.Token?) throws
        -> AttemptFailure
    {
        let stage = attempt.end()
        let endpoint = attempt.endpoint
        let mayHaveChanged: Bool = kind == .change && (stage == .sent || stage == .delivered)
        func failure(_ error: ClientError, isUnapplied: Bool = false) -> ClientError {
            var error: ClientError = error
            error.isOutcomeUnknown = mayHaveChanged && !isUnapplied
            return error
        }
        if Task.isCancelled {
            throw mayHaveChanged ? failure(ClientError(.cancelled, "the call was cancelled")) : CancellationError()
        }
        if lifetime.isStopped { throw failure(Lifetime.stopped) }
        // An error that is not from gRPC comes from the caller's own code, and is passed on unchanged.
        guard let status = CallError(ofCall: error) else { throw error }
        var verdict = AttemptFailure(status, from: endpoint.name)
        // A token without text means that authentication was off when the client logged in. The server then checked
        // this call against the client's certificate, so a new login may help.
        if verdict.error.code == .permissionDenied, let token, token.text == nil { verdict.remedy = .newToken }
        if verdict.remedy == .anotherMember {
            if !endpoint.isSuspect {
                logger.debug(
                    "avoiding an endpoint", metadata: ["endpoint": "\(endpoint.name)", "error": "\(verdict.error)"])
            }
            // If a stream has delivered responses, its endpoint counts as failing from now on, not from the start of
            // the stream.
            endpoint.hasFailed(callBegunAt: stage == .delivered ? .now : attempt.start, isSilent: verdict.isSilent)
            endpoints.warnIfAllFail(after: verdict.error)
            monitor.wake()
        } else if kind.needsLeader {
            endpoint.hasServed()
        }
        if verdict.error.code == .timedOut { tokens.hasTimedOut(token) }
        guard verdict.remedy != .none, stage != .delivered, !mayHaveChanged || verdict.isUnapplied else {
            throw failure(verdict.error, isUnapplied: verdict.isUnapplied)
        }
        return verdict
    }

    /// Adds the client's token to `metadata`, logging in first if necessary.
    /// - Returns: the token, if it came from a login and so can be replaced.
    private func identify(_ metadata: inout Metadata, for kind: CallKind, until deadline: ContinuousClock.Instant)
        async throws -> Tokens.Token?
    {
        switch configuration.credentials {
        case nil: return nil
        case .token(let text):
            metadata.token = text
            return nil
        case .password(let user, let password):
            let token = try await tokens.current(until: deadline, needsQuorum: kind.needsLeader) {
                try await self.logIn(user, password, within: max(deadline - .now, self.configuration.timeout))
            }
            metadata.token = token.text
            return token
        }
    }

    /// Logs in and returns the new token, or nil if authentication is off.
    private func logIn(_ user: String, _ password: String, within timeout: Duration) async throws -> String? {
        let request = Etcdserverpb_AuthenticateRequest.with {
            $0.name = user
            $0.password = password
        }
        do {
            let response: Etcdserverpb_AuthenticateResponse = try await attempting(
                .local, within: timeout, at: nil, isAnonymous: true, firstLimit: .seconds(1)
            ) { try await $0.unary("Auth/Authenticate", request) }
            return response.token
        } catch let error as ClientError where error.answer == .authNotEnabled {
            return nil
        }
    }
}
