internal import NIOCore
internal import Synchronization

/// Lets the attempts of one call run concurrently, and delivers the first response. The member that a call has failed
/// over from may still answer first, so a failover never makes a call slower.
final class Hedge: Sendable {
    private struct State {
        var response: [UInt8]?
        var newest: EventLoopPromise<[UInt8]>?
        var left: [Task<Void, Never>] = []
    }

    private let state: Mutex<State> = Mutex(State())

    /// Registers the promise of the newest attempt. A response to any of the call's attempts fulfils that promise.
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

    /// Keeps the request of an earlier attempt in flight until the whole call ends.
    func keep(_ exchange: Task<Void, Never>) { state.withLock { $0.left.append(exchange) } }

    func end() { for exchange in state.withLock({ $0.left }) { exchange.cancel() } }
}
