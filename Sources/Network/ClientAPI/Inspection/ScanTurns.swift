internal import NIOCore

/// Lets the scans of one event loop read their parts in turn, with a pause after each. A loop runs all tasks that are
/// due before it looks at its sockets, so scans with timers of their own would keep it from its clients.
final class ScanTurns {
    private static let pause: TimeAmount = .microseconds(50)

    /// Scans in progress.
    var count: Int = 0
    /// At most one for each scan.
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
