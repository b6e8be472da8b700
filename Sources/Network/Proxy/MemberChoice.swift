internal import Base
internal import Logging
internal import MartletConnections
internal import MartletHTTP2
internal import NIOCore

/// Chooses the member for one event loop's calls, and leaves one that hangs or lacks a leader. Used on that loop.
///
/// A member is only left for one that has a leader: that fails the open calls, and a quiet watch may find its revision
/// compacted.
final class MemberChoice {
    private typealias Found = (url: ServerURL, connection: GRPCClientConnection)

    /// The time for an endpoint to show that it serves, and the interval at which it is asked again.
    private static let patience: TimeAmount = .seconds(1)
    /// Silence after a call at which the member is probed, and after the probe at which new calls go elsewhere.
    private static let shortWait: TimeAmount = .milliseconds(250)
    /// The health service's response with that status.
    private static let notServing: [UInt8] = [0x08, 0x02]
    /// A range request with only that flag.
    private static let serializable: [UInt8] = [0x38, 0x01]

    private let loop: any EventLoop
    private let endpoints: Endpoints
    private let settings: ClientConfiguration
    private let logger: Logger
    /// The others have calls left from when they were the current one.
    private var links: [MemberLink] = []
    private var current: MemberLink?
    private var turn: Int = Int.random(in: 0..<1 << 16)

    init(_ endpoints: Endpoints, _ settings: ClientConfiguration, on loop: any EventLoop, logger: Logger) {
        (self.endpoints, self.settings, self.loop, self.logger) = (endpoints, settings, loop, logger)
    }

    /// For a call that begins now; nil if ``connect(_:)`` must come first.
    func connectionForCall() -> GRPCClientConnection? {
        guard let current, let connection = current.connectionWithRoom else { return nil }
        awaitAnswer(from: current)
        return connection
    }

    /// Adds a connection to the current member. Without one, looks for an endpoint with a leader, and then for one that
    /// answers at all.
    /// - Parameter finish: gets nil after a success.
    func connect(_ finish: @escaping (GRPCStatus?) -> Void) {
        let ending: (Result<Found, GRPCStatus>) -> Void = { [self] result in
            switch result {
            case .success(let found):
                adopt(found)
                finish(nil)
            case .failure(let status): finish(status)
            }
        }
        if let current, current.isOpen {
            awaitAnswer(from: current)
            // It may serve the connections that it has, and take no further one.
            return search(among: current.isFull ? [] : [current.url], requiresLeader: false) { [self] result in
                let rest: [ServerURL] = others(than: current).filter { url in
                    !links.contains { $0.url == url && $0.isFull }
                }
                guard case .failure = result, !rest.isEmpty else { return ending(result) }
                search(among: rest, requiresLeader: true, ending)
            }
        }
        search(among: endpoints.all, requiresLeader: true) { [self] result in
            if case .success = result { return ending(result) }
            search(among: endpoints.all, requiresLeader: false, ending)
        }
    }

    private func adopt(_ found: Found) {
        let known: MemberLink? = links.first { $0.url == found.url }
        let link: MemberLink = known ?? MemberLink(found.url)
        if link !== current || !link.isOpen {
            logger.info("connected to an endpoint", metadata: ["endpoint": "\(found.url)"])
        }
        link.add(found.connection)
        current = link
        guard known == nil else { return }
        links.append(link)
        watch(link)
    }

    private func others(than link: MemberLink) -> [ServerURL] { endpoints.all.filter { $0 != link.url } }

    private func leave(_ link: MemberLink, because reason: String) {
        logger.warning("leaving an endpoint", metadata: ["endpoint": "\(link.url)", "reason": "\(reason)"])
        link.close()
    }

    // MARK: Asking endpoints

    private func search(
        among urls: [ServerURL], requiresLeader: Bool, _ finish: @escaping (Result<Found, GRPCStatus>) -> Void
    ) {
        guard !urls.isEmpty else {
            return finish(.failure(GRPCStatus(code: GRPCStatus.unavailable, message: "no endpoint has room")))
        }
        turn += 1
        let url: ServerURL = urls[turn % urls.count]
        func next(_ reason: String) {
            logger.debug("an endpoint does not serve", metadata: ["endpoint": "\(url)", "error": "\(reason)"])
            let rest: [ServerURL] = urls.filter { $0 != url }
            if !rest.isEmpty { return search(among: rest, requiresLeader: requiresLeader, finish) }
            finish(.failure(GRPCStatus(code: GRPCStatus.unavailable, message: "\(url): \(reason)")))
        }
        endpoints.connect(to: url, settings, on: loop).assumeIsolated().whenComplete { [self] result in
            switch result {
            case .failure(let error): next(NetworkErrorText.text(error))
            case .success(let connection):
                probe(connection, requiresLeader: requiresLeader) { fault in
                    guard let fault else { return finish(.success((url, connection))) }
                    _ = connection.close()
                    next(fault.message)
                }
            }
        }
    }

