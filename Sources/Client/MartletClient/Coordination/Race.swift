internal import Synchronization

/// Runs a closure that can be aborted from outside, such as the body of `withLock` when the lock's lease is lost.
/// `lose` cancels the closure directly on the thread that detects the cause, so cancellation does not need a free
/// thread.
///
/// Call `run` once. Any thread may call `lose` and `addGuard`, also before and after that call.
package final class Race: Sendable {
    private struct State {
        var loss: (any Error)?
        var cancel: (@Sendable () -> Void)?
        /// The tasks of the guards; nil once the work has ended.
        var guards: [Task<Void, Never>]? = []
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

    /// Runs `check` in a task of its own until the work has ended, and loses the race if it throws before that. This
    /// method does nothing if the work has ended already.
    package func addGuard(_ check: @escaping @Sendable () async throws -> Never) {
        state.withLock { state in
            state.guards?.append(Task { do { try await check() } catch { self.lose(error) } })
        }
    }

    /// Runs `body` to its end, and cancels it if the race is lost. `body` does not start if `lose` has been called, or
    /// if the calling task is cancelled, as it is when an enclosing `Race` aborts.
    ///
    /// Cancelling the calling task cancels `body` but not the guards, because a lease must still be renewed while
    /// `body` cleans up.
    package func run<Result: Sendable>(_ body: @escaping @Sendable () async throws -> Result) async throws -> Result {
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
        let result = await withTaskCancellationHandler {
            await work.result
        } onCancel: {
            work.cancel()
        }
        let (loss, guards): ((any Error)?, [Task<Void, Never>]) = state.withLock { state in
            state.cancel = nil
            return (state.loss, state.guards.take() ?? [])
        }
        for task in guards { task.cancel() }
        for task in guards { await task.value }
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
