internal import GRPCCore
internal import Logging
internal import MartletEtcdProto
internal import SwiftProtobuf
internal import Synchronization

/// The endpoints of a client and its token: chooses a member for each attempt of a call, and decides on the next.
package final class Connections: Sendable {
    private enum Phase: UInt8, AtomicRepresentable { case made, running, stopped }

    /// A log-in, which all calls share. Its result is nil while authentication is off.
    private typealias Login = Task<String?, any Error>

    private static let probeInterval: Duration = .seconds(1)
    private static let longestPause: Duration = .milliseconds(500)

    let endpoints: [Endpoint]
    let logger: Logger
    private let configuration: EtcdClient.Configuration
    private let phase: Atomic<Phase> = Atomic(.made)
    private let turn: Atomic<Int> = Atomic(Int.random(in: 0..<1 << 16))
    private let login: Mutex<Login?> = Mutex(nil)
    /// The result of the last log-in, to be had without waiting.
    private let finished: Mutex<(login: Login, token: String?)?> = Mutex(nil)

    init(_ configuration: EtcdClient.Configuration, logger: Logger) throws {
        guard !configuration.endpoints.isEmpty else { throw ClientError(.configuration, "no endpoint") }
        endpoints = try configuration.endpoints.map { try Endpoint($0, configuration) }
        self.configuration = configuration
        self.logger = logger
    }

    func run() async {
        guard phase.compareExchange(expected: .made, desired: .running, ordering: .relaxed).exchanged else {
            return logger.error("a client runs only once")
        }
        await withTaskCancellationHandler {
            await withDiscardingTaskGroup { group in
                for endpoint in endpoints {
                    group.addTask { try? await endpoint.grpc.runConnections() }
                    if endpoints.count > 1 { group.addTask { await self.probe(endpoint) } }
                }
            }
        } onCancel: {
            phase.store(.stopped, ordering: .relaxed)
            // Fails the calls that wait for a connection.
            for endpoint in endpoints { endpoint.grpc.beginGracefulShutdown() }
        }
    }

    /// Finds out when a suspect endpoint is back, so that no call has to.
    private func probe(_ endpoint: Endpoint) async {
        while (try? await Task.sleep(for: Self.probeInterval)) != nil {
            guard endpoint.health == .suspect else { continue }
            // Any answer but an error of the member will do; a read without a key is refused.
            let _: Etcdserverpb_RangeResponse? = try? await attempting(
                .repeatable, within: Self.probeInterval, at: endpoint, isAnonymous: true
            ) { try await $0.unary("KV/Range", Etcdserverpb_RangeRequest()) }
        }
    }

    /// Makes attempts until one succeeds, one fails for good, or the time is over.
    func attempting<Result>(
        _ kind: CallKind, within timeout: Duration, at pinned: Endpoint?, isAnonymous: Bool = false,
        _ body: (Attempt) async throws -> Result
    ) async throws -> Result {
        let deadline: ContinuousClock.Instant = .now + min(timeout, .seconds(1 << 30))
        var (pause, renewals, failures): (Duration, Int, Int) = (.milliseconds(10), 0, 0)
        var last: ClientError?
        while true {
            try Task.checkCancellation()
            guard phase.load(ordering: .relaxed) != .stopped else {
                throw ClientError(.stopped, "the client has stopped")
            }
            guard ContinuousClock.now < deadline else {
                throw ClientError(.timedOut, "context deadline exceeded" + (last.map { "; last error: \($0)" } ?? ""))
            }
            var metadata: Metadata = kind == .local ? [:] : ["hasleader": "true"]
            let used: Login? = isAnonymous ? nil : currentLogin(within: deadline - .now)
            if let token = try await token(of: used, until: deadline) { metadata.addString(token, forKey: "token") }
            let endpoint: Endpoint = pinned ?? next()
            let attempt: Attempt = Attempt(at: endpoint, metadata, until: deadline, configuration)
            let verdict: Verdict
            do {
                let result: Result = try await body(attempt)
                endpoint.health = .sound
                return result
            } catch {
                verdict = try judge(error, of: attempt, kind, at: endpoint)
            }
            // The last attempt may have had no time; the one before it knows why there was no other result.
            if verdict.error.code != .timedOut || last == nil { last = verdict.error }
            if verdict.remedy == .newToken {
                // Each change of a user or a role makes signed tokens stale.
                guard case .password = configuration.credentials, !isAnonymous, renewals < 5 else {
                    throw verdict.error
                }
                renewals += 1
                forget(used)
                continue
            }
            failures += 1
            guard pinned != nil || failures % endpoints.count == 0 else { continue }
            try await Task.sleep(until: min(deadline, .now + pause * Double.random(in: 0.5...1)))
            pause = min(pause * 2, Self.longestPause)
        }
    }

    /// - Throws: the call's error if there must be no further attempt.
    private func judge(_ error: any Error, of attempt: Attempt, _ kind: CallKind, at endpoint: Endpoint) throws
        -> Verdict
    {
        let stage: Attempt.Stage = attempt.end()
        let mayHaveChanged: Bool = kind == .change && (stage == .sent || stage == .delivered)
        func failure(_ error: ClientError, isUnapplied: Bool = false) -> ClientError {
            var error: ClientError = error
            error.isOutcomeUnknown = mayHaveChanged && !isUnapplied
            return error
        }
        if Task.isCancelled {
            throw mayHaveChanged ? failure(ClientError(.cancelled, "the call was cancelled")) : CancellationError()
        }
        if phase.load(ordering: .relaxed) == .stopped { throw failure(ClientError(.stopped, "the client has stopped")) }
        // Others are the caller's own.
        guard let status = error as? RPCError else { throw error }
        let verdict: Verdict = Verdict(status, from: endpoint.name)
        if verdict.remedy == .anotherMember, endpoint.health != .suspect {
            logger.debug(
                "avoiding an endpoint", metadata: ["endpoint": "\(endpoint.name)", "error": "\(verdict.error)"])
        }
        endpoint.health = verdict.remedy == .anotherMember ? .suspect : .sound
        guard verdict.remedy != .none, stage != .delivered, !mayHaveChanged || verdict.isUnapplied else {
            throw failure(verdict.error, isUnapplied: verdict.isUnapplied)
        }
        return verdict
    }

    private func next() -> Endpoint {
        let turn: Int = turn.wrappingAdd(1, ordering: .relaxed).oldValue & .max
        if endpoints.count == 1 { return endpoints[0] }
        let usable: [Endpoint] = endpoints.filter { $0.health != .suspect }
        return usable.isEmpty ? endpoints[turn % endpoints.count] : usable[turn % usable.count]
    }

    // MARK: Tokens

    private func currentLogin(within timeout: Duration) -> Login? {
        guard let credentials = configuration.credentials else { return nil }
        return login.withLock { login in
            let current: Login =
                login ?? Task { try await logIn(credentials, within: max(timeout, configuration.timeout)) }
            login = current
            return current
        }
    }

    private func forget(_ used: Login?) { login.withLock { if $0 == used { $0 = nil } } }

    private func logIn(_ credentials: EtcdClient.Credentials, within timeout: Duration) async throws -> String? {
        switch credentials {
        case .token(let token): return token
        case .password(let user, let password):
            let request: Etcdserverpb_AuthenticateRequest = .with { ($0.name, $0.password) = (user, password) }
            do {
                let response: Etcdserverpb_AuthenticateResponse = try await attempting(
                    .local, within: timeout, at: nil, isAnonymous: true
                ) { try await $0.unary("Auth/Authenticate", request) }
                return response.token
            } catch let error as ClientError where error.message.contains("authentication is not enabled") {
                return nil
            }
        }
    }

    /// Waits for a log-in, which goes on for the other calls if this one is cancelled or out of time.
    private func token(of login: Login?, until deadline: ContinuousClock.Instant) async throws -> String? {
        guard let login else { return nil }
        if let known = finished.withLock({ $0?.login == login ? $0 : nil }) { return known.token }
        let (results, sink):
            (AsyncThrowingStream<String?, any Error>, AsyncThrowingStream<String?, any Error>.Continuation) =
                AsyncThrowingStream.makeStream()
        Task {
            do {
                let token: String? = try await login.value
                finished.withLock { $0 = (login, token) }
                sink.yield(token)
            } catch {
                forget(login)
                sink.finish(throwing: error)
            }
        }
        let timer: Task<Void, any Error> = Task {
            // The log-in's own error says more, if it ends at the same time.
            try await Task.sleep(until: deadline + .milliseconds(20))
            sink.finish(throwing: ClientError(.timedOut, "context deadline exceeded while logging in"))
        }
        defer { timer.cancel() }
        for try await token in results { return token }
        throw CancellationError()
    }
}
