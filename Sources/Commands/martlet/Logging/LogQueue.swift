package import Dispatch
internal import Glibc
internal import Synchronization

/// Writes log lines on another thread, so that a disk or a pipe that hangs does not stop the member. The caller still
/// waits briefly for each line. So while the output works, a line is written before the caller continues, even if the
/// caller traps next.
package final class LogQueue: Sendable {
    private struct State {
        var bytes: Int = 0
        var dropped: Int = 0
        /// Whether a caller has timed out waiting for its line. No caller then waits until all queued lines are
        /// written.
        var isStalled: Bool = false
    }

    /// The queue that the whole process shares. At exit, the process waits up to two seconds for the last lines.
    package static let process: LogQueue = {
        atexit { LogQueue.process.flush(within: .seconds(2)) }
        return LogQueue()
    }()

    private static let wait: DispatchTimeInterval = .milliseconds(100)

    private let limit: Int
    private let state: Mutex<State> = Mutex(State())
    private let writer: DispatchQueue = DispatchQueue(label: "log")

    /// - Parameter limit: the maximum bytes of queued lines. Further lines are dropped and counted.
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

    /// Returns the number of dropped lines and resets it. Returns zero while the output is still stalled.
    package func takeDropped() -> Int { state.withLock { $0.isStalled ? 0 : exchange(&$0.dropped, with: 0) } }

    package func flush(within limit: DispatchTimeInterval) {
        let written: DispatchSemaphore = DispatchSemaphore(value: 0)
        writer.async { written.signal() }
        _ = written.wait(timeout: .now() + limit)
    }
}
