internal import NIOCore
internal import Synchronization

/// The attempts of one call that run side by side; the first response counts. A member that the call has left may
/// still be the first to answer, so a move never makes a call slower.
final class Hedge: Sendable {
    private struct State {
        var response: [UInt8]?
        var newest: EventLoopPromise<[UInt8]>?
        var left: [Task<Void, Never>] = []
    }

    private let state: Mutex<State> = Mutex(State())

    /// The promise of the newest attempt gets the response of any.
    func add(_ promise: EventLoopPromise<[UInt8]>) {
        let response: [UInt8]? = state.withLock { state in
            state.newest = promise
            return state.response
        }
        if let response { promise.succeed(response) }
    }

    func succeed(_ response: [UInt8]) {
        state.withLock { state in
            state.response = response
            return state.newest
        }?.succeed(response)
    }

    /// Lets an exchange run until the call ends.
    func keep(_ exchange: Task<Void, Never>) { state.withLock { $0.left.append(exchange) } }

    func end() { for exchange in state.withLock({ $0.left }) { exchange.cancel() } }
}
