internal import NIOCore

/// Lets the key scans of one event loop read their parts in turn, with a pause after each part. An event loop runs all
/// due tasks before it polls its sockets, so scans with a timer each would starve the loop's clients.
final class ScanTurns {
    private static let pause: TimeAmount = .microseconds(50)

    /// The number of scans in progress.
    var count: Int = 0
    /// The steps that wait for their turn, at most one for each scan.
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
