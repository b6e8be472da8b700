internal import Synchronization

/// Runs work that guards can abort, such as the body of a lock whose lease may be lost. `lose` cancels the work
/// directly on the thread that detects the cause, so cancellation does not need a free thread.
package final class Race: Sendable {
    private struct State {
        var loss: (any Error)?
        var cancel: (@Sendable () -> Void)?
    }

    private let state: Mutex<State> = Mutex(State())

    package init() {}

    /// Cancels the work, and makes `run` throw `error`.
    package func lose(_ error: any Error) {
        let cancel = state.withLock { state in
            // A loss during clean-up replaces the "stopped" error that started the clean-up, because it is more
            // informative.
            if state.loss == nil || state.loss as? ClientError == Lifetime.stopped { state.loss = error }
            return state.cancel
        }
        cancel?()
    }

    /// Runs `body` to its end, cancelling it if one of the guards throws. `body` does not start if the race is already
    /// lost or if the caller is cancelled, which is how an enclosing race signals its loss.
    ///
    /// The caller's cancellation reaches only `body`, not the guards, because the lease must still be renewed while
    /// `body` cleans up.
    package func run<Result: Sendable>(
        _ body: @escaping @Sendable () async throws -> Result, against guards: (@Sendable () async throws -> Never)...
    ) async throws -> Result {
        let isCancelled: Bool = Task.isCancelled
        let work: Task<Result, any Error> = Task {
            guard !isCancelled, self.state.withLock({ $0.loss == nil }) else { throw CancellationError() }
            return try await body()
        }
        let isLost = state.withLock { state in
            state.cancel = { work.cancel() }
            return state.loss != nil
        }
        if isLost { work.cancel() }
        let watch = Task {
            await withDiscardingTaskGroup { group in
                for check in guards { group.addTask { do { try await check() } catch { self.lose(error) } } }
            }
        }
        let result = await withTaskCancellationHandler {
            await work.result
        } onCancel: {
            work.cancel()
        }
        let loss = state.withLock { state in
            state.cancel = nil
            return state.loss
        }
        watch.cancel()
        await watch.value
        // If the caller was cancelled too, the client's stop does not count as a loss, and the body's result stands.
        guard let loss, !(Task.isCancelled && loss as? ClientError == Lifetime.stopped) else { return try result.get() }
        if var loss = loss as? ClientError, case .failure(let own as ClientError) = result {
            loss.isOutcomeUnknown = own.isOutcomeUnknown
            throw loss
        }
        throw loss
    }
}
