internal import MartletAdmission
internal import NIOCore

/// Shares the time that an event loop spends on its clients' input among the parties of their connections. Used on that
/// loop only.
///
/// An event loop reads all sockets that are ready before it does anything else, so a thousand busy connections would
/// delay every other one. Here a party with neighbours gets only a fraction of the loop's time. The input beyond that
/// waits, and its connections take turns. A connection asks `mustWait` before it handles a read, and then calls either
/// `charge` or `enqueue`. Without tenants no party has neighbours, and no input waits.
final class SocketTurns {
    private struct Lane {
        /// The time at which the party has paid for its input so far.
        var paidAt: NIODeadline = .distantPast
        var waiting: CircularBuffer<ServerConnectionHandler> = CircularBuffer(initialCapacity: 0)
    }

    /// A party pays this multiple of the time that its input has taken, so it gets a quarter of the loop's time. Its
    /// requests cost about as much again later, when they are applied and answered.
    private static let price: Int64 = 4
    /// How far a party may be in debt before its input waits, so that a short burst is not delayed.
    private static let credit: TimeAmount = .milliseconds(4)
    /// The bounds on the time that is charged for one read. A longer one has usually waited for the processor or the
    /// disk.
    private static let chargedTimes: ClosedRange<TimeAmount> =
        .microseconds(5)...(.milliseconds(1))
    /// The time for which waiting input is handled before the loop reads its sockets again. It does that only when no
    /// task is due, so a pause follows.
    private static let step: TimeAmount = .microseconds(250)
    private static let pause: TimeAmount = .microseconds(50)

    private let eventLoop: any EventLoop
    private var active = ActiveParties()
    private var lanes: [Party: Lane] = [:]
    /// The parties with waiting input, in the order of their next turns.
    private var order: CircularBuffer<Party> = CircularBuffer()
    private var timer: (due: NIODeadline, task: Scheduled<Void>)?
    /// Whether the service has ever named a party. Until then a read need not be timed.
    private(set) var isInUse: Bool = false

    init(eventLoop: any EventLoop) { self.eventLoop = eventLoop }

    /// Records that a request of `party` has been served.
    func note(_ party: Party, at now: NIODeadline) {
        isInUse = true
        active.note(party, at: now.uptimeNanoseconds)
    }

    func mustWait(_ party: Party, at now: NIODeadline) -> Bool {
        guard active.hasNeighbours(party, at: now.uptimeNanoseconds) else { return false }
        return lanes[party].map { !$0.waiting.isEmpty || now + Self.credit < $0.paidAt } ?? false
    }

    /// Charges a party for the input that it has had handled since `start`.
    func charge(_ party: Party, since start: NIODeadline) {
        guard active.hasNeighbours(party, at: start.uptimeNanoseconds) else { return }
        let time: TimeAmount = min(
            max(eventLoop.now - start, Self.chargedTimes.lowerBound), Self.chargedTimes.upperBound)
        // The parties of removed tenants would otherwise stay for ever.
        if lanes.count == lanes.capacity {
            lanes = lanes.filter { !$0.value.waiting.isEmpty || $0.value.paidAt > start }
        }
        lanes[party, default: Lane()].paidAt = max(lanes[party]?.paidAt ?? start, start) + time * Self.price
    }

    /// Queues a connection whose input waits. Its `takeTurn` is called once.
    func enqueue(_ connection: ServerConnectionHandler, of party: Party) {
        if lanes[party]?.waiting.isEmpty ?? true {
            order.append(party)
            wake(at: due(of: party))
        }
        lanes[party, default: Lane()].waiting.append(connection)
    }

    private func due(of party: Party) -> NIODeadline {
        max(lanes[party]?.paidAt ?? .distantPast, eventLoop.now + Self.credit + Self.pause) - Self.credit
    }

    private func wake(at due: NIODeadline) {
        guard timer.map({ due < $0.due }) ?? true else { return }
        timer?.task.cancel()
        timer = (due, eventLoop.assumeIsolated().scheduleTask(deadline: due) { self.run() })
    }

    /// Gives the parties that are not in debt one connection's turn each, until the step is over.
    private func run() {
        timer = nil
        let end: NIODeadline = eventLoop.now + Self.step
        var skipped: Int = 0
        while skipped < order.count, eventLoop.now < end, let party = order.popFirst() {
            // The party may go a step beyond its credit, or it would need a timer for each connection.
            let isInDebt: Bool = lanes[party]?.paidAt ?? .distantPast > end + Self.credit + Self.step * Self.price
            let connection: ServerConnectionHandler? = isInDebt ? nil : lanes[party]?.waiting.popFirst()
            if lanes[party]?.waiting.isEmpty == false { order.append(party) }
            skipped = connection == nil ? skipped + 1 : 0
            connection?.takeTurn()
        }
        if let next = order.lazy.map(due).min() { wake(at: next) }
    }
}
