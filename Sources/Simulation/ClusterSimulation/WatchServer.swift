internal import Base
internal import Checkers
internal import MartletAuth
internal import MartletEtcdProto
internal import MartletMVCC
internal import MartletMemberCore
internal import MartletMemberRuntime
package import MartletWatch
internal import Platform
internal import Simulation
internal import SwiftProtobuf

/// Serves the watches of one simulated member's clients. It drives a ``Watch/WatchHub``, which matches changes to
/// watches, just as each event loop of the real server does. Each stream has one watch.
final class WatchServer {
    private struct Client {
        /// A number for this stream that is never reused. `WatchHub` reuses its own stream numbers while old responses
        /// may still be in flight.
        var serial: Int
        var receive: (WatchStreamEvent) throws -> Void
        /// The arrival time of the latest response. Later responses arrive after it, so that they stay in order.
        var lastArrival: Instant
        /// How long the client needs for each response.
        var slowness: Duration
        /// The client's credentials; nil for an administrator's.
        var credentials: ClientCredentials?
    }

    fileprivate(set) var hub: WatchHub
    private var clients: [Int: Client] = [:]
    private var lastSerial = 0

    init(_ member: Member, limits: WatchLimits = WatchLimits()) {
        hub = WatchHub(
            limits: limits,
            header: ResponseHeader(clusterID: member.clusterID, memberID: member.localID, term: member.term))
    }

    /// The time by which all clients will have read the responses sent so far.
    var lastArrival: Instant? { clients.values.map(\.lastArrival).max() }

    fileprivate func open(
        slowness: Duration, credentials: ClientCredentials?, _ receive: @escaping (WatchStreamEvent) throws -> Void
    ) -> (stream: Int, serial: Int) {
        let stream = hub.open()
        lastSerial += 1
        clients[stream] = Client(
            serial: lastSerial, receive: receive, lastArrival: Instant(nanoseconds: 0), slowness: slowness,
            credentials: credentials)
        return (stream, lastSerial)
    }

    fileprivate func close(_ stream: Int) {
        guard clients.removeValue(forKey: stream) != nil else { return }
        hub.close(stream)
    }

    /// Queues a watch response that reaches the client at `time`.
    /// - Returns: the time by which the client will have read the response, the stream's unique number, and the
    ///   client's callback; nil if the stream is closed.
    fileprivate func arrival(
        on stream: Int, _ time: Instant
    ) -> (time: Instant, serial: Int, receive: (WatchStreamEvent) throws -> Void)? {
        guard let client = clients[stream] else { return nil }
        let arrival = max(time, client.lastArrival) + client.slowness
        clients[stream]?.lastArrival = arrival
        return (arrival, client.serial, client.receive)
    }

    fileprivate func credentials(for request: FeedRequest) -> ClientCredentials? {
        if case .revision(let id, _, _) = request { clients[id.stream]?.credentials } else { nil }
    }

    fileprivate func isOpen(_ stream: Int, _ serial: Int) -> Bool { clients[stream]?.serial == serial }

    /// Ends a watch stream.
    /// - Returns: the callback that receives the stream's events; nil if the stream was already closed.
    fileprivate func end(_ stream: Int) -> ((WatchStreamEvent) throws -> Void)? {
        defer { close(stream) }
        return clients[stream]?.receive
    }

    /// Ends all watch streams.
    /// - Returns: the callbacks that receive the streams' events, ordered by stream.
    func endAll() -> [(WatchStreamEvent) throws -> Void] {
        let streams = clients.keys.sorted()
        let receivers = streams.compactMap { clients[$0]?.receive }
        for stream in streams { close(stream) }
        return receivers
    }
}

extension World {
    private struct WatchStreamID {
        var member: Int
        var process: Int
        var stream: Int
        var serial: Int
    }

    package func watch(
        _ description: WatchDescription, at i: Int, slowness: Duration,
        _ receive: @escaping (WatchStreamEvent) throws -> Void
    ) -> WatchControls? {
        watch(description, at: i, slowness: slowness, credentials: nil, receive)
    }

