internal import Base
internal import Logging
internal import MartletConnections
internal import MartletHTTP2
internal import NIOCore

/// Finds a member that can do what the proxy needs: answer at all, serve reads, or accept a write. It probes the
/// endpoints one after the other, each on a new connection. It is used on one event loop.
final class MemberSearch {
    enum Need {
        case answer
        case read
        case change(TrialWrite)
    }

    enum Rank: Comparable {
        /// The member responds, but refuses clients or leaves their calls waiting.
        case answers
        /// The member can serve only stale reads: it has no quorum, or is a learner that refuses other calls, as
        /// etcd's do.
        case servesStaleReads
        case meetsNeed
    }

    struct Found {
        let probe: MemberProbe
        let rank: Rank
        /// The duration of the last probe that the member answered.
        let took: TimeAmount
    }

    private let loop: any EventLoop
    private let endpoints: Endpoints
    private let settings: ClientConfiguration
    private let logger: Logger
    private var roundRobinIndex: Int = Int.random(in: 0..<1 << 16)

    init(_ endpoints: Endpoints, _ settings: ClientConfiguration, on loop: any EventLoop, logger: Logger) {
        self.endpoints = endpoints
        self.settings = settings
        self.loop = loop
        self.logger = logger
    }

    /// Probes `urls` in turn until one of them meets `need`, and passes the best member found to `finish`.
    /// - Parameters:
    ///   - time: the timeout of each call to an endpoint.
    ///   - least: the lowest level of service to settle for if no endpoint meets `need`.
    ///   - best: the best acceptable member found so far; set by the recursive calls.
    func find(
        _ need: Need, among urls: [ServerURL], within time: TimeAmount, orAtLeast least: Rank = .meetsNeed,
        best: Found? = nil, _ finish: @escaping (Result<Found, GRPCStatus>) -> Void
    ) {
        guard !urls.isEmpty else { return finish(.failure(.retryable("no other endpoint"))) }
        roundRobinIndex += 1
        let url: ServerURL = urls[roundRobinIndex % urls.count]
        examine(url, for: need, within: time) { [self] found, fault in
            var best: Found? = best
            if let found, found.rank >= least, best.map({ $0.rank < found.rank }) ?? true {
                exchange(&best, with: found)?.probe.close()
            } else {
                found?.probe.close()
            }
            if let fault {
                logger.debug("an endpoint does not serve", metadata: ["endpoint": "\(url)", "error": "\(fault)"])
            }
            let rest: [ServerURL] = urls.filter { $0 != url }
            guard fault == nil || rest.isEmpty else {
                return find(need, among: rest, within: time, orAtLeast: least, best: best, finish)
            }
            finish(best.map { .success($0) } ?? .failure(.retryable("\(url): \(fault ?? "")")))
        }
    }

    /// Connects to one endpoint and probes it.
    /// - Parameter finish: receives the member, or nil if it does not answer. The second argument says why the member
    ///   does not meet `need`, and is nil if it does.
    private func examine(
        _ url: ServerURL, for need: Need, within time: TimeAmount, _ finish: @escaping (Found?, String?) -> Void
    ) {
        endpoints.connect(to: url, settings, on: loop).assumeIsolated().whenComplete { result in
            guard case .success(let connection) = result else {
                return finish(nil, result.failure.map { NetworkErrorText.text($0) })
            }
            let probe: MemberProbe = MemberProbe(url, connection)
            probe.checkHealth(within: time) { greeting in
                let start: NIODeadline = .now()
                func judge(_ fault: GRPCStatus?) {
                    let rank: Rank = fault == nil ? .meetsNeed : .servesStaleReads
                    finish(Found(probe: probe, rank: rank, took: .now() - start), fault?.message)
                }
                switch (greeting, need) {
                case (.failure(let status), _):
                    probe.close()
                    finish(nil, status.message)
                case (.success, .answer): judge(nil)
                case (.success(false), _): finish(Found(probe: probe, rank: .answers, took: .zero), "it does not serve")
                case (.success(true), .read): probe.read(within: time, judge)
                case (.success(true), .change(let change)): probe.attempt(change, within: time, judge)
                }
            }
        }
    }
}
