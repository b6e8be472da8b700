internal import Synchronization

/// Lets the attempts of one call run concurrently, and delivers the first response. The member that a call has failed
/// over from may still answer first, so a failover never makes a call slower.
final class Hedge: Sendable {
    private struct State {
        var response: [UInt8]?
        var newest: SingleResponse?
        var left: [Call] = []
    }

    private let state: Mutex<State> = Mutex(State())

    /// Registers the receiver of the newest attempt, which then gets a response to any of the call's attempts.
    func add(_ receiver: SingleResponse) {
        let response: [UInt8]? = state.withLock { state in
            state.newest = receiver
            return state.response
        }
        if let response { receiver.resolve(.success(response)) }
    }

    func succeed(_ response: [UInt8]) {
        state.withLock { state in
            state.response = response
            return state.newest
        }?.resolve(.success(response))
    }

    /// Keeps the request of an earlier attempt in flight until the whole call ends.
    func keep(_ call: Call) { state.withLock { $0.left.append(call) } }

    /// Cancels the earlier attempts, and releases the receivers, each of which refers to this hedge.
    func end() {
        let left: [Call] = state.withLock { state in
            defer { state = State() }
            return state.left
        }
        for call in left { call.cancel() }
    }
}
