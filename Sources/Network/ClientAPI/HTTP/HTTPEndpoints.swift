internal import Base
package import Logging
internal import MartletEtcdProto
internal import MartletMemberCore
internal import MartletTLS
package import NIOCore
internal import NIOHTTP1
package import Platform

/// Serves the HTTP endpoints other than the JSON gateway: `/version`, `/health`, `/livez`, `/readyz`, `/metrics`,
/// `/debug/vars`, the console's files, and `/openapi.json` if the gateway is on.
package struct HTTPEndpoints: Sendable {
    package enum Scope: Sendable {
        /// A client listener serves all endpoints, subject to access control.
        case client(AccessControl)
        /// A metrics listener serves only metrics and health checks, without access control.
        case metrics
    }

    private static let metricsType = "text/plain; version=0.0.4; charset=utf-8"

    private let scope: Scope
    private let hasGateway: Bool
    let console: Console?
    private let serverVersion: String
    private let record: HealthRecord
    private let processStatistics: @Sendable () -> ProcessStatistics
    private let threads: (@Sendable () -> [ThreadUsage])?
    let tlsFiles: TLSFileReports
    private let fetchPeerReports: Console.PeerReportFetcher
    private let logger: Logger

    /// - Parameters:
    ///   - hasGateway: whether the listener also serves etcd's API as JSON.
    ///   - threads: returns the threads' CPU time for `/debug/pprof/`. If this is nil, that page is not served.
    package init(
        scope: Scope, hasGateway: Bool = false, console: Console? = nil, serverVersion: String, record: HealthRecord,
        processStatistics: @escaping @Sendable () -> ProcessStatistics,
        threads: (@Sendable () -> [ThreadUsage])? = nil, tlsFiles: TLSFileReports = TLSFileReports(),
        collectReports: Console.PeerReportFetcher? = nil, logger: Logger
    ) {
        self.fetchPeerReports = collectReports ?? { $0([:]) }
        self.tlsFiles = tlsFiles
        self.threads = threads
        self.scope = scope
        self.hasGateway = hasGateway
        self.console = console
        self.serverVersion = serverVersion
        self.record = record
        self.processStatistics = processStatistics
        self.logger = logger
    }

    /// Decides whether the gateway serves a request.
    /// - Returns: the headers to add to the gateway's response, or nil if ``response(to:by:)`` must answer the request.
    func gatewayHeaders(for request: HTTPRequest) -> HTTPHeaders? {
        guard hasGateway, case .client(let access) = scope, GatewayRoute.isInside(request.target),
            access.intercept(request) == nil
        else { return nil }
        return access.headers(for: request)
    }

    /// Returns the headers to add to the response if ``InspectionEndpoints`` serves the request, and nil otherwise.
    /// Those endpoints show keys to browsers, so they are off whenever the JSON gateway is off.
    func inspectionHeaders(for request: HTTPRequest) -> HTTPHeaders? {
        guard hasGateway, case .client(let access) = scope,
            InspectionEndpoints.serves(request, hasConsole: console != nil), access.intercept(request) == nil
        else { return nil }
        return access.headers(for: request)
    }

    /// Returns the response to a request, in a future that never fails. Call this on the event loop of `probe`.
    package func response(to request: HTTPRequest, by probe: any MemberProbe) -> EventLoopFuture<HTTPResponse> {
        switch scope {
        case .metrics:
            return route(request, probe)
        case .client(let access):
            if let response = access.intercept(request) { return probe.eventLoop.makeSucceededFuture(response) }
            return route(request, probe).map { access.mark($0, request) }
        }
    }

    private func route(_ request: HTTPRequest, _ probe: any MemberProbe) -> EventLoopFuture<HTTPResponse> {
        func immediately(_ response: HTTPResponse) -> EventLoopFuture<HTTPResponse> {
            probe.eventLoop.makeSucceededFuture(response)
        }
        let path = request.path
        // As in etcd, `/metrics` accepts any method.
        if path == "/metrics" { return metrics(probe, showingKeys: servesKeys(to: request)) }
        let isVersion: Bool
        switch scope {
        case .client where path == "/debug/vars": return immediately(variables())
        case .client where path == "/debug/pprof/" || path == "/debug/pprof":
            return immediately(threads.map { Self.page(of: $0()) } ?? .notFound)
        case .client:
            if let page = console?.response(to: request) { return immediately(page) }
            isVersion = path == "/version"
        case .metrics: isVersion = false
        }
        if hasGateway, path == "/openapi.json" { return immediately(openAPI(request)) }
        let checks = HealthChecks.checks(of: path)
        guard isVersion || path == "/health" || checks != nil else { return immediately(.notFound) }
        guard request.method == "GET" else { return immediately(.methodNotAllowed) }
        if isVersion { return version(probe) }
        if let checks {
            return HealthChecks(probe: probe, tlsFiles: tlsFiles, fetchPeerReports: fetchPeerReports)
                .run(checks.checks, kind: checks.kind, request, record)
        }
        return health(request, probe)
    }

    /// Returns `/debug/vars`, the variables that tools collect from Go programs: <https://pkg.go.dev/expvar>.
    private func variables() -> HTTPResponse {
        let process = processStatistics()
        let variables = JSON.object([
            // Only the program's name is listed, because the arguments may contain passwords.
            .init("cmdline", .array(CommandLine.arguments.prefix(1).map { .string($0) })),
            .init("file_descriptor_limit", .number("\(process.descriptorLimit)")),
            .init("memstats", .object([.init("Sys", .number("\(process.residentBytes)"))])),
        ])
        return HTTPResponse(200, ["Content-Type": "application/json; charset=utf-8"], variables.text)
    }

    /// Returns the `/debug/pprof/` page, which lists the CPU time of each thread. It stands in for Go's profiles, whose
    /// main use is to find the busy part of a process.
    private static func page(of threads: [ThreadUsage]) -> HTTPResponse {
        let rows = threads.sorted { ($1.seconds, $0.name) < ($0.seconds, $1.name) }
            .map { "\($0.seconds)\t\($0.name)\n" }
        return HTTPResponse(
            200, ["Content-Type": "text/plain; charset=utf-8"],
            "Processor time of each thread since it was started, in seconds:\n" + rows.joined())
    }

    private func openAPI(_ request: HTTPRequest) -> HTTPResponse {
        guard request.method == "GET" else { return .methodNotAllowed }
        return HTTPResponse(
            200, ["Content-Type": "application/json"], OpenAPIDocument.text(version: serverVersion))
    }

    private func version(_ probe: any MemberProbe) -> EventLoopFuture<HTTPResponse> {
        probe.statistics().map { statistics in
            let cluster = statistics?.clusterVersion ?? ""
            let body =
                #"{"etcdserver":"\#(serverVersion)","etcdcluster":"\#(cluster.isEmpty ? "not_decided" : cluster)","#
                + #""storage":"\#(statistics?.storageVersion ?? "")"}"#
            return HTTPResponse(200, ["Content-Type": "application/json"], body)
        }
    }

    /// Serves `/health`. It checks the alarms, then the leader, then a read, and reports the first failure.
    private func health(_ request: HTTPRequest, _ probe: any MemberProbe) -> EventLoopFuture<HTTPResponse> {
        let excluded = Set(request.values(of: "exclude"))
        let isSerializable = request.values(of: "serializable").first == "true"
        func reason(_ text: String) -> EventLoopFuture<String> {
            probe.eventLoop.makeSucceededFuture(text)
        }
        return probe.statistics().assumeIsolated().flatMap { statistics -> EventLoopFuture<String> in
            guard let statistics else {
                return reason("RANGE ERROR:\(EtcdError.timeout.message)")
            }
            if let alarm = statistics.alarms.first(where: { !excluded.contains($0.kind.name) }) {
                let name = alarm.kind == .noSpace || alarm.kind == .corrupt ? alarm.kind.name : "UNKNOWN"
                return reason("ALARM \(name)")
            }
            if statistics.isDiskFull, !excluded.contains("NOSPACE") { return reason("ALARM NOSPACE") }
            if statistics.quarantine != nil { return reason("RANGE ERROR:\(EtcdError.quarantined.message)") }
            if !isSerializable && !statistics.hasLeader { return reason("RAFT NO LEADER") }
            if !isSerializable && statistics.isCommitStalled {
                return reason("RANGE ERROR:\(EtcdError.timeout.message)")
            }
            return probe.probe(linearizable: !isSerializable).map { error in
                error.map { "RANGE ERROR:\($0.message)" } ?? ""
            }
        }.nonisolated().map { reason in
            record.health(passed: reason.isEmpty)
            if reason.isEmpty {
                return HTTPResponse(
                    200, ["Content-Type": "text/plain; charset=utf-8"], #"{"health":"true","reason":""}"#)
            }
            logger.warning("/health error", metadata: ["reason": "\(reason)", "status-code": .stringConvertible(503)])
            // The reason is one of the server's own plain error texts, so it needs no JSON escaping.
            return .text(503, #"{"health":"false","reason":"\#(reason)"}"#)
        }
    }

    /// Returns whether the sender of a request could read all keys through this listener while authentication is off.
    private func servesKeys(to request: HTTPRequest) -> Bool {
        guard hasGateway, case .client(let access) = scope else { return false }
        return !access.mayBeRebound(request)
    }

    private func metrics(_ probe: any MemberProbe, showingKeys: Bool) -> EventLoopFuture<HTTPResponse> {
        probe.statistics().and(probe.callCounters()).map { statistics, calls in
            guard let statistics else {
                record.scrape(passed: false)
                return .text(503, EtcdError.timeout.message)
            }
            let health = record.counters
            record.scrape(passed: true)
            var page = MetricsPage(
                member: statistics, calls: calls, health: health, process: processStatistics(),
                serverVersion: serverVersion)
            page.tlsFiles = tlsFiles.all
            page.peerPortAdmitsClients = tlsFiles.peerPortRule?.admitsClients ?? false
            page.isPeerCertificateRefused =
                tlsFiles.peerPortRule?.isEnforced == true && !tlsFiles.isOwnCertificateValid(for: statistics)
            page.showsKeys = showingKeys && !statistics.isAuthEnabled
            return HTTPResponse(200, ["Content-Type": Self.metricsType], page.text)
        }
    }
}
