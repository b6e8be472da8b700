import MartletMemberCore
import Platform
import Testing

/// Three members with more changes than they can send, before a cluster that is a queue and a delay.
@Suite struct ChangeWindowTests {
    private struct Model {
        var bytesPerSecond: Double
        var delay: Double
        private var windows = Array(repeating: ChangeWindow(smallest: 256 << 10), count: 3)
        private var flights: [(member: Int, id: UInt64, bytes: Int, end: Double)] = []
        private var now = 0.0
        private var lastID: UInt64 = 0
        var busyUntil = 0.0

        init(bytesPerSecond: Double, delay: Double) {
            (self.bytesPerSecond, self.delay) = (bytesPerSecond, delay)
            for member in windows.indices {
                send(100, from: member)
                _ = finishNext(othersWait: false)
            }
        }

        private var instant: Instant { Instant(nanoseconds: UInt64(now * 1e9)) }

        private mutating func send(_ bytes: Int, from member: Int) {
            lastID += 1
            windows[member].begin(lastID, bytes: bytes, at: instant)
            busyUntil = max(busyUntil, now) + Double(bytes) / bytesPerSecond
            flights.append((member, lastID, bytes, busyUntil + delay))
        }

        private mutating func finishNext(othersWait: Bool) -> Int {
            let flight = flights.removeFirst()
            now = flight.end
            for member in windows.indices { windows[member].applied(bytes: flight.bytes) }
            windows[flight.member].end(flight.id, members: 3, isScarce: othersWait, at: instant)
            return flight.bytes
        }

        /// - Returns: the share of the cluster's rate that was used, and the longest time in its queue.
        mutating func run(seconds: Double, bytes: Int, senders: Int) -> (use: Double, queue: Double) {
            let start = now
            var (done, queue) = (0, 0.0)
            while now < start + seconds {
                for member in 0..<senders {
                    while windows[member].isOpen { send(bytes, from: member) }
                }
                queue = max(queue, busyUntil - now)
                done += finishNext(othersWait: true)
            }
            return (Double(done) / (now - start) / bytesPerSecond, queue)
        }
    }

    @Test("The pipeline is full and the queue short, also much later", arguments: [0.002, 0.05, 0.3], [1, 3])
    func steady(delay: Double, senders: Int) {
        for bytes in [100_000, 500_000] {
            var model = Model(bytesPerSecond: 60e6, delay: delay)
            #expect(model.run(seconds: 5, bytes: bytes, senders: senders).use > 0.9)
            _ = model.run(seconds: 30, bytes: bytes, senders: senders)
            let late = model.run(seconds: 5, bytes: bytes, senders: senders)
            #expect(late.use > 0.95 && late.queue < 1.6 * delay + 0.08, "\(bytes) bytes: \(late)")
        }
    }

    @Test("A cluster that becomes slow is filled again")
    func changingDelay() {
        var model = Model(bytesPerSecond: 20e6, delay: 0.002)
        _ = model.run(seconds: 2, bytes: 100_000, senders: 3)
        model.delay = 0.2
        _ = model.run(seconds: 5, bytes: 100_000, senders: 3)
        #expect(model.run(seconds: 5, bytes: 100_000, senders: 3).use > 0.9)
    }

    @Test("Pauses leave no longer queue behind")
    func pauses() {
        var model = Model(bytesPerSecond: 60e6, delay: 0.002)
        for _ in 0..<5 {
            model.busyUntil += 1
            _ = model.run(seconds: 3, bytes: 500_000, senders: 3)
            #expect(model.run(seconds: 2, bytes: 500_000, senders: 3).queue < 0.1)
        }
    }
}
