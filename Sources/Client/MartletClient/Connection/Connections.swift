internal import CoreMetrics
internal import GRPCCore
internal import Logging
internal import MartletEtcdProto
internal import SwiftProtobuf

/// What the copies of a client share. Makes the attempts of a call, and decides after each on the next.
package final class Connections: Sendable {
    private static let longestPause: Duration = .milliseconds(500)
    /// The pause of etcd's client. It does not grow: a call needs a gap between two changes of users or roles, and
    /// finds one sooner with more tries.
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
    /// Runs probes and renewals on the clock's event loop, ahead of other calls and without Swift's threads.
    let urgent: LoopExecutor.Urgent

    init(_ configuration: EtcdClient.Configuration, logger: Logger) throws {
        guard configuration.keepaliveInterval.map({ $0 > .zero && configuration.keepaliveTimeout > .zero }) ?? true,
            configuration.membershipInterval.map({ $0 > .zero }) ?? true
        else { throw ClientError(.configuration, "the times for keepalive and the membership must be above zero") }
        if case .token(let text) = configuration.credentials, !text.utf8.allSatisfy({ (0x21...0x7E).contains($0) }) {
            throw ClientError(.configuration, "the token has a space, a line break or another character that none has")
        }
        endpoints = try Endpoints(configuration, logger: logger) { [tokens] in tokens.doubt() }
        let executor: LoopExecutor = endpoints.all[0].executor
        urgent = executor.urgent
        clock = LoopClock(loop: executor.loop)
        monitor = Monitor(clock: clock) { [endpoints] in endpoints.all }
        renewals = Renewals(clock: clock)
        telemetry = Telemetry(configuration)
        self.configuration = configuration
        self.logger = logger
    }

    func run() async {
        guard lifetime.begin() else { return logger.error("a client runs only once") }
        // In tasks of their own, which the caller's cancellation does not reach.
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
                    .repeatable, within: backgroundTimeout, at: nil
                ) {
                    try await $0.unary(
                        "Cluster/MemberList", Etcdserverpb_MemberListRequest.with { $0.linearizable = true })
                }
                endpoints.follow(list.members.filter { !$0.isLearner }.flatMap(\.clientUrls))
            } catch {
                if !lifetime.isStopped { logger.warning("cannot list the members", metadata: ["error": "\(error)"]) }
            }
        } while (try? await Task.sleep(for: interval.bounded)) != nil
    }

    /// The time for calls that the client makes by itself.
    var backgroundTimeout: Duration { max(configuration.timeout, configuration.keepaliveTimeout, .seconds(1)) }

    var canLogIn: Bool { if case .password = configuration.credentials { true } else { false } }

    /// A signed token carries its auth revision, so one that the client was given stays stale.
    private var hasFixedToken: Bool { if case .token = configuration.credentials { true } else { false } }

    /// Makes attempts until one succeeds, one fails for good, or the time is over.
    /// - Parameter firstLimit: for the first attempt of a call that a member can lose while it serves others, if there
    ///   are other endpoints. It doubles after each attempt that has used it up.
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
            var metadata: Metadata = kind.needsLeader ? ["hasleader": "true"] : [:]
            telemetry.propagate(into: &metadata)
            let token = isAnonymous ? nil : try await identify(&metadata, for: kind, until: deadline)
            try Task.checkCancellation()
            if last != nil, !isAnonymous { telemetry.retries.increment() }
            // In the end a member that is very slow is better than those that refuse.
            let avoidsSilent: Bool = kind == .change || deadline - .now > timeout.bounded / 2
            let endpoint: Endpoint = pinned ?? successor.take() ?? endpoints.next(avoidsSilent: avoidsSilent)
            let attempt = Attempt(
                at: endpoint, metadata, until: limit.map { min(deadline, .now + $0) } ?? deadline, configuration,
                monitor: monitor,
                monitoring: hasChoice && kind != .maintenance
                    ? Attempt.Monitoring(kind: kind, probeTimeout: probeTimeout) : nil,
                isUrgent: isUrgent)
            let verdict: Verdict
            do {
                let result = try await body(attempt)
                // A member without a leader, or in quarantine, answers some calls, too. After a move, the response may
                // be another member's.
                if kind.needsLeader, !hasMoved { endpoint.hasServed() }
                return result
            } catch {
                if let move = error as? Monitor<Endpoint>.Move {
                    // A read that keeps each member from serving must not reach them all in a row.
                    successor = move.successor
                    hasMoved = true
                    probeTimeout *= 3
                    if successor === endpoint { continue }
                }
                verdict = try classify(error, of: attempt, kind, token)
            }
            // The last attempt may have had no time; the one before it knows why there was no other result.
            if verdict.error.code != .timedOut || last == nil { last = verdict.error }
            if verdict.error.isOldAuthRevision, !hasFixedToken {
                // Each change of a user or a role makes etcd's signed tokens stale. It also fails the calls that are
                // under way, even those whose user a certificate names.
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

    /// - Throws: the call's error if there must be no further attempt.
    private func classify(_ error: any Error, of attempt: Attempt, _ kind: CallKind, _ token: Tokens.Token?) throws
        -> Verdict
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
        // Others are the caller's own.
        guard let status = RPCError(ofCall: error) else { throw error }
        var verdict = Verdict(status, from: endpoint.name)
        // Authentication was off at the log-in, so the server has judged the call by the client's certificate.
        if verdict.error.code == .permissionDenied, let token, token.text == nil { verdict.remedy = .newToken }
        if verdict.remedy == .anotherMember {
            if !endpoint.isSuspect {
                logger.debug(
                    "avoiding an endpoint", metadata: ["endpoint": "\(endpoint.name)", "error": "\(verdict.error)"])
            }
            // A stream has worked for most of its time.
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

    /// - Returns: the token, if the client can get another one.
    private func identify(_ metadata: inout Metadata, for kind: CallKind, until deadline: ContinuousClock.Instant)
        async throws -> Tokens.Token?
    {
        switch configuration.credentials {
        case nil: return nil
        case .token(let text):
            metadata.addString(text, forKey: "token")
            return nil
        case .password(let user, let password):
            let token = try await tokens.current(until: deadline, needsQuorum: kind.needsLeader) {
                try await self.logIn(user, password, within: max(deadline - .now, self.configuration.timeout))
            }
            if let text = token.text { metadata.addString(text, forKey: "token") }
            return token
        }
    }

    /// - Returns: nil while authentication is off.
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
