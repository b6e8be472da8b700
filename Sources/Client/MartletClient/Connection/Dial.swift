internal import NIOCore
internal import Synchronization

/// One attempt to connect to an endpoint. It looks up the endpoint's name, races the addresses against each other (RFC
/// 8305), and keeps the connection that answers first. `submit` passes a call on to that connection.
final class Dial: Sendable {
    enum Outcome {
        case linked(Link)
        case failed(CallError, at: ContinuousClock.Instant)
    }

    private struct State {
        var outcome: Outcome?
        /// The calls that wait for the outcome, oldest first.
        var waiting: CircularBuffer<Call> = CircularBuffer(initialCapacity: 1)
    }

    private enum Event {
        case found(Result<[String], any Error>)
        case ended(Link, Result<Void, any Error>)
        case due
    }

    /// How long a call waits for a connection before it tries the next endpoint. The dial continues in the background.
    private static let connectWait: Duration = .milliseconds(300)
    /// The delay before the next address is tried. Go uses the same value.
    private static let stagger: TimeAmount = .milliseconds(300)
    /// How often the name is looked up again while no address answers. The address of a deleted pod drops packets, and
    /// its DNS record changes only later.
    private static let lookupInterval: TimeAmount = .seconds(1)

    let route: Route
    private let disconnected: @Sendable () -> Void
    private let state: Mutex<State> = Mutex(State())
    private let events: AsyncStream<Event>
    private let sink: AsyncStream<Event>.Continuation

    init(_ route: Route, disconnected: @escaping @Sendable () -> Void) {
        self.route = route
        self.disconnected = disconnected
        (events, sink) = AsyncStream<Event>.makeStream()
    }

    /// The result of the dial; nil while the dial is in progress.
    var outcome: Outcome? { state.withLock { $0.outcome } }

    var link: Link? { if case .linked(let link) = outcome { link } else { nil } }

    /// Starts a call on the dial's connection. The call fails if the dial does, or if it has to wait too long for it.
    func submit(_ call: Call) {
        let outcome: Outcome? = state.withLock { state in
            if state.outcome == nil { state.waiting.append(call) }
            return state.outcome
        }
        if let outcome { return Self.pass(call, to: outcome) }
        let wait: Duration = min(Self.connectWait, call.head.deadline.map { ($0 - .now).bounded } ?? Self.connectWait)
        route.executor.loop.scheduleTask(in: TimeAmount(wait)) { [self] in
            let overdue: Call? = state.withLock { state in
                state.waiting.firstIndex { $0 === call }.map { state.waiting.remove(at: $0) }
            }
            overdue?.end(wait < Self.connectWait ? .timedOut : .unavailable("no connection yet"))
        }
    }

    private static func pass(_ call: Call, to outcome: Outcome) {
        switch outcome {
        case .linked(let link): call.start(on: link)
        case .failed(let error, _): call.end(error)
        }
    }

    /// Connects, and returns when the resulting connection has closed. Run this on the event loop, because NIO opens a
    /// socket on the calling thread.
    func run() async { await withDiscardingTaskGroup { await race(in: &$0) } }

    /// Takes the dial out of use. Calls in flight finish, and calls that are waiting for a connection fail.
    func retire() {
        fail(.unavailable("the endpoint is no longer in use"))
        link?.retire()
    }

    private func race(in group: inout DiscardingTaskGroup) async {
        let lastLookup: ContinuousClock.Instant = .now + route.configuration.connectTimeout
        var open: [Link] = []
        var untried: ArraySlice<String> = []
        var failure: (error: any Error, isOfServer: Bool)?
        var timer: Scheduled<Void>?
        defer {
            timer?.cancel()
            for loser in open where loser !== link { loser.abort() }
        }
        if outcome == nil { route.lookUp { [sink] in sink.yield(.found($0)) } }
        for await event in events where outcome == nil {
            switch event {
            case .found(.success(let addresses)):
                abortStale(&open, keeping: addresses)
                untried =
                    Self.alternating(addresses).filter { address in !open.contains { $0.address == address } }[...]
            case .found(.failure(let error)):
                failure = failure ?? (error, false)
                // If the name no longer exists, stop connecting to its old addresses. In Kubernetes, a deleted pod's
                // name has no DNS record until the replacement pod has an address.
                if Route.isUnknownHost(error) { abortStale(&open, keeping: []) }
            case .ended(let link, let result):
                guard open.contains(where: { $0 === link }) else { continue }
                switch result {
                case .success: return decide(.linked(link))
                // Keep an error that came from a server, such as a refused certificate. It is more useful than a
                // failure to reach another address.
                case .failure(let error): if failure?.isOfServer != true { failure = (error, link.isAccepted) }
                }
                open.removeAll { $0 === link }
            case .due where untried.isEmpty:
                if ContinuousClock.now < lastLookup { route.lookUp { [sink] in sink.yield(.found($0)) } }
                continue
            case .due: break
            }
            if let address = untried.popFirst() {
                let link = Link(to: address, route, disconnected: disconnected)
                open.append(link)
                group.addTask { [sink] in await link.run { sink.yield(.ended(link, $0)) } }
            }
            if open.isEmpty { break }
            timer?.cancel()
            timer = route.executor.loop.scheduleTask(in: untried.isEmpty ? Self.lookupInterval : Self.stagger) {
                [sink] in sink.yield(.due)
            }
        }
        fail(.unavailable(failure.map { "\($0.error)" } ?? "no address to connect to"))
    }

    /// Aborts pending connections to addresses that the name no longer resolves to. Such an address may be reassigned
    /// to another cluster before the next SYN is sent.
    private func abortStale(_ open: inout [Link], keeping addresses: [String]) {
        let stale: [Link] = open.filter { !$0.isAccepted && !addresses.contains($0.address) }
        for link in stale { link.abort() }
        open.removeAll { link in stale.contains { $0 === link } }
    }

    /// Orders addresses so that IPv4 and IPv6 alternate, beginning with the family of the first address.
    private static func alternating(_ all: [String]) -> [String] {
        let ipv6 = all.filter { $0.contains(":") }
        let ipv4 = all.filter { !$0.contains(":") }
        let families: [[String]] = all.first == ipv6.first ? [ipv6, ipv4] : [ipv4, ipv6]
        return all.indices.flatMap { place in families.compactMap { $0.dropFirst(place).first } }
    }

    private func fail(_ error: CallError) { decide(.failed(error, at: .now)) }

    private func decide(_ outcome: Outcome) {
        let waiting: CircularBuffer<Call> = state.withLock { state in
            state.outcome = state.outcome ?? outcome
            defer { state.waiting = [] }
            return state.waiting
        }
        for call in waiting { Self.pass(call, to: outcome) }
        sink.finish()
    }
}
