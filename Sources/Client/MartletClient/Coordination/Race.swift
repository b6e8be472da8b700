internal import Synchronization

/// Work that guards may end. It is cancelled on the thread that finds the cause, and needs no other for that.
package final class Race: Sendable {
    private struct State {
        var loss: (any Error)?
        var cancel: (@Sendable () -> Void)?
    }

    private let state: Mutex<State> = Mutex(State())

    package init() {}

    /// Cancels the work; `run` throws the error.
    package func lose(_ error: any Error) {
        let cancel = state.withLock { state in
            // A loss during the clean-up says more than the stop that has caused that.
            if state.loss == nil || state.loss as? ClientError == Lifetime.stopped { state.loss = error }
            return state.cancel
        }
        cancel?()
    }

    /// Runs `body` until it ends. A guard that throws loses the race. `body` does not begin if the race is lost
    /// already, or the caller is cancelled, which is how an enclosing race shows its loss.
    ///
    /// The caller's cancellation reaches `body` alone: while that cleans up, its lease must still be renewed.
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
        // A client that stops with its caller has taken nothing from it.
        guard let loss, !(Task.isCancelled && loss as? ClientError == Lifetime.stopped) else { return try result.get() }
        if var loss = loss as? ClientError, case .failure(let own as ClientError) = result {
            loss.isOutcomeUnknown = own.isOutcomeUnknown
            throw loss
        }
        throw loss
    }
}
