internal import Synchronization

/// The view of an endpoint that `Monitor` needs in order to read its health and to report its failures.
package protocol MonitoredEndpoint: AnyObject, Sendable {
    var isSuspect: Bool { get }
    /// How long all dials to the endpoint have been failing.
    var timeUnreachable: Duration { get }
    func isReceiving(within time: Duration) -> Bool
    func hasFailed(callBegunAt start: ContinuousClock.Instant, isSilent: Bool)
}

/// Distinguishes an unhealthy member from a call that is merely slow, and fails calls over from unhealthy members. It
/// does so with probes, which are health checks that need a linearizable read. Each attempt of a call registers with
/// `begin` and `end`.
///
/// 1. When a call is overdue, its member is probed. If the probe succeeds, the call is merely slow, and stays.
/// 2. Otherwise the other members are probed. Calls move only to a member that has answered a later probe much sooner,
///    so no call moves while all members are slow or have the same problem.
/// 3. An endpoint has at most one probe in flight, however many calls are waiting.
/// 4. The monitor has no timer while no call is waiting and no endpoint is failing.
package final class Monitor<Endpoint: MonitoredEndpoint>: Sendable {
    private typealias Instant = ContinuousClock.Instant

    /// The monitor's record of a call that is in flight at a member.
    private struct Call {
        let endpoint: Endpoint
        let kind: CallKind
        /// How long the call waits before the client checks its member's health. The same time is then allowed for that
        /// check.
        let probeTimeout: Duration
        /// When the call began to wait for a response; nil for a stream that currently expects none.
        var since: Instant?
        /// The raft term when the call began. If the client knew no term then, this is 0 until it learns the first one.
        var term: UInt64
        /// Ends the attempt so that the call fails over. It is never called for a write that is unsafe to retry.
        let leave: @Sendable (Move) -> Void
    }

    /// The error that ends an attempt when its call should be retried at the endpoint `successor`.
    package struct Move: Error {
        package let successor: Endpoint
    }

    package enum Answer: Equatable, Sendable {
        /// The member serves linearizable reads. The term is 0 if its responses contained none.
        case serves(term: UInt64)
        /// The member refused the probe, but it is running and may serve calls that need no leader.
        case refuses
        case fails
    }

    private struct Probes {
        var open: Instant?
        var last: (sent: Instant, ended: Instant, answer: Answer)?
        /// The start time of a call that was cancelled before it got a response. Callers that enforce their own
        /// timeouts abandon calls in this way.
        var abandoned: Instant?
    }

    private struct State {
        var calls: [ObjectIdentifier: Call] = [:]
        var probes: [ObjectIdentifier: Probes] = [:]
        /// The newest term that a response has shown; 0 before the first.
        var term: UInt64 = 0
        /// The function that starts a probe; nil while the monitor is not running.
        var sendProbe: (@Sendable (Endpoint) -> Void)?
        var timer: ClockTimer?

        subscript(endpoint: Endpoint) -> Probes {
            get { probes[ObjectIdentifier(endpoint)] ?? Probes() }
            set { probes[ObjectIdentifier(endpoint)] = newValue }
        }
    }

    /// The actions that one periodic check of the calls in flight has decided on. They are carried out after the
    /// monitor's lock is released.
    private struct Review {
        let now: Instant
        var probes: [Endpoint] = []
        var silent: [(endpoint: Endpoint, since: Instant)] = []
        var moves: [(call: Call, successor: Endpoint)] = []
    }

    private static var tick: Duration { .milliseconds(50) }
    private static var maxProbeTimeout: Duration { .milliseconds(500) }
    /// How long a member may leave a health check unanswered before its idle streams fail over. This is longer than the
    /// limit for other calls, because moving a stream interrupts all its watches.
    private static var idleStreamProbeTimeout: Duration { .seconds(2) }

    /// Returns the interval between probes of a suspect endpoint. The interval grows while the endpoint is unreachable,
    /// because each probe of a decommissioned member costs a DNS lookup.
    private static func probeInterval(of endpoint: Endpoint) -> Duration {
        min(max(.seconds(1), endpoint.timeUnreachable / 10), .seconds(30))
    }

    private let clock: any ClientClock
    private let endpoints: @Sendable () -> [Endpoint]
    private let state: Mutex<State> = Mutex(State())

    package init(clock: any ClientClock, endpoints: @escaping @Sendable () -> [Endpoint]) {
        self.clock = clock
        self.endpoints = endpoints
    }

    /// Returns how long a call with this timeout waits before its member's health is checked. The wait is short enough
    /// that the call has more than half of its time left after a failover.
    static func probeTimeout(within timeout: Duration) -> Duration { max(tick, min(timeout / 6, maxProbeTimeout)) }

    /// Starts the monitor.
    /// - Parameter sendProbe: starts a probe of an endpoint, and must report the answer to `record`.
    package func start(sendProbe: @escaping @Sendable (Endpoint) -> Void) { change { $0.sendProbe = sendProbe } }

    package func stop() {
        state.withLock { state in
            state.sendProbe = nil
            return state.timer.take()
        }?.cancel()
    }

    // MARK: Calls

    package func begin(
        _ attempt: ObjectIdentifier, at endpoint: Endpoint, as kind: CallKind, probeTimeout: Duration,
        leave: @escaping @Sendable (Move) -> Void
    ) {
        let now: Instant = clock.now
        change { state in
            let call: Call = Call(
                endpoint: endpoint, kind: kind, probeTimeout: probeTimeout, since: now, term: state.term, leave: leave)
            state.calls[attempt] = call
        }
    }

    package func expectResponse(_ isExpected: Bool, for attempt: ObjectIdentifier) {
        change { $0.calls[attempt]?.since = isExpected ? clock.now : nil }
    }

    package func end(_ attempt: ObjectIdentifier, isAbandoned: Bool = false) {
        state.withLock { state in
            guard let call = state.calls.removeValue(forKey: attempt) else { return }
            if isAbandoned, state[call.endpoint].abandoned == nil { state[call.endpoint].abandoned = call.since }
        }
    }

    /// Records the raft term of an ordinary response. If terms came only from health checks, an election long before a
    /// call would look as if it had happened during that call.
    package func observe(term: UInt64) { state.withLock { if term > $0.term { Self.learn(term, &$0) } } }

    var knowsTerm: Bool { state.withLock { $0.term != 0 } }

    /// Starts the timer that schedules health checks, if it is not running. Call this when an endpoint has failed.
    package func wake() { change { _ in } }

    private static func learn(_ term: UInt64, _ state: inout State) {
        if state.term == 0 { for id in Array(state.calls.keys) { state.calls[id]?.term = term } }
        state.term = term
    }

    private func change(_ body: (inout State) -> Void) {
        state.withLock { state in
            body(&state)
            if state.timer == nil, state.sendProbe != nil { state.timer = scheduleReview(after: Self.tick) }
        }
    }

    // MARK: Probes

    package func record(_ answer: Answer, of endpoint: Endpoint) {
        change { state in
            guard let sent = state[endpoint].open else { return }
            state[endpoint] = Probes(last: (sent, clock.now, answer))
            // The term is recorded even if it is lower than the known one. A health check is linearizable, so a lower
            // term means that the cluster was restored.
            if case .serves(let term) = answer, term != 0 { Self.learn(term, &state) }
        }
    }

    private func scheduleReview(after pause: Duration) -> ClockTimer {
        clock.schedule(at: clock.now + pause) { self.reviewCalls() }
    }

    private func reviewCalls() {
        var review: Review = Review(now: clock.now)
        let sendProbe: (@Sendable (Endpoint) -> Void)? = state.withLock { state in
            guard state.sendProbe != nil else { return nil }
            let pause: Duration? = look(at: &state, &review)
            state.timer = pause.map { scheduleReview(after: $0) }
            return state.sendProbe
        }
        for (endpoint, since) in review.silent { endpoint.hasFailed(callBegunAt: since, isSilent: true) }
        for (call, successor) in review.moves { call.leave(Move(successor: successor)) }
        for endpoint in review.probes { sendProbe?(endpoint) }
    }

    /// Decides which endpoints need a health check and which calls must fail over, and adds those actions to `review`.
    /// - Returns: the time until this method should run again, or nil if there is nothing to monitor.
    private func look(at state: inout State, _ review: inout Review) -> Duration? {
        let all: [Endpoint] = endpoints()
        state.probes = state.probes.filter { id, _ in all.contains { ObjectIdentifier($0) == id } }
        // While all endpoints are failing, writes keep going to the members that refuse them. Only a health check can
        // then find a member that has come back, so the checks do not back off.
        let isRefused: Bool = all.allSatisfy(\.isSuspect) && all.contains { $0.timeUnreachable == .zero }
        for endpoint in all where all.count > 1 {
            let pause: Duration = isRefused ? .seconds(1) : Self.probeInterval(of: endpoint)
            if endpoint.isSuspect { probe(endpoint, after: pause, &state, &review) }
            examine(endpoint, beside: all.filter { $0 !== endpoint }, &state, &review)
        }
        if state.calls.values.contains(where: { $0.since != nil }) { return Self.tick }
        if all.count > 1, all.contains(where: { $0.isSuspect || state[$0].abandoned != nil }) { return Self.tick * 4 }
        return nil
    }

    private func probe(_ endpoint: Endpoint, after pause: Duration, _ state: inout State, _ review: inout Review) {
        guard state[endpoint].open == nil, state[endpoint].last.map({ review.now - $0.ended >= pause }) ?? true
        else { return }
        state[endpoint].open = review.now
        review.probes.append(endpoint)
    }

    private func examine(_ endpoint: Endpoint, beside others: [Endpoint], _ state: inout State, _ review: inout Review)
    {
        let now = review.now
        let own = state[endpoint]
        let silence: Duration = own.open.map { now - $0 } ?? .zero
        let overdue: [ObjectIdentifier: Call] = state.calls.filter { _, call in
            call.endpoint === endpoint
                && call.since.map { now - $0 >= call.probeTimeout } ?? (silence >= Self.idleStreamProbeTimeout)
        }
        let isAbandoned: Bool = own.abandoned.map { now - $0 >= Self.maxProbeTimeout } ?? false
        guard isAbandoned || !overdue.isEmpty else { return }
        let probeTimeout: Duration = overdue.values.reduce(Self.maxProbeTimeout) { min($0, $1.probeTimeout) }
        // Skip the health check while a large response is arriving. On a slow link, the check's answer would queue
        // behind that response.
        guard !endpoint.isReceiving(within: probeTimeout * 3) else { return }
        probe(endpoint, after: probeTimeout, &state, &review)

        let isSilent: Bool = silence >= probeTimeout
        var trouble: Instant? = isSilent ? own.open : nil
        if !isSilent, let last = own.last, overdue.values.contains(where: { $0.since ?? now < last.ended }) {
            if case .serves = last.answer {} else { trouble = last.ended }
        }
        var serving: Endpoint?
        var running: Endpoint?
        for other in others where trouble != nil {
            probe(other, after: probeTimeout, &state, &review)
            guard let trouble, let last = state[other].last, last.sent >= trouble,
                !isSilent || silence >= (last.ended - last.sent) * 3
            else { continue }
            if case .serves = last.answer { serving = other }
            if last.answer == .refuses, isSilent { running = other }
        }
        if let trouble, isSilent, serving != nil { review.silent.append((endpoint, trouble)) }

        var term: UInt64 = 0
        if case .serves(let found)? = own.last?.answer { term = found }
        for (id, call) in overdue where call.kind != .change {
            // An idempotent write that began in an earlier raft term is retried. Its proposal went to the former leader
            // and is lost, but etcd would wait seven seconds for it.
            let isLost: Bool = call.kind == .idempotent && trouble == nil && call.term != 0 && call.term < term
            guard let successor = serving ?? (call.kind == .local ? running : isLost ? endpoint : nil) else { continue }
            state.calls[id] = nil
            review.moves.append((call, successor))
        }
    }
}
