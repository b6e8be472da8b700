internal import Base
internal import Logging
internal import MartletHTTP2
internal import NIOCore

/// Chooses the member for one event loop's calls. Used on that loop.
///
/// Sending new calls to another member does no harm, and one failed probe suffices. Leaving a member fails its open
/// calls, and a quiet watch may find its revision compacted. So it must have failed after another one has served.
final class MemberChoice {
    /// The time for a probe, and the pause between two.
    private static let probeTimeout: TimeAmount = .seconds(1)
    /// The time for a probe grows to this while no member serves: all may be slow.
    private static let maxProbeTimeout: TimeAmount = .seconds(4)
    /// How many times quicker another member must be than one that is left for its slowness.
    private static let slownessRatio: Int64 = 4
    /// Silence after a call at which the member is greeted, and after the greeting at which new calls go elsewhere.
    private static let silenceTimeout: TimeAmount = .milliseconds(250)

    private let loop: any EventLoop
    private let endpoints: Endpoints
    private let search: MemberSearch
    private let logger: Logger
    /// The others have calls left from when they were the current one.
    private var links: [MemberLink] = []
    private var current: MemberLink?
    /// Like a change that has failed since the last probe.
    private var pendingTrial: TrialWrite?
    /// For each call of ``connect(_:)`` to an endpoint; longer after a failure.
    private var connectTimeout: TimeAmount = MemberChoice.probeTimeout
    /// New calls go to another member from now on.
    var didMove: () -> Void = {}

    init(_ endpoints: Endpoints, _ settings: ClientConfiguration, on loop: any EventLoop, logger: Logger) {
        self.endpoints = endpoints
        self.loop = loop
        self.logger = logger
        search = MemberSearch(endpoints, settings, on: loop, logger: logger)
    }

    /// For a call that begins now; nil if ``connect(_:)`` must come first.
    func connectionForCall() -> GRPCClientConnection? {
        guard let current, let connection = current.connectionWithCapacity else { return nil }
        awaitAnswer(from: current)
        return connection
    }

    /// Adds a connection to the current member. Without one, takes the best endpoint that answers.
    /// - Parameter finish: gets nil after a success.
    func connect(_ finish: @escaping (GRPCStatus?) -> Void) {
        let ending: (Result<MemberSearch.Found, GRPCStatus>) -> Void = { [self] result in
            if case .success(let found) = result { adopt(found.probe) }
            connectTimeout = result.failure == nil ? Self.probeTimeout : min(connectTimeout * 2, Self.maxProbeTimeout)
            finish(result.failure)
        }
        guard let current, current.isOpen else {
            let all: [ServerURL] = endpoints.all
            return search.find(
                all.count > 1 ? .read : .answer, among: all, within: connectTimeout, orAtLeast: .answers, ending)
        }
        awaitAnswer(from: current)
        // It may serve the connections that it has, and take no further one.
        search.find(.answer, among: current.isFull ? [] : [current.url], within: connectTimeout) { [self] result in
            let rest: [ServerURL] = others(than: current).filter { url in
                !links.contains { $0.url == url && $0.isFull }
            }
            guard case .failure = result, !rest.isEmpty else { return ending(result) }
            search.find(.read, among: rest, within: connectTimeout, ending)
        }
    }

    /// Makes a member that serves the current one, unless it is so already.
    /// - Parameter finish: gets the time of its probe.
    func findServing(
        within time: TimeAmount, except failed: MemberLink? = nil,
        _ finish: @escaping (Result<TimeAmount, GRPCStatus>) -> Void
    ) {
        func searchOthers(than url: ServerURL?, after fault: GRPCStatus?) {
            let urls: [ServerURL] = endpoints.all.filter { $0 != url && $0 != failed?.url }
            search.find(.read, among: urls, within: time) { [self] result in
                if case .success(let found) = result { adopt(found.probe) }
                finish(result.map(\.took).mapError { fault ?? $0 })
            }
        }
        guard current !== failed, let probe = current?.probe else { return searchOthers(than: nil, after: nil) }
        let start: NIODeadline = .now()
        probe.read(within: time) { fault in
            guard let fault else { return finish(.success(.now() - start)) }
            searchOthers(than: probe.url, after: fault)
        }
    }

    /// A client's change has failed in a way that may be the member's own.
    func doubt(_ change: @autoclosure () -> TrialWrite?) { if pendingTrial == nil { pendingTrial = change() } }

