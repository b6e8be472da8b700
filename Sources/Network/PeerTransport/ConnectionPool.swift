internal import NIOCore
internal import NIOHTTP1

/// The connections on which clients' calls are forwarded to one peer over HTTP. Used on its event loop only.
///
/// One connection is opened together with the raft streams, and kept alive by probes (`GET /raft/probing`). A new
/// connection is used only after it has answered a probe. A request takes whichever connection is free first, so it
/// never waits for one particular dial.
final class ConnectionPool {
    /// The time after which an extra idle connection is closed. It is shorter than the peer's idle timeout, because a
    /// close by the peer could lose a request.
    private static let idleTime: TimeAmount = .seconds(3)

    private let core: TransportCore
    private let urls: () -> [String]
    private let stream: () -> PeerTarget?
    /// A counter that selects where to dial the peer: at the address of an open raft stream, or at one of the peer's
    /// URLs. A failed dial increments it.
    private var attempt: Int = 0
    /// The idle connections, with the most recently used at the end.
    private var idle: [Link] = []
    private var busy: [ObjectIdentifier: Link] = [:]
    /// The number of connections in `busy` that are new, and have not answered the test request that precedes their
    /// first use.
    private var opening: Int = 0
    private var waiting: CircularBuffer<Waiting> = CircularBuffer(initialCapacity: 0)
    private var isClosed: Bool = false

    private struct Link {
        var connection: PersistentConnection
        var url: String
        /// The peer's address, as used by a raft stream at the time when this connection was opened.
        var streamAddress: SocketAddress?
        var idleSince: NIODeadline = .distantPast
    }

    private struct Waiting {
        var request: PeerRequest
        var deadline: NIODeadline
        var finish: (Result<ReceivedResponse, any Error>) -> Void
    }

    /// - Parameter stream: returns the target to which a raft stream is currently connected, or nil if none is.
    init(_ core: TransportCore, urls: @escaping () -> [String], stream: @escaping () -> PeerTarget?) {
        self.core = core
        self.urls = urls
        self.stream = stream
    }

    /// Whether the pool has an open connection, so that a request needs no dial.
    var hasConnection: Bool { busy.count > opening || idle.contains { $0.connection.isReady(for: $0.url) } }

    /// - Parameter finish: called once, on the event loop.
    func send(_ request: PeerRequest, finish: @escaping (Result<ReceivedResponse, any Error>) -> Void) {
        guard !isClosed else { return finish(.failure(PeerFailure.closed)) }
        waiting.append(Waiting(request: request, deadline: core.eventLoop.now + request.timeout, finish: finish))
        dispatch()
    }

    /// Keeps one connection open, by dialling or by sending a test request, and closes the idle connections left over
    /// from a burst. While the peer is reachable, call this at intervals shorter than the peer's idle timeout.
    func keepOne() {
        guard !isClosed else { return }
        while let first = waiting.first, first.deadline <= core.eventLoop.now {
            waiting.removeFirst().finish(.failure(PeerFailure.timeout))
        }
        if let link = takeIdle() {
            let isInUse = core.eventLoop.now - link.idleSince < .seconds(1)
            if isInUse { idle.append(link) } else { use(link, for: probe) { _ in } }
        } else if busy.isEmpty {
            open()
        }
        let stale = idle.prefix { core.eventLoop.now - $0.idleSince >= Self.idleTime }.count
        for link in idle.prefix(stale) { link.connection.close() }
        idle.removeFirst(stale)
    }

    /// Closes all connections. Requests in flight are dropped without a callback, and waiting requests fail.
    func close() {
        isClosed = true
        closeIdle()
        for link in busy.values { link.connection.close() }
        busy = [:]
        failWaiting(PeerFailure.closed)
    }

    private func closeIdle() {
        while let link = idle.popLast() { link.connection.close() }
    }

    private var probe: PeerRequest { PeerRequest(method: .GET, path: "/raft/probing", timeout: core.requestTimeout) }

    private func dispatch() {
        while !waiting.isEmpty, let link = takeIdle() {
            let next = waiting.removeFirst()
            use(link, for: next.request, next.finish)
        }
        while opening < min(waiting.count, PeerLimits.forwardingDials), busy.count < PeerLimits.connections {
            let before = opening
            open()
            // Stop if the dial has failed immediately, because the next one would too.
            if opening <= before { return }
        }
    }

    private func takeIdle() -> Link? {
        while let link = idle.popLast() {
            // Drop a connection to the peer's old address. Another cluster may have that address now, and would not
            // know this cluster's leases.
            let hasMoved = stream()?.address.map { $0 != link.streamAddress } ?? false
            if !hasMoved, link.connection.isReady(for: link.url) { return link }
            link.connection.close()
        }
        return nil
    }

    private func open() {
        let stream = stream()
        let urls = urls()
        let used = attempt
        var targets = urls.map { PeerTarget(url: $0) }
        if let stream, urls.contains(stream.url) { targets.insert(stream, at: 0) }
        let target = targets.isEmpty ? PeerTarget(url: "") : targets[used % targets.count]
        var connector = core.connector
        connector.knownAddress = target.address
        opening += 1
        let link = Link(connection: PersistentConnection(connector), url: target.url, streamAddress: stream?.address)
        use(link, for: probe, isFirst: true) { [self] result in
            opening -= 1
            if case .failure = result, attempt == used { attempt += 1 }
        }
    }

    private func use(
        _ link: Link, for request: PeerRequest, isFirst: Bool = false,
        _ finish: @escaping (Result<ReceivedResponse, any Error>) -> Void
    ) {
        busy[ObjectIdentifier(link.connection)] = link
        link.connection.send(request, to: link.url) { [self] result in
            busy[ObjectIdentifier(link.connection)] = nil
            switch result {
            case .success:
                // If the response closed the connection, send the next request on a new one without testing that first.
                // Behind a proxy that closes after every response, the pool would otherwise send nothing but test
                // requests.
                if !link.connection.isReady(for: link.url), let next = waiting.popFirst() {
                    use(link, for: next.request, next.finish)
                } else {
                    var link = link
                    link.idleSince = core.eventLoop.now
                    idle.append(link)
                }
                finish(result)
                dispatch()
            case .failure(let error):
                // After a timeout the idle connections are probably dead too, and each would cost another timeout.
                if case PeerFailure.timeout = error, request.method == .POST { closeIdle() }
                finish(result)
                // After a failed dial, do not dial again until the next request arrives.
                if !isFirst { dispatch() }
                if busy.isEmpty { failWaiting(error) }
            }
        }
    }

    private func failWaiting(_ error: any Error) {
        let failed = waiting
        waiting.removeAll()
        for each in failed { each.finish(.failure(error)) }
    }
}

/// Where to dial a peer.
struct PeerTarget {
    var url: String
    /// The address to which a raft stream for `url` is currently connected, or nil if the URL's host has to be
    /// resolved.
    var address: SocketAddress?
}
