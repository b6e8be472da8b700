internal import NIOCore

/// Makes the key scans of one event loop take turns: one scan reads one batch of keys, and a pause follows. An event
/// loop runs all due tasks before it polls its sockets, so a separate timer for each scan would starve the loop's
/// clients.
final class ScanTurns {
    private static let pause: TimeAmount = .microseconds(50)

    /// The number of scans in progress.
    var count: Int = 0
    /// The closures that wait for their turn to read a scan's next batch of keys. Each scan has at most one here.
    private var waiting: [() -> Void] = []
    private var isScheduled: Bool = false

    func take(on eventLoop: any EventLoop, _ step: @escaping () -> Void) {
        waiting.append(step)
        schedule(on: eventLoop)
    }

    private func schedule(on eventLoop: any EventLoop) {
        guard !isScheduled, !waiting.isEmpty else { return }
        isScheduled = true
        eventLoop.assumeIsolated().scheduleTask(in: Self.pause) {
            self.waiting.removeFirst()()
            self.isScheduled = false
            self.schedule(on: eventLoop)
        }
    }
}