    /// Opens a stream with one watch at member `i`, or returns nil if the member is down.
    /// - Parameter credentials: the client's credentials; nil for an administrator's.
    func watch(
        _ description: WatchDescription, at i: Int, slowness: Duration, credentials: ClientCredentials?,
        _ receive: @escaping (WatchStreamEvent) throws -> Void
    ) -> WatchControls? {
        guard cluster.members[i] != nil, let watches = machines[i].watches else { return nil }
        let (stream, serial) = watches.open(slowness: slowness, credentials: credentials, receive)
        let id = WatchStreamID(member: i, process: machines[i].process, stream: stream, serial: serial)
        watches.hub.receive(.create(description), on: id.stream)
        forwardWatches(of: i)
        return WatchControls(
            requestProgress: { [unowned self] in requestProgress(id) }, close: { [unowned self] in close(id) })
    }

    private func requestProgress(_ id: WatchStreamID) {
        guard let watches = server(of: id) else { return }
        watches.hub.receive(.progress, on: id.stream)
        forwardWatches(of: id.member)
    }

    private func close(_ id: WatchStreamID) {
        guard let watches = server(of: id) else { return }
        watches.close(id.stream)
        forwardWatches(of: id.member)
    }

    private func server(of id: WatchStreamID) -> WatchServer? {
        guard machines[id.member].process == id.process, let watches = machines[id.member].watches,
            watches.isOpen(id.stream, id.serial)
        else { return nil }
        return watches
    }

    /// Passes the changes and other messages that member `i` has published to the watches of its clients.
    func serveWatches(of i: Int, _ member: SimulatedMember) {
        if member.watchMessages.isEmpty { return }
        for message in member.takeWatchMessages() {
            machines[i].watches?.hub.receive(message)
            if case .ended = message { loseWatches(of: i) }
        }
        forwardWatches(of: i)
    }

    /// Ends all watch streams of a member, and notifies their clients.
    func loseWatches(of i: Int) {
        for receive in machines[i].watches?.endAll() ?? [] {
            scheduler.schedule(after: draw(Self.clientLatency)) { try receive(.lost) }
        }
    }

    /// Lets the watches at member `i` catch up. Then passes the watches' requests to the member, and the watch
    /// responses to the clients.
    private func forwardWatches(of i: Int) {
        guard let member = cluster.members[i], let watches = machines[i].watches else { return }
        watches.hub.work()
        // End the streams that the member cannot serve, for example because it has no leader.
        for (stream, _) in watches.hub.takeFailures() {
            guard let receive = watches.end(stream) else { continue }
            scheduler.schedule(after: draw(Self.clientLatency)) { try receive(.lost) }
        }
        let requests = watches.hub.takeFeedRequests()
        if !requests.isEmpty {
            member.post(
                requests.map {
                    ClientRequest(callID: 0, body: .watch($0), credentials: watches.credentials(for: $0) ?? credentials)
                })
            wake(i)
        }
        watches.hub.takeOutput { stream, output in
            for message in output.messages {
                send(Array(output.bytes[message]), on: stream, of: i, isLast: message == output.messages.last)
            }
        }
        let process = machines[i].process
        if watches.hub.hasWork {
            scheduler.schedule(after: .microseconds(50)) { [unowned self] in
                if machines[i].process == process { forwardWatches(of: i) }
            }
        }
    }

    private func send(_ bytes: [UInt8], on stream: Int, of i: Int, isLast: Bool) {
        guard let watches = machines[i].watches,
            let (arrival, serial, receive) = watches.arrival(on: stream, now + draw(Self.clientLatency))
        else { return }
        log.record(UInt64(i), UInt64(stream), UInt64(bytes.count), text: "m\(i) watch \(stream): \(bytes.count) bytes")
        scheduler.schedule(at: arrival) { [unowned self] in
            // A response that was in flight when its stream ended is lost.
            guard machines[i].watches === watches, watches.isOpen(stream, serial) else { return }
            guard let response = try? Etcdserverpb_WatchResponse(serializedBytes: bytes) else {
                throw Violation("clients can read the responses", "a watch response of member \(i)")
            }
            try receive(.response(response))
            if isLast, watches.hub.drained(stream) { forwardWatches(of: i) }
        }
    }
}
