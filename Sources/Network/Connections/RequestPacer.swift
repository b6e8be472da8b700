internal import NIOCore
internal import NIOPosix

/// Shares an event loop between the pipelined requests of its HTTP/1.1 connections, and leaves time for other work on
/// it, such as raft on the peers' loop.
///
/// NIO runs tasks as long as one is due, and reads no socket meanwhile. Requests whose responses are tasks could
/// therefore occupy the loop. Used on its loop only.
final class RequestPacer {
    /// Requests of all connections together that pass before the next ones wait.
    static let burst = 16
    /// The shortest wait.
    static let pause = TimeAmount.milliseconds(1)
    /// A timer that fires later than this may mean that the loop was busy with responses all the time and has not
    /// polled its sockets. It is set again, at most `maxAttempts` times.
    private static let timerTolerance = TimeAmount.microseconds(250)
    private static let maxAttempts = 50

    private static let current = ThreadSpecificVariable<NIOLoopBoundBox<RequestPacer>>()

    private let loop: any EventLoop
    private var passed = 0
    /// A timer is set for the waiting requests.
    private var isTimed = false
    /// A waiting request is being passed on.
    private var isCalling = false
    private var waiting = CircularBuffer<() -> Void>()

    private init(_ loop: any EventLoop) { self.loop = loop }

    /// The instance of the current event loop.
    static func of(_ loop: any EventLoop) -> RequestPacer {
        if let known = current.currentValue, known.eventLoop === loop { return known.value }
        let pacer = RequestPacer(loop)
        current.currentValue = NIOLoopBoundBox(pacer, eventLoop: loop)
        return pacer
    }

    /// Whether a request may be passed on now; if not, use ``wait(_:)``.
    func take() -> Bool {
        guard isCalling || waiting.isEmpty && passed < Self.burst else { return false }
        isCalling = false
        passed += 1
        return true
    }

    /// `proceed` is called once, when one request may be passed on.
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
        // The first timer is always set again: the last responses may just have ended when it fires.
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
