internal import NIOCore
internal import NIOPosix

/// Shares an event loop between the pipelined requests of its HTTP/1.1 connections, and leaves time for other work on
/// it, such as raft on the peers' loop.
///
/// NIO runs tasks as long as one is due, and reads no socket meanwhile. Requests whose responses are tasks could
/// therefore occupy the loop. Used on its loop only.
final class RequestPacer {
    /// The number of requests, over all connections, that are passed on before further requests have to wait.
    static let burst = 16
    /// The minimum time between two bursts of requests.
    static let pause = TimeAmount.milliseconds(1)
    /// A timer that fires later than this may mean that the loop was busy with responses all the time and has not
    /// polled its sockets. Such a timer is set again, at most `maxAttempts` times.
    private static let timerTolerance = TimeAmount.microseconds(250)
    private static let maxAttempts = 50

    private static let current = ThreadSpecificVariable<NIOLoopBoundBox<RequestPacer>>()

    private let loop: any EventLoop
    private var passed = 0
    /// True while a timer is set for the waiting requests.
    private var isTimed = false
    /// True while a waiting request is being passed on.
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

    /// Returns whether a request may be passed on now, and counts it if so. Otherwise the caller must use ``wait(_:)``.
    func take() -> Bool {
        guard isCalling || waiting.isEmpty && passed < Self.burst else { return false }
        isCalling = false
        passed += 1
        return true
    }

    /// Calls `proceed` once, when the caller may pass on one request.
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
