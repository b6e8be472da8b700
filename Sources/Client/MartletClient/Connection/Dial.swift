internal import GRPCCore
internal import NIOCore
internal import Synchronization

/// One attempt to connect to an endpoint. It looks up the endpoint's name, races the addresses against each other (RFC
/// 8305), and keeps the connection that answers first. Callers wait for the result with `client()`.
final class Dial: Sendable {
    enum Outcome {
        case linked(Link, Link.Client)
        case failed(RPCError, at: ContinuousClock.Instant)
    }

    private enum Event {
        case found(Result<[String], any Error>)
        case ended(Link, Result<Link.Client, any Error>)
        case due
    }

    /// The delay before the next address is tried. Go uses the same value.
    private static let stagger: TimeAmount = .milliseconds(300)
    /// How often the name is looked up again while no address answers. The address of a deleted pod drops packets, and
    /// its DNS record changes only later.
    private static let lookupInterval: TimeAmount = .seconds(1)

    let route: Route
    private let disconnected: @Sendable () -> Void
    private let decision: Mutex<Outcome?> = Mutex(nil)
    private let decided: Latch = Latch()
    private let events: AsyncStream<Event>
    private let sink: AsyncStream<Event>.Continuation

    init(_ route: Route, disconnected: @escaping @Sendable () -> Void) {
        self.route = route
        self.disconnected = disconnected
        (events, sink) = AsyncStream<Event>.makeStream()
    }

    /// The result of the dial; nil while the dial is in progress.
    var outcome: Outcome? { decision.withLock { $0 } }

    var link: Link? { if case .linked(let link, _) = outcome { link } else { nil } }

    /// Waits for the dial to finish, and returns the connection's gRPC client or throws the dial's error.
    func client() async throws -> Link.Client {
        while true {
            switch outcome {
            case .linked(_, let client): return client
            case .failed(let error, _): throw error
            case nil: try await decided.wait()
            }
        }
    }

    /// Connects, and returns when the resulting connection has closed. Run this on the event loop, because NIO opens a
    /// socket on the calling thread.
    func run() async { await withDiscardingTaskGroup { await race(in: &$0) } }

    /// Takes the dial out of use. Calls in flight finish, and calls that are waiting for a connection fail.
    func retire() {
        fail(RPCError(code: .unavailable, message: "the endpoint is no longer in use"))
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
                case .success(let client): return decide(.linked(link, client))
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
        fail(RPCError(code: .unavailable, message: "no address to connect to", cause: failure?.error))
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

    private func fail(_ error: RPCError) { decide(.failed(error, at: .now)) }

    private func decide(_ outcome: Outcome) {
        decision.withLock { $0 = $0 ?? outcome }
        decided.open()
        sink.finish()
    }
}
