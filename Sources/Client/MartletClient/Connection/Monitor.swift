internal import Synchronization

/// Tells a member that does not serve from a call that is slow, and moves calls away from the first.
///
/// 1. A call that is overdue makes its member get a probe. While that is answered, the call is slow, and stays.
/// 2. If it is not, the other members get probes. Calls move only to one that has answered a later probe much sooner,
///    so none moves while all members are slow or have the same trouble.
/// 3. An endpoint has one probe open at a time, however many calls wait.
final class Monitor: Sendable {
    typealias Instant = ContinuousClock.Instant

    /// A call that is open at a member.
    struct Call {
        let endpoint: Endpoint
        let kind: CallKind
        /// How long it waits before the probe, and then for the probe.
        let patience: Duration
        /// Nil for a stream that expects no response now.
        var since: Instant?
        /// Ends the attempt. Never called for a `change`.
        let leave: @Sendable (Move) -> Void
    }

    /// Ends an attempt whose call is to go on at `successor`.
    struct Move: Error {
        let successor: Endpoint
    }

    enum Answer: Equatable {
        case serves(term: UInt64)
        /// The member runs, and may serve calls that need no leader.
        case refuses
        case fails
    }

    private struct Probes {
        var open: Instant?
        var last: (sent: Instant, ended: Instant, answer: Answer)?
        /// The start of a call that was cancelled without a response. Callers with timers of their own leave those.
        var abandoned: Instant?
    }

    private struct State {
        var calls: [ObjectIdentifier: Call] = [:]
        var probes: [ObjectIdentifier: Probes] = [:]
        /// The newest term that a probe has found, and when.
        var term: (number: UInt64, since: Instant) = (0, .now)
        var isAsleep: Bool = true

        subscript(endpoint: Endpoint) -> Probes {
            get { probes[ObjectIdentifier(endpoint)] ?? Probes() }
            set { probes[ObjectIdentifier(endpoint)] = newValue }
        }
    }

    /// What one look at the calls has decided.
    private struct Review {
        let now: Instant = .now
        var probes: [Endpoint] = []
        var silent: [(endpoint: Endpoint, since: Instant)] = []
        var moves: [(call: Call, successor: Endpoint)] = []
    }

    private static let tick: Duration = .milliseconds(50)
    private static let longestPatience: Duration = .milliseconds(500)
    /// A stream that has to move interrupts all its watches.
    private static let patienceOfIdleStreams: Duration = .seconds(2)
    private static let probeInterval: Duration = .seconds(1)

