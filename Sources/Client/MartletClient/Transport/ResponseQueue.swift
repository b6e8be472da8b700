internal import NIOCore
internal import Synchronization

/// Receives the responses of a streaming call, and holds them for one reader, which calls `next(of:)`.
///
/// While the queue is full, the stream's flow-control window is not refilled. So a slow reader costs at most
/// `maxBytes`, one window and one batch, and delays no other call.
final class ResponseQueue: ResponseReceiver {
    private struct State {
        var messages: CircularBuffer<[UInt8]> = CircularBuffer()
        var bytes: Int = 0
        /// How the call has ended. The reader gets this after the messages.
        var outcome: Result<Void, any Error>?
        var reader: CheckedContinuation<Void, Never>?
    }

    private static let maxBytes: Int = 1 << 20
    /// The size at which a batch of messages for the reader ends.
    private static let batchBytes: Int = 64 << 10
    /// The memory that a message takes beyond its bytes.
    private static let overhead: Int = 64

    private let state: Mutex<State> = Mutex(State())

    var hasRoom: Bool { state.withLock { $0.bytes < Self.maxBytes } }

    func receive(_ message: [UInt8]) -> Bool {
        change { state in
            guard state.outcome == nil else { return }
            state.messages.append(message)
            state.bytes += message.count + Self.overhead
        }
        return false
    }

    func end(_ failure: CallError?) {
        change { $0.outcome = $0.outcome ?? failure.map { .failure($0) } ?? .success(()) }
    }

    /// Drops the waiting messages, and makes the reader throw `error`.
    func interrupt(with error: any Error) {
        change { state in
            state.messages.removeAll()
            state.outcome = .failure(error)
        }
    }

    /// Returns the next messages of `call`, at least one, or nil after the last one.
    func next(of call: Call) async throws -> [[UInt8]]? {
        while true {
            try Task.checkCancellation()
            var hasMadeRoom: Bool = false
            let result: Result<[[UInt8]]?, any Error>? = state.withLock { state in
                guard !state.messages.isEmpty else { return state.outcome?.map { nil } }
                let before: Int = state.bytes
                var batch: [[UInt8]] = []
                while before - state.bytes < Self.batchBytes, let message = state.messages.popFirst() {
                    state.bytes -= message.count + Self.overhead
                    batch.append(message)
                }
                hasMadeRoom = before >= Self.maxBytes && state.bytes < Self.maxBytes
                return .success(batch)
            }
            if hasMadeRoom { call.notify() }
            if let result { return try result.get() }
            await awaitNews()
        }
    }

    private func awaitNews() async {
        await withTaskCancellationHandler {
            await withCheckedContinuation { reader in
                let waits: Bool = state.withLock { state in
                    guard state.messages.isEmpty, state.outcome == nil else { return false }
                    state.reader = reader
                    return true
                }
                if !waits { reader.resume() }
            }
        } onCancel: {
            interrupt(with: CancellationError())
        }
    }

    /// Changes the state, and wakes the reader.
    private func change(_ body: (inout State) -> Void) {
        state.withLock { state in
            body(&state)
            return state.reader.take()
        }?.resume()
    }
}
