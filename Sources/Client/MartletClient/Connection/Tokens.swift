internal import Synchronization

/// Caches the auth token of a client that has a password. All calls share the token, and at most one login is in
/// flight.
final class Tokens: Sendable {
    struct Token: Sendable {
        /// The token to send; nil if authentication was off at login.
        let text: String?
        fileprivate let issued: ContinuousClock.Instant = .now
        /// The value of `State.doubts` when the login began. If that counter has grown since, the token may be stale.
        fileprivate let doubts: Int
    }

    private typealias Login = Task<Token, any Error>

    private struct State {
        var token: Token?
        var login: Login?
        var doubts: Int = 0
    }

    /// The minimum age of a token before a timeout triggers a new login. Without it, every call that times out under
    /// load would add a login.
    private static let shortestLife: Duration = .seconds(10)

    private let state: Mutex<State> = Mutex(State())

    /// Returns the token for a call, logging in first if there is none or if the cached one may be stale.
    /// - Parameter needsQuorum: whether the call needs a quorum, as a login does. Other calls use a possibly stale
    ///   token rather than wait for its replacement.
    func current(
        until deadline: ContinuousClock.Instant, needsQuorum: Bool,
        logIn: @escaping @Sendable () async throws -> String?
    ) async throws -> Token {
        enum Step { case use(Token), await(Login, former: Token?) }
        let step = state.withLock { state -> Step in
            if let token = state.token, token.doubts == state.doubts { return .use(token) }
            let login = state.login ?? begin(logIn, doubts: state.doubts)
            state.login = login
            return .await(login, former: state.token)
        }
        switch step {
        case .use(let token): return token
        case .await(let login, nil): return try await Self.result(of: login, until: deadline)
        case .await(let login, let former?):
            guard needsQuorum else { return former }
            return (try? await Self.result(of: login, until: .now + (deadline - .now) / 2)) ?? former
        }
    }

    /// The cached token, if any. Reading it never starts a login.
    var newest: Token? { state.withLock { $0.token } }

    func wasRefused(_ token: Token?) { state.withLock { if $0.token?.issued == token?.issued { $0.token = nil } } }

    /// Marks the token as possibly stale after a lost connection, so that the client logs in again. A member does not
    /// refuse a token from before a restore: it waits for the token's raft index, which may never come.
    func doubt() { state.withLock { $0.doubts += 1 } }

    /// Marks the token as possibly stale after a call has timed out. This detects a restore for a client behind a
    /// proxy, whose connection survives the restore.
    func hasTimedOut(_ token: Token?) {
        guard let token, ContinuousClock.now - token.issued >= Self.shortestLife else { return }
        state.withLock { if $0.doubts == token.doubts { $0.doubts += 1 } }
    }

    private func begin(_ logIn: @escaping @Sendable () async throws -> String?, doubts: Int) -> Login {
        Task {
            defer { state.withLock { $0.login = nil } }
            let token = Token(text: try await logIn(), doubts: doubts)
            state.withLock { $0.token = token }
            return token
        }
    }

    /// Waits for a login until the deadline. The login continues for other calls if this caller is cancelled or times
    /// out.
    private static func result(of login: Login, until deadline: ContinuousClock.Instant) async throws -> Token {
        let (results, sink) = AsyncThrowingStream<Token, any Error>.makeStream()
        Task { sink.yield(with: await login.result) }
        let timer = Task {
            // The timer fires slightly late, so that the login's more specific error wins if both end at the same time.
            try await Task.sleep(until: deadline + .milliseconds(20))
            sink.finish(throwing: ClientError(.timedOut, "context deadline exceeded while logging in"))
        }
        defer { timer.cancel() }
        for try await token in results { return token }
        throw CancellationError()
    }
}
