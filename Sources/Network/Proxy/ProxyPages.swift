internal import Base
internal import MartletHTTP2
internal import MartletPrometheus
internal import MartletTLS
internal import NIOCore
internal import NIOHTTP1
internal import Synchronization

/// The metrics of a gRPC proxy, summed over all its event loops.
final class ProxyCounters: Sendable {
    enum Figure: Int { case watchers, feeds, mergedEvents, mergedRenewals }

    private let values: Mutex<[Int]> = Mutex([0, 0, 0, 0])

    /// Functions that start a reload of changed TLS files and return the files' status. There is one for each listener,
    /// and one for the connections to members.
    let tlsFiles: Mutex<[@Sendable () -> [ReloadStatus]]> = Mutex([])

    func add(_ amount: Int, to figure: Figure) { values.withLock { $0[figure.rawValue] += amount } }

    var files: [ReloadStatus] { ReloadStatus.merged(tlsFiles.withLock { $0 }.flatMap { $0() }) }

    /// Returns a member's metrics page joined with the proxy's own. A metric family may appear only once, so the
    /// proxy's family replaces the member's of the same name.
    func page(joining other: String) -> String {
        func family(of line: Substring) -> Substring {
            line.dropFirst(line.hasPrefix("#") ? "# HELP ".count : 0).prefix { $0 != " " && $0 != "{" }
        }
        let own = page
        let families = Set(own.split(separator: "\n").map(family))
        return other.split(separator: "\n").filter { !families.contains(family(of: $0)) }.joined(separator: "\n") + "\n"
            + own
    }

    var page: String {
        let now: [Int] = values.withLock { $0 }
        var text = MetricsText()
        func add(_ name: String, _ kind: MetricsText.Kind, _ help: String, _ value: Int) {
            text.sample(name, kind, help, formatted: "\(value)")
        }
        add(
            "etcd_grpc_proxy_watchers_coalescing_total", .gauge, "Watchers that share another one's watch.",
            now[0] - now[1])
        add("etcd_grpc_proxy_events_coalescing_total", .counter, "Events that the member has not had to send.", now[2])
        add("martlet_grpc_proxy_upstream_watches", .gauge, "Watches that the proxy has at the members.", now[1])
        add(
            "martlet_grpc_proxy_merged_renewals_total", .counter, "Renewals that have shared another one's call.",
            now[3])
        add(
            "martlet_tls_reloads_failing", .gauge,
            "Certificates, CA files and revocation lists that cannot be reloaded now.", files.count { $0.error != nil })
        return text.unsortedPage
    }
}

/// The proxy's health and metrics pages.
enum ProxyPages {
    /// How long `/health` waits to find a working member. Without this limit, trying each member in turn would take
    /// longer when all of them hang.
    private static let healthTime: TimeAmount = .seconds(5)

    /// Answers a request for a health or metrics page, whether it came over HTTP/1.1 or HTTP/2.
    /// - Parameter respond: called once, with the status, the content type and the body.
    static func answer(
        _ uri: String, _ upstream: Upstream, _ counters: ProxyCounters,
        respond: @escaping (HTTPResponseStatus, String, String) -> Void
    ) {
        switch uri.prefix(while: { $0 != "?" }) {
        case "/proxy/metrics": respond(.ok, MetricsText.contentType, counters.page)
        case "/metrics":
            upstream.metrics.fetch { page in
                if let page { return respond(.ok, MetricsText.contentType, counters.page(joining: page)) }
                // Healthy members may serve their metrics at another port, so a missing page is an error only if no
                // member serves.
                upstream.awaitService(for: .zero) { fault in
                    if fault == nil { return respond(.ok, MetricsText.contentType, counters.page) }
                    respond(.internalServerError, "text/plain", "no member serves its metrics; see /proxy/metrics\n")
                }
            }
        case "/health", "/proxy/health":
            let refusesClients: Bool = counters.files.contains(where: \.refusesConnections)
            var hasAnswered: Bool = false
            let answer: (GRPCStatus?) -> Void = { fault in
                if exchange(&hasAnswered, with: true) { return }
                let reason: String =
                    fault.map { "GET ERROR:\($0.message)" }
                    ?? (refusesClients ? "--client-crl-file cannot be read" : "")
                let body: JSON = .object([
                    .init("health", .string("\(reason.isEmpty)")), .init("reason", .string(reason)),
                ])
                respond(reason.isEmpty ? .ok : .serviceUnavailable, "application/json", body.text)
            }
            upstream.awaitService(for: .zero, answer)
            upstream.loop.assumeIsolated().scheduleTask(in: Self.healthTime) { answer(.deadlinePassed) }
        default: respond(.notFound, "text/plain", "404 page not found\n")
        }
    }
}
