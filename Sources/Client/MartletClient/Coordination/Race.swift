internal import Synchronization

/// Runs a closure that can be aborted from outside, such as the body of `withLock` when the lock's lease is lost.
/// `lose` cancels the closure directly on the thread that detects the cause, so cancellation does not need a free
/// thread.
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
            // The first error is kept, unless it only says that the client is stopping. A later error, such as a lease
            // that is lost during the clean-up, is more informative.
            if state.loss == nil || state.loss as? ClientError == Lifetime.stopped { state.loss = error }
            return state.cancel
        }
        cancel?()
    }

    /// Runs `body` to its end, and cancels it if one of the concurrently running `guards` throws. `body` does not start
    /// if `lose` has been called, or if the calling task is cancelled, as it is when an enclosing `Race` aborts.
    ///
    /// Cancelling the calling task cancels `body` but not the guards, because a lease must still be renewed while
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
        // If the work was aborted because the client is stopping, and the caller was cancelled anyway, return the
        // result of `body` instead of the "stopped" error.
        guard let loss, !(Task.isCancelled && loss as? ClientError == Lifetime.stopped) else { return try result.get() }
        if var loss = loss as? ClientError, case .failure(let own as ClientError) = result {
            loss.isOutcomeUnknown = own.isOutcomeUnknown
            throw loss
        }
        throw loss
    }
}
