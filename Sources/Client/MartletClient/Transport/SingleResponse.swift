internal import MartletGRPC
internal import Synchronization

/// Receives the response of a call that returns one message. The caller waits in `value()`, and is woken only once.
final class SingleResponse: ResponseReceiver {
    /// Returns whether a message is the last one that the caller expects. It runs on the event loop.
    typealias LastTest = @Sendable ([UInt8]) throws(CallError) -> Bool

    private struct State {
        var message: [UInt8]?
        var result: Result<[UInt8], any Error>?
        var waiter: CheckedContinuation<[UInt8], any Error>?
    }

    private let isLast: LastTest?
    private let hedge: Hedge?
    private let state: Mutex<State> = Mutex(State())

    /// - Parameter isLast: nil for a unary method. For a streaming method, it finds the message to return. The request
    ///   side is closed after that message, and the status that follows does not matter.
    /// - Parameter hedge: gets the response in place of this receiver.
    init(isLast: LastTest?, hedge: Hedge?) {
        self.isLast = isLast
        self.hedge = hedge
    }

    var hasRoom: Bool { true }

    func receive(_ message: [UInt8]) throws(CallError) -> Bool {
        if let isLast, try !isLast(message) { return false }
        let isFirst: Bool = state.withLock { state in
            defer { state.message = message }
            return state.message == nil
        }
        guard isFirst || isLast != nil else { throw Self.violation("a response with more than one message") }
        return isLast != nil
    }

    func end(_ failure: CallError?) {
        if let message = state.withLock({ $0.message.take() }), failure == nil || isLast != nil {
            if let hedge { hedge.succeed(message) } else { resolve(.success(message)) }
            return
        }
        let text: String = "a response without a message"
        resolve(.failure(failure ?? (isLast == nil ? Self.violation(text) : .unavailable(text))))
    }

    /// Sets the result of `value()`, unless it has one.
    func resolve(_ result: Result<[UInt8], any Error>) {
        state.withLock { state in
            if state.result == nil { state.result = result }
            return state.waiter.take()
        }?.resume(with: result)
    }

    /// Waits for the response. Cancellation ends the wait at once, whatever the state of the connection.
    func value() async throws -> [UInt8] {
        try await withTaskCancellationHandler {
            try await withCheckedThrowingContinuation { waiter in
                let result: Result<[UInt8], any Error>? = state.withLock { state in
                    if state.result == nil { state.waiter = waiter }
                    return state.result
                }
                if let result { waiter.resume(with: result) }
            }
        } onCancel: {
            resolve(.failure(CancellationError()))
        }
    }

    private static func violation(_ message: String) -> CallError {
        CallError(GRPCStatus(code: GRPCStatus.internal, message: message), from: .client)
    }
}
