internal import Synchronization

/// The token of a client with a password, which all its calls share.
final class Tokens: Sendable {
    struct Token: Sendable {
        /// Nil while authentication is off.
        let text: String?
        fileprivate let issued: ContinuousClock.Instant = .now
        /// As counted when its log-in began.
        fileprivate let doubts: Int
    }

    private typealias Login = Task<Token, any Error>

    private struct State {
        var token: Token?
        var login: Login?
        var doubts: Int = 0
    }

    /// Calls that time out under load must not add a log-in each.
    private static let shortestLife: Duration = .seconds(10)

    private let state: Mutex<State> = Mutex(State())

    /// - Parameter needsQuorum: as a log-in does. Other calls do not wait to have a doubted token replaced.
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

    /// Without a log-in.
    var newest: Token? { state.withLock { $0.token } }

    func wasRefused(_ token: Token?) { state.withLock { if $0.token?.issued == token?.issued { $0.token = nil } } }

    /// A member does not refuse a token from before a restore: it waits for the token's index, which may never come.
    /// So a lost connection makes the client log in again.
    func doubt() { state.withLock { $0.doubts += 1 } }

    /// The same for a client behind a proxy, whose connection outlasts a restore.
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

    /// The log-in goes on for the other calls if this one is cancelled or out of time.
    private static func result(of login: Login, until deadline: ContinuousClock.Instant) async throws -> Token {
        let (results, sink) = AsyncThrowingStream<Token, any Error>.makeStream()
        Task { sink.yield(with: await login.result) }
        let timer = Task {
            // The log-in's own error says more, if it ends at the same time.
            try await Task.sleep(until: deadline + .milliseconds(20))
            sink.finish(throwing: ClientError(.timedOut, "context deadline exceeded while logging in"))
        }
        defer { timer.cancel() }
        for try await token in results { return token }
        throw CancellationError()
    }
}