    private let endpoints: Endpoints
    private let state: Mutex<State> = Mutex(State())
    private let alarms: (stream: AsyncStream<Void>, continuation: AsyncStream<Void>.Continuation) =
        AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(1))

    init(_ endpoints: Endpoints) { self.endpoints = endpoints }

    /// Leaves a call that has to move more than half of its time.
    static func patience(within timeout: Duration) -> Duration { max(tick, min(timeout / 6, longestPatience)) }

    // MARK: Calls

    func begin(_ attempt: Attempt, _ call: Call) { change { $0.calls[ObjectIdentifier(attempt)] = call } }

    func expectResponse(_ isExpected: Bool, for attempt: Attempt) {
        change { $0.calls[ObjectIdentifier(attempt)]?.since = isExpected ? .now : nil }
    }

    func end(_ attempt: Attempt, isAbandoned: Bool = false) {
        state.withLock { state in
            guard let call = state.calls.removeValue(forKey: ObjectIdentifier(attempt)) else { return }
            if isAbandoned, state[call.endpoint].abandoned == nil { state[call.endpoint].abandoned = call.since }
        }
    }

    /// An endpoint has become suspect.
    func wake() { change { _ in } }

    private func change(_ body: (inout State) -> Void) {
        let wasAsleep: Bool = state.withLock { state in
            body(&state)
            defer { state.isAsleep = false }
            return state.isAsleep
        }
        if wasAsleep { alarms.continuation.yield() }
    }

    // MARK: Probes

    /// Until it is cancelled. It has no timer while no call waits and no endpoint is suspect.
    func run(probe: @escaping @Sendable (Endpoint) async -> Answer) async {
        await withDiscardingTaskGroup { group in
            for await _ in alarms.stream {
                var pause: Duration? = Self.tick
                while let duration = pause, (try? await Task.sleep(for: duration)) != nil {
                    var review: Review = Review()
                    pause = state.withLock { look(at: &$0, &review) }
                    for (endpoint, since) in review.silent { endpoint.hasFailed(callBegunAt: since, isSilent: true) }
                    for (call, successor) in review.moves { call.leave(Move(successor: successor)) }
                    for endpoint in review.probes {
                        group.addTask { self.record(await probe(endpoint), of: endpoint) }
                    }
                }
            }
        }
    }

    private func record(_ answer: Answer, of endpoint: Endpoint) {
        change { state in
            guard let sent = state[endpoint].open else { return }
            state[endpoint] = Probes(last: (sent, .now, answer))
            if case .serves(let term) = answer, term != state.term.number { state.term = (term, .now) }
        }
    }

    /// - Returns: the time until the next look; nil if there is nothing to look at.
    private func look(at state: inout State, _ review: inout Review) -> Duration? {
        let all: [Endpoint] = endpoints.all
        state.probes = state.probes.filter { id, _ in all.contains { ObjectIdentifier($0) == id } }
        for endpoint in all where all.count > 1 {
            if endpoint.isSuspect { probe(endpoint, after: Self.probeInterval, &state, &review) }
            examine(endpoint, beside: all.filter { $0 !== endpoint }, &state, &review)
        }
        if state.calls.values.contains(where: { $0.since != nil }) { return Self.tick }
        if all.count > 1, all.contains(where: { $0.isSuspect || state[$0].abandoned != nil }) { return Self.tick * 4 }
        state.isAsleep = true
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
        let (now, own): (Instant, Probes) = (review.now, state[endpoint])
        let silence: Duration = own.open.map { now - $0 } ?? .zero
        let overdue: [ObjectIdentifier: Call] = state.calls.filter { _, call in
            call.endpoint === endpoint
                && call.since.map { now - $0 >= call.patience } ?? (silence >= Self.patienceOfIdleStreams)
        }
        let isAbandoned: Bool = own.abandoned.map { now - $0 >= Self.longestPatience } ?? false
        guard isAbandoned || !overdue.isEmpty else { return }
        let patience: Duration = overdue.values.reduce(Self.longestPatience) { min($0, $1.patience) }
        // On a slow link the answer to a probe would wait behind the response that is arriving.
        guard !endpoint.link.isReceiving(within: patience * 3) else { return }
        probe(endpoint, after: patience, &state, &review)

        let isSilent: Bool = silence >= patience
        var trouble: Instant? = isSilent ? own.open : nil
        if !isSilent, let last = own.last, overdue.values.contains(where: { $0.since ?? now < last.ended }) {
            if case .serves = last.answer {} else { trouble = last.ended }
        }
        var (serving, running): (Endpoint?, Endpoint?)
        for other in others where trouble != nil {
            probe(other, after: patience, &state, &review)
            guard let trouble, let last = state[other].last, last.sent >= trouble,
                !isSilent || silence >= (last.ended - last.sent) * 3
            else { continue }
            if case .serves = last.answer { serving = other }
            if last.answer == .refuses, isSilent { running = other }
        }
        if let trouble, isSilent, serving != nil { review.silent.append((endpoint, trouble)) }

        for (id, call) in overdue where call.kind != .change {
            // A proposal that went to the former leader is lost, and etcd waits seven seconds for it.
            let isLost: Bool = call.kind == .idempotent && trouble == nil && call.since ?? now < state.term.since
            guard let successor = serving ?? (call.kind == .local ? running : isLost ? endpoint : nil) else { continue }
            state.calls[id] = nil
            review.moves.append((call, successor))
        }
    }
}
