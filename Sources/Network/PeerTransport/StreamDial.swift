/// The state machine that keeps one incoming raft stream connected: it dials the peer, and dials again after a failure,
/// as long as the peer is a member. The caller performs the returned actions by opening sockets and setting timers.
package struct StreamDial: Sendable {
    package enum State: Equatable, Sendable {
        case idle
        /// The request for the stream is in flight. `attempt` numbers the dials, so that a late response to an earlier
        /// one is ignored.
        case dialling(attempt: Int)
        case attached(attempt: Int)
        /// The last dial has failed or the stream was lost. The next dial follows after a pause.
        case waiting(attempt: Int)
        case stopped
    }

    package enum Action: Equatable, Sendable {
        case nothing
        case dial(attempt: Int)
        /// Dial again after the redial interval.
        case wait(attempt: Int)
        /// Close the connection.
        case close
    }

    package private(set) var state = State.idle

    package init() {}

    package var isAttached: Bool {
        if case .attached = state { true } else { false }
    }

    package mutating func start() -> Action {
        guard case .idle = state else { return .nothing }
        return dial(1)
    }

    private mutating func dial(_ attempt: Int) -> Action {
        state = .dialling(attempt: attempt)
        return .dial(attempt: attempt)
    }

    /// Records that the peer has accepted the request for the stream.
    package mutating func accepted(_ attempt: Int) {
        guard state == .dialling(attempt: attempt) else { return }
        state = .attached(attempt: attempt)
    }

    /// Records that the dial has failed or was refused, or that the stream is lost. Reports about earlier attempts are
    /// ignored.
    package mutating func lost(_ attempt: Int) -> Action {
        guard state == .dialling(attempt: attempt) || state == .attached(attempt: attempt) else { return .nothing }
        state = .waiting(attempt: attempt)
        return .wait(attempt: attempt)
    }

    /// Records that the pause after a failed dial or a lost stream is over, and starts the next attempt.
    package mutating func waited(_ attempt: Int) -> Action {
        guard state == .waiting(attempt: attempt) else { return .nothing }
        return dial(attempt + 1)
    }

    package mutating func stop() -> Action {
        defer { state = .stopped }
        switch state {
        case .dialling, .attached: return .close
        case .idle, .waiting, .stopped: return .nothing
        }
    }
}
