internal import NIOCore
internal import NIOPosix

/// Paces the pipelined HTTP/1.1 requests of one event loop, so that its connections take turns and time is left for
/// other work, such as raft. Used on that loop only.
///
/// NIO reads no socket as long as a task is due. Requests that are answered from tasks could therefore occupy the loop.
final class RequestPacer {
    /// The number of pipelined requests, over all connections of the event loop, that are served before a pause.
    static let burst = 16
    /// The minimum time between two bursts of requests.
    static let pause = TimeAmount.milliseconds(1)
    /// How late the timer that ends a pause between requests may fire. A later timer suggests that the event loop was
    /// too busy to poll its sockets. The pause is then repeated, at most `maxAttempts` times.
    private static let timerTolerance = TimeAmount.microseconds(250)
    private static let maxAttempts = 50

    private static let current = ThreadSpecificVariable<NIOLoopBoundBox<RequestPacer>>()

    private let loop: any EventLoop
    private var passed = 0
    /// True while a timer is set that will release the requests which wait for their turn.
    private var isTimed = false
    /// True while a request that has waited for its turn is being released.
    private var isCalling = false
    private var waiting = CircularBuffer<() -> Void>()

    private init(_ loop: any EventLoop) { self.loop = loop }

    /// Returns the pacer of the current event loop, and creates it on first use.
    static func of(_ loop: any EventLoop) -> RequestPacer {
        if let known = current.currentValue, known.eventLoop === loop { return known.value }
        let pacer = RequestPacer(loop)
        current.currentValue = NIOLoopBoundBox(pacer, eventLoop: loop)
        return pacer
    }

    /// Returns whether a pipelined request may be served now, and counts it if so. Otherwise the caller must use
    /// ``wait(_:)``.
    func take() -> Bool {
        guard isCalling || waiting.isEmpty && passed < Self.burst else { return false }
        isCalling = false
        passed += 1
        return true
    }

    /// Calls `proceed` once, when it is the caller's turn to serve one request.
    func wait(_ proceed: @escaping () -> Void) {
        waiting.append(proceed)
        if !isTimed { schedule(attempt: 0) }
    }

    private func schedule(attempt: Int) {
        isTimed = true
        let due = loop.now + Self.pause
        loop.assumeIsolated().scheduleTask(deadline: due) { self.end(due, attempt) }
    }

    private func end(_ due: NIODeadline, _ attempt: Int) {
        // Always repeat the first pause. Even if its timer was punctual, the event loop may have been busy with
        // responses until just now.
        if attempt == 0 || attempt < Self.maxAttempts && loop.now - due > Self.timerTolerance {
            return schedule(attempt: attempt + 1)
        }
        passed = 0
        while passed < Self.burst, let proceed = waiting.popFirst() {
            isCalling = true
            proceed()
        }
        isCalling = false
        isTimed = false
        if !waiting.isEmpty { schedule(attempt: 0) }
    }
}
