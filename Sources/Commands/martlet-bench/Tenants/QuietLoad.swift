internal import MartletEtcdProto
internal import MartletHTTP2
internal import NIOCore
internal import Synchronization

/// The load of the quiet tenants: puts and gets on a fixed schedule, and a watch for each tenant. Unlike ``Traffic``,
/// it counts errors and goes on. Call `watch()`, `start()` and `finish(measuring:)`, in this order.
///
/// The value of a put begins with the time at which the put was due, which gives the delay of its event.
final class QuietLoad: Sendable {
    struct Client: Sendable {
        let tenant: NumberedTenant
        let token: String
        let connection: GRPCClientConnection
    }

    struct Outcome: Sendable {
        var puts: LatencyHistogram = LatencyHistogram()
        var gets: LatencyHistogram = LatencyHistogram()
        var events: LatencyHistogram = LatencyHistogram()
        private(set) var errors: Int = 0
        private(set) var firstError: String?

        fileprivate mutating func countError(_ reason: String) {
            errors += 1
            firstError = firstError ?? reason
        }
    }

    /// A call or an event that has ended now.
    fileprivate struct Delay {
        let due: NIODeadline
        let ended: NIODeadline = .now()
    }

    private struct State {
        /// The errors so far. The histograms are filled at the end, when the measured period is known.
        var outcome: Outcome = Outcome()
        var puts: [Delay] = []
        var gets: [Delay] = []
        var events: [Delay] = []
        var stoppedAt: NIODeadline = .distantFuture
        var hasSentAll: Bool = false
        var createdWatches: Int = 0
        var openCalls: Int = 0
        /// The due times of the puts that have not failed and whose events have not arrived.
        var awaitedEvents: Set<NIODeadline> = []
    }

    /// The time after which a call or an event counts as an error.
    private static let timeout: TimeAmount = .seconds(5)
    private static let valueBytes: Int = 256

    private let clients: [Client]
    private let interval: TimeAmount
    private let state: Mutex<State> = Mutex(State())

    /// - Parameter rate: the requests a second of all clients together.
    init(_ clients: [Client], rate: Int) {
        self.clients = clients
        interval = .nanoseconds(1_000_000_000 / Int64(rate))
    }

    /// Opens a watch of each tenant's prefix, and returns when the server has confirmed all of them.
    func watch() async throws {
        for client in clients {
            let subject: Watchers.Subject = .init(key: client.tenant.prefix, end: client.tenant.end, revision: 0)
            client.connection.openWatchStream(token: client.token) { self.receive($0) }.send(subject.request(id: 1))
        }
        while state.withLock({ $0.createdWatches < clients.count }) {
            if let reason = state.withLock({ $0.outcome.firstError }) { throw LoadFailure(description: reason) }
            try await Task.sleep(for: .milliseconds(10))
        }
    }

    /// Starts to send.
    func start() {
        clients[0].connection.eventLoop.execute { self.sendDue(from: 0, began: .now()) }
    }

    /// Ends the schedule. Requests that are already due are still sent.
    func stop() { state.withLock { $0.stoppedAt = min($0.stoppedAt, .now()) } }

    /// Stops, waits for the outstanding responses and events, and returns the outcome.
    /// - Parameter period: the due times, in nanoseconds, whose latencies count. Errors count at any time.
    func finish(measuring period: ClosedRange<UInt64>) async throws -> Outcome {
        stop()
        let limit: NIODeadline = .now() + Self.timeout
        while state.withLock({ !$0.hasSentAll || $0.openCalls > 0 || (!$0.awaitedEvents.isEmpty && .now() < limit) }) {
            try await Task.sleep(for: .milliseconds(10))
        }
        return state.withLock { state in
            var outcome: Outcome = state.outcome
            for _ in state.awaitedEvents { outcome.countError("an event has not arrived") }
            outcome.puts = LatencyHistogram(state.puts, in: period)
            outcome.gets = LatencyHistogram(state.gets, in: period)
            outcome.events = LatencyHistogram(state.events + state.awaitedEvents.map { Delay(due: $0) }, in: period)
            return outcome
        }
    }

    /// Sends all requests that are due, beginning with the number `first`, and schedules the next one.
    private func sendDue(from first: Int, began: NIODeadline) {
        let now: NIODeadline = .now()
        for number in first... {
            let due: NIODeadline = began + interval * number
            guard due < state.withLock({ $0.stoppedAt }) else { return state.withLock { $0.hasSentAll = true } }
            guard due <= now else {
                clients[0].connection.eventLoop.scheduleTask(deadline: due) { self.sendDue(from: number, began: began) }
                return
            }
            send(from: clients[number / 2 % clients.count], isPut: number % 2 == 0, due: due)
        }
    }

    private func send(from client: Client, isPut: Bool, due: NIODeadline) {
        let key: [UInt8] = client.tenant.key(0)
        let request: Request =
            isPut ? .put(key, WatchMessages.value(Int(due.uptimeNanoseconds), size: Self.valueBytes)[...]) : .range(key)
        state.withLock { state in
            state.openCalls += 1
            if isPut { state.awaitedEvents.insert(due) }
        }
        client.connection.call(request.with(token: client.token), deadline: due + Self.timeout)
            .flatMapThrowing { response in
                if !isPut { try GrowthCase.expect(try WireMessage(response).contents(2).count, 1, "keys") }
            }
            .whenComplete { self.complete($0, isPut: isPut, due: due) }
    }

    private func complete(_ result: Result<Void, any Error>, isPut: Bool, due: NIODeadline) {
        state.withLock { state in
            state.openCalls -= 1
            if case .failure(let error) = result {
                state.outcome.countError("\(error)")
                state.awaitedEvents.remove(due)
            }
            if isPut { state.puts.append(Delay(due: due)) } else { state.gets.append(Delay(due: due)) }
        }
    }

    private func receive(_ news: WatchNews) {
        state.withLock { state in
            switch news {
            case .created: state.createdWatches += 1
            case .failed(let reason): state.outcome.countError(reason)
            case .events(let numbers):
                for number in numbers {
                    let due: NIODeadline = .uptimeNanoseconds(UInt64(number))
                    state.awaitedEvents.remove(due)
                    state.events.append(Delay(due: due))
                }
            }
        }
    }
}

extension LatencyHistogram {
    fileprivate init(_ delays: [QuietLoad.Delay], in period: ClosedRange<UInt64>) {
        self.init()
        for delay in delays where period.contains(delay.due.uptimeNanoseconds) {
            record(microseconds: Int((delay.ended - delay.due).nanoseconds / 1000))
        }
    }
}