    private func adopt(_ probe: MemberProbe) {
        let known: MemberLink? = links.first { $0.url == probe.url }
        let link: MemberLink = known ?? MemberLink(probe.url)
        if link !== current || !link.isOpen {
            logger.info("connected to an endpoint", metadata: ["endpoint": "\(probe.url)"])
        }
        link.add(probe)
        if let former = exchange(&current, with: link), former !== link { didMove() }
        guard known == nil else { return }
        links.append(link)
        watch(link)
    }

    private func others(than link: MemberLink) -> [ServerURL] { endpoints.all.filter { $0 != link.url } }

    private func leave(_ link: MemberLink, because reason: String) {
        logger.warning("leaving an endpoint", metadata: ["endpoint": "\(link.url)", "reason": "\(reason)"])
        link.close()
    }

    // MARK: Leaving a member

    /// A member that is still silent when another one has answered gets no new calls. If that one serves, it loses its
    /// open ones a second later. One that is only far away or slow has sent something by then.
    private func awaitAnswer(from link: MemberLink) {
        guard !exchange(&link.isAwaitingAnswer, with: true) else { return }
        let start: NIODeadline = .now()
        func isSilent() -> Bool {
            link.isAwaitingAnswer = link.isOpen && link.isSilent(since: start)
            return link.isAwaitingAnswer
        }
        loop.assumeIsolated().scheduleTask(in: Self.silenceTimeout) { [self] in
            guard isSilent() else { return }
            link.probe?.checkHealth(within: Self.silenceTimeout) { [self] _ in
                guard isSilent() else { return }
                search.find(.read, among: others(than: link), within: Self.probeTimeout, orAtLeast: .servesStaleReads) {
                    [self] result in
                    guard case .success(let other) = result else { return link.isAwaitingAnswer = false }
                    guard isSilent() else { return other.probe.close() }
                    if link === current { adopt(other.probe) } else { other.probe.close() }
                    loop.assumeIsolated().scheduleTask(in: Self.probeTimeout) { [self] in
                        if isSilent(), other.rank == .meetsNeed { leave(link, because: "it does not answer") }
                        link.isAwaitingAnswer = false
                    }
                }
            }
        }
    }

    /// Probes a member for as long as it is used.
    /// - Parameter isOutdone: its last probe has failed, and another member has served since then.
    private func watch(_ link: MemberLink, within time: TimeAmount = probeTimeout, isOtherServing: Bool = false) {
        loop.assumeIsolated().scheduleTask(in: Self.probeTimeout) { [self] in
            link.tidy()
            if link.isIdle, link !== current || !link.isOpen {
                links.removeAll { $0 === link }
                if link === current { current = nil }
                return link.close()
            }
            guard let probe = link.probe, !others(than: link).isEmpty else { return watch(link) }
            if link === current { awaitAnswer(from: link) }
            probe.read(within: time) { [self] fault in
                guard let fault else { return checkWrites(at: link) }
                findServing(within: time, except: link) { [self] result in
                    guard case .success(let took) = result else {
                        if time == Self.probeTimeout {
                            logger.warning("no endpoint serves", metadata: ["error": "\(link.url): \(fault.message)"])
                        }
                        return watch(link, within: min(time * 2, Self.maxProbeTimeout))
                    }
                    guard isOtherServing else {
                        return watch(
                            link, within: max(Self.probeTimeout * 2, took * Self.slownessRatio), isOtherServing: true)
                    }
                    if link !== current, link.isOpen { leave(link, because: fault.message) }
                    watch(link)
                }
            }
        }
    }

    /// A member that serves reads but takes no change keeps its open calls, and new ones go to one that takes it.
    private func checkWrites(at link: MemberLink) {
        guard link === current, let change = pendingTrial.take(), let probe = link.probe else { return watch(link) }
        probe.attempt(change, within: Self.probeTimeout) { [self] fault in
            guard let fault, fault.isTransient else { return watch(link) }
            search.find(.change(change), among: others(than: link), within: Self.probeTimeout) { [self] result in
                defer { watch(link) }
                guard case .success(let other) = result else { return }
                logger.warning(
                    "an endpoint takes no changes", metadata: ["endpoint": "\(link.url)", "error": "\(fault.message)"])
                adopt(other.probe)
            }
        }
    }
}