    /// A read without a key needs no user: a member that serves refuses it as invalid. Before that it refuses it for a
    /// missing leader, and as a learner unless it is serializable.
    private func probe(
        _ connection: GRPCClientConnection?, requiresLeader: Bool, within time: TimeAmount = patience,
        _ finish: @escaping (GRPCStatus?) -> Void
    ) {
        guard let connection else { return finish(GRPCStatus(code: GRPCStatus.unavailable, message: "closed")) }
        connection.call(
            path: "/etcdserverpb.KV/Range", message: requiresLeader ? [] : Self.serializable,
            metadata: requiresLeader ? [("hasleader", "true")] : [], deadline: .now() + time
        ).assumeIsolated().whenComplete { result in
            if case .failure(let status as GRPCStatus) = result, status.code != GRPCStatus.invalidArgument {
                return finish(status)
            }
            guard requiresLeader else { return finish(nil) }
            // One that refuses clients for its disk or its data still has a leader.
            connection.call(path: "/grpc.health.v1.Health/Check", message: [], deadline: .now() + time)
                .assumeIsolated().whenComplete { result in
                    let refuses: Bool = (try? result.get()) == Self.notServing
                    finish(refuses ? GRPCStatus(code: GRPCStatus.unavailable, message: "it does not serve") : nil)
                }
        }
    }

    // MARK: Leaving a member

    /// A member that is still silent when another one has answered gets no new calls, and loses its open ones a second
    /// later. One that is only far away or slow has sent something by then.
    private func awaitAnswer(from link: MemberLink) {
        guard !exchange(&link.isAwaitingAnswer, with: true) else { return }
        let start: NIODeadline = .now()
        func isSilent() -> Bool {
            link.isAwaitingAnswer = link.isOpen && link.isSilent(since: start)
            return link.isAwaitingAnswer
        }
        loop.assumeIsolated().scheduleTask(in: Self.shortWait) { [self] in
            guard isSilent() else { return }
            probe(link.connectionForProbe, requiresLeader: false, within: Self.shortWait) { [self] _ in
                guard isSilent() else { return }
                search(among: others(than: link), requiresLeader: true) { [self] result in
                    guard case .success(let other) = result else { return link.isAwaitingAnswer = false }
                    guard isSilent() else { return _ = other.connection.close() }
                    adopt(other)
                    loop.assumeIsolated().scheduleTask(in: Self.patience) { [self] in
                        if isSilent() { leave(link, because: "it does not answer") }
                        link.isAwaitingAnswer = false
                    }
                }
            }
        }
    }

    /// Leaves a member that fails two probes in a row.
    private func watch(_ link: MemberLink, hasFailed: Bool = false) {
        loop.assumeIsolated().scheduleTask(in: Self.patience) { [self] in
            link.tidy()
            if link.isIdle, link !== current || !link.isOpen {
                links.removeAll { $0 === link }
                if link === current { current = nil }
                return link.close()
            }
            guard link.isOpen, !others(than: link).isEmpty else { return watch(link) }
            awaitAnswer(from: link)
            probe(link.connectionForProbe, requiresLeader: true) { [self] fault in
                guard let fault, hasFailed else { return watch(link, hasFailed: fault != nil) }
                search(among: others(than: link), requiresLeader: true) { [self] result in
                    guard case .success(let other) = result else { return watch(link) }
                    // The other one may have stood still and name a former leader, or have heard of a new one first.
                    loop.assumeIsolated().scheduleTask(in: Self.patience) { [self] in
                        probe(link.connectionForProbe, requiresLeader: true, within: Self.shortWait) { [self] lasting in
                            defer { watch(link) }
                            guard lasting != nil, link.isOpen else { return _ = other.connection.close() }
                            adopt(other)
                            leave(link, because: fault.message)
                        }
                    }
                }
            }
        }
    }
}
