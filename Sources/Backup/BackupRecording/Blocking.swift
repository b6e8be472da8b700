internal import Dispatch
internal import Synchronization

/// Runs blocking work on a dispatch queue, outside the thread pool of Swift's tasks. `work` receives a closure
/// `interrupt`, which throws once the calling task is cancelled.
func blocking<Value: Sendable>(
    _ work: @escaping @Sendable (_ interrupt: @escaping () throws -> Void) throws -> Value
) async throws -> Value {
    let cancellation: Cancellation = Cancellation()
    return try await withTaskCancellationHandler {
        try await withCheckedThrowingContinuation { waiter in
            DispatchQueue(label: "backup").async { waiter.resume(with: Result { try work(cancellation.check) }) }
        }
    } onCancel: {
        cancellation.isRequested.store(true, ordering: .relaxed)
    }
}

private final class Cancellation: Sendable {
    let isRequested: Atomic<Bool> = Atomic(false)

    func check() throws { if isRequested.load(ordering: .relaxed) { throw CancellationError() } }
}
