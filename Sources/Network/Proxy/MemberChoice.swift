internal import Base
internal import Logging
internal import MartletHTTP2
internal import NIOCore

/// Chooses the member that receives the calls of one event loop, and fails over to another member when necessary. It is
/// used only on that loop.
///
/// New calls go to another member after one failed probe, because that does no harm. Disconnecting is worse: it fails
/// the open calls, and an idle watch may then find its revision compacted. So the proxy disconnects only if a member
/// fails a second probe, after another member has passed one.
final class MemberChoice {
    /// The initial timeout of a probe, and also the pause between two probes.
    private static let probeTimeout: TimeAmount = .seconds(1)
    /// The probe timeout grows up to this limit while no member serves, because all members may be slow.
    private static let maxProbeTimeout: TimeAmount = .seconds(4)
    /// The proxy leaves a slow member only if another member answers at least this many times faster.
    private static let slownessRatio: Int64 = 4
    /// If a member sends nothing for this long after a call, the proxy sends it a health check. After the same time
    /// again without a reply, the proxy looks for another member for new calls.
    private static let silenceTimeout: TimeAmount = .milliseconds(250)

    private let loop: any EventLoop
    private let endpoints: Endpoints
    private let search: MemberSearch
    private let logger: Logger
    /// The connection pools for the member that gets new calls, and for earlier members that still have open calls.
    private var links: [MemberLink] = []
    private var current: MemberLink?
    /// A transaction that imitates a client's recently failed write but changes no key. The next probe sends it to test
    /// whether the member accepts writes.
    private var pendingTrial: TrialWrite?
    /// The timeout of each request that ``connect(_:)`` sends to an endpoint. It doubles after a failure.
    private var connectTimeout: TimeAmount = MemberChoice.probeTimeout
    /// Called when new calls start to go to a different member.
    var didMove: () -> Void = {}

    init(_ endpoints: Endpoints, _ settings: ClientConfiguration, on loop: any EventLoop, logger: Logger) {
        self.endpoints = endpoints
        self.loop = loop
        self.logger = logger
        search = MemberSearch(endpoints, settings, on: loop, logger: logger)
    }

    /// Returns the connection for a new call, or nil if ``connect(_:)`` must be called first.
    func connectionForCall() -> GRPCClientConnection? {
        guard let current, let connection = current.connectionWithCapacity else { return nil }
        awaitAnswer(from: current)
        return connection
    }

    /// Opens another connection to the current member. If there is no current member, connects to the best endpoint
    /// that answers.
    /// - Parameter finish: receives the failure, or nil on success.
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
        // The current member may serve its existing connections but accept no new one, so fall back to the others.
        search.find(.answer, among: current.isFull ? [] : [current.url], within: connectTimeout) { [self] result in
            let rest: [ServerURL] = others(than: current).filter { url in
                !links.contains { $0.url == url && $0.isFull }
            }
            guard case .failure = result, !rest.isEmpty else { return ending(result) }
            search.find(.read, among: rest, within: connectTimeout, ending)
        }
    }

    /// Probes the current member, and switches to another member that serves if the probe fails.
    /// - Parameter finish: receives the duration of the successful probe, or the failure.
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

    /// Records that a client's write has failed in a way that may be the member's fault, so that the next probe also
    /// tests writes.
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

    /// Starts a timer that detects a member that has stopped responding.
    ///
    /// If the member stays silent while another one answers, new calls go to the other one. If that one also serves
    /// linearizable reads, the proxy waits one more second and then fails the silent member's open calls. A member that
    /// is merely distant or slow will have sent something by then.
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

    /// Probes a member periodically for as long as the proxy uses its connections to that member.
    /// - Parameter isOtherServing: whether this member's last probe failed and another member has served since then.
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

    /// If a client's write has failed recently, tests the member with a similar write that changes no key. If the
    /// member fails the test, new calls go to a member that passes it. Open calls stay, because the member still serves
    /// reads.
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
