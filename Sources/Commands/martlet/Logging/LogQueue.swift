package import Dispatch
internal import Glibc
internal import Synchronization

/// Writes log lines on another thread, so that a disk or a pipe that hangs does not stop the member. Its caller waits
/// for a short time: while the output works, a line is written before whatever follows it, a trap included.
package final class LogQueue: Sendable {
    private struct State {
        var bytes: Int = 0
        var dropped: Int = 0
        /// A caller has waited in vain; none waits until all lines are written.
        var isStalled: Bool = false
    }

    /// The one of the process. An exit waits up to two seconds for its last lines.
    package static let process: LogQueue = {
        atexit { LogQueue.process.flush(within: .seconds(2)) }
        return LogQueue()
    }()

    private static let wait: DispatchTimeInterval = .milliseconds(100)

    private let limit: Int
    private let state: Mutex<State> = Mutex(State())
    private let writer: DispatchQueue = DispatchQueue(label: "log")

    /// - Parameter limit: bytes of lines that may wait; further ones are dropped and counted.
    package init(limit: Int = 4 << 20) { self.limit = limit }

    package func submit(bytes: Int, _ write: @escaping @Sendable () -> Void) {
        let waits: Bool? = state.withLock { state in
            guard state.bytes == 0 || state.bytes + bytes <= limit else {
                state.dropped += 1
                return nil
            }
            state.bytes += bytes
            return !state.isStalled
        }
        guard let waits else { return }
        let written: DispatchSemaphore = DispatchSemaphore(value: 0)
        writer.async {
            write()
            self.state.withLock { state in
                state.bytes -= bytes
                if state.bytes == 0 { state.isStalled = false }
            }
            written.signal()
        }
        if waits, written.wait(timeout: .now() + Self.wait) == .timedOut {
            state.withLock { $0.isStalled = $0.bytes > 0 }
        }
    }

    /// The lines that were dropped, once the output works again; then zero until more are.
    package func takeDropped() -> Int { state.withLock { $0.isStalled ? 0 : exchange(&$0.dropped, with: 0) } }

    package func flush(within limit: DispatchTimeInterval) {
        let written: DispatchSemaphore = DispatchSemaphore(value: 0)
        writer.async { written.signal() }
        _ = written.wait(timeout: .now() + limit)
    }
}
