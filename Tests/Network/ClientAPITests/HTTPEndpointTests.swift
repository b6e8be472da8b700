import Base
import MartletBackend
import MartletClientAPI
import MartletEtcdProto
import MartletIntegrity
import MartletMemberCore
import MartletMemberRuntime
import MartletPrometheus
import MartletTLS
import NIOCore
import NIOEmbedded
import NIOHTTP1
import Platform
import Synchronization
import Testing

/// The endpoints over plain HTTP, answered by a member that a test makes up.
@Suite struct HTTPEndpointTests {
    private let loop = EmbeddedEventLoop()
    private let member = FakeMember()
    private let record = HealthRecord()

    private func ask(
        _ target: String, method: String = "GET", host: String? = "localhost:2379", origin: String? = nil,
        scope: HTTPEndpoints.Scope? = nil, threads: (@Sendable () -> [ThreadUsage])? = nil,
        tlsFiles: TLSFileReports = TLSFileReports(), collectReports: Console.PeerReportFetcher? = nil
    ) throws -> HTTPResponse {
        let service = makeService(loop, member)
        let endpoints = HTTPEndpoints(
            scope: scope ?? .client(AccessControl(hosts: [], origins: [])), serverVersion: "3.7.1", record: record,
            processStatistics: { ProcessStatistics() }, threads: threads, tlsFiles: tlsFiles,
            collectReports: collectReports,
            logger: silent)
        var headers = HTTPHeaders()
        for (name, value) in [("Host", host), ("Origin", origin)] {
            if let value { headers.add(name: name, value: value) }
        }
        let answer = endpoints.response(
            to: HTTPRequest(method: method, target: target, headers: headers), by: service)
        var response: HTTPResponse?
        answer.assumeIsolated().whenSuccess { response = $0 }
        loop.run()
        if collectReports != nil { loop.advanceTime(by: .seconds(1)) }
        return try #require(response)
    }

    private func become(_ change: (inout MemberStatistics) -> Void) {
        member.state.withLock { state in
            var statistics = MemberStatistics()
            statistics.memberID = MemberID(0xABC)
            statistics.leader = MemberID(0xABC)
            statistics.clusterVersion = "3.7.0"
            statistics.storageVersion = "3.7.0"
            change(&statistics)
            state.statistics = statistics
            state.probeAnswer = { _ in nil }
        }
    }

    private func header(_ name: String, _ response: HTTPResponse) -> String? {
        response.headers.first { $0.name == name }?.value
    }

    @Test func version() throws {
        become { _ in }
        let response = try ask("/version")
        #expect(response.status == 200)
        #expect(response.body == #"{"etcdserver":"3.7.1","etcdcluster":"3.7.0","storage":"3.7.0"}"#)
        #expect(header("Content-Type", response) == "application/json")
        become { $0.clusterVersion = "" }
        #expect(try ask("/version").body.contains(#""etcdcluster":"not_decided""#))
    }

    @Test func variables() throws {
        let response = try ask("/debug/vars")
        #expect(response.status == 200 && response.body.hasPrefix(#"{"cmdline":["#))
        #expect(try ask("/debug/vars", scope: .metrics).status == 404)
    }

    @Test func threads() throws {
        #expect(try ask("/debug/pprof/").status == 404)
        let usage = [ThreadUsage(name: "log", seconds: 0.5), ThreadUsage(name: "NIO-ELT-0-#0", seconds: 2)]
        let response = try ask("/debug/pprof/", threads: { usage })
        #expect(response.status == 200 && response.body.hasSuffix("seconds:\n2.0\tNIO-ELT-0-#0\n0.5\tlog\n"))
        #expect(try ask("/debug/pprof/", scope: .metrics, threads: { usage }).status == 404)
    }

    @Test("A target may have the server's address in front, as clients of a proxy write it")
    func targetsWithAnAddress() throws {
        become { _ in }
        for target in ["http://127.0.0.1:2379/version", "HTTPS://other/version?a=b"] {
            #expect(try ask(target).status == 200)
        }
        for target in ["http://127.0.0.1:2379", "http:/version", "ftp://127.0.0.1/version"] {
            #expect(try ask(target).status == 404)
        }
    }

    /// This is member 1, member 2 leads, and member 4 is a learner that never answers.
    @Test func peerConnections() throws {
        become { statistics in
            (statistics.memberID, statistics.leader) = (MemberID(1), MemberID(2))
            statistics.members = (1...4).map {
                .init(id: MemberID($0), name: "", peerURLs: [], clientURLs: [], isLearner: $0 == 4)
            }
        }
        func answer(_ target: String, _ rounds: [UInt64: String]...) throws -> String {
            let reports: [[MemberID: JSON]] = try rounds.map { round in
                Dictionary(uniqueKeysWithValues: try round.map { (MemberID($0), try JSON.parse(Array($1.utf8))) })
            }
            let count: Mutex<Int> = Mutex(0)
            let collectReports: Console.PeerReportFetcher = {
                $0(reports[count.withLock { exchange(&$0, with: $0 + 1) }])
            }
            return try ask(target, collectReports: collectReports).body
        }
        func leader(hearing bytes: Int) -> [UInt64: String] {
            [2: #"{"leader":"2","received_bytes":{"3":"\#(bytes)","4":"\#(bytes)"}}"#]
        }
        let path: String = "/readyz?include=peer_connections"
        #expect(try answer(path, [2: "{}", 3: "{}"]) == "ok\n")
        #expect(try answer(path, leader(hearing: 5), leader(hearing: 5)) == "ok\n", "member 3 is dead")
        for target in [path, "/readyz/peer_connections"] {
            #expect(try answer(target, leader(hearing: 5), leader(hearing: 6)).contains("reaches member 3"))
        }
        #expect(try answer("/readyz", [:], [:]) == "ok\n")
        #expect(try answer(path, [3: "{}"], [3: "{}"]).contains("no report from the leader"))
        #expect(try answer(path, leader(hearing: 5), [2: #"{"leader":null}"#]).contains("no report from the leader"))
    }

    @Test func health() throws {
        become { _ in }
        let healthy = try ask("/health")
        #expect(healthy.status == 200)
        #expect(healthy.body == #"{"health":"true","reason":""}"#)
        #expect(header("Content-Type", healthy) == "text/plain; charset=utf-8")

        become { $0.leader = .none }
        #expect(try ask("/health") == unhealthy("RAFT NO LEADER"))
        #expect(try ask("/health?serializable=true").status == 200)

        become { statistics in
            statistics.leader = .none
            statistics.alarms = [
                .init(member: MemberID(1), kind: .noSpace), .init(member: MemberID(1), kind: .corrupt),
                .init(member: MemberID(1), kind: .init(rawValue: 9)),
            ]
        }
        #expect(try ask("/health") == unhealthy("ALARM NOSPACE"))
        #expect(try ask("/health?exclude=NOSPACE") == unhealthy("ALARM CORRUPT"))
        #expect(try ask("/health?exclude=NOSPACE&exclude=CORRUPT") == unhealthy("ALARM UNKNOWN"))
        #expect(try ask("/health?exclude=NOSPACE&exclude=CORRUPT&exclude=%39") == unhealthy("RAFT NO LEADER"))

        become { _ in }
        member.state.withLock { $0.probeAnswer = { $0 ? .timeout : nil } }
        #expect(try ask("/health") == unhealthy("RANGE ERROR:etcdserver: request timed out"))
        #expect(try ask("/health?serializable=true").status == 200)
        #expect(record.counters.succeeded == 3)
        #expect(record.counters.failed == 6)
    }

    private func unhealthy(_ reason: String) -> HTTPResponse {
        HTTPResponse(
            503,
            [
                "Content-Type": "text/plain; charset=utf-8", "X-Content-Type-Options": "nosniff",
                "Access-Control-Allow-Methods": "POST, GET, OPTIONS, PUT, DELETE",
                "Access-Control-Allow-Origin": "*",
                "Access-Control-Allow-Headers": "accept, content-type, authorization",
            ], #"{"health":"false","reason":"\#(reason)"}"# + "\n")
    }

    @Test(arguments: [
        ("/livez", 200, "ok\n"),
        ("/livez?verbose", 200, "[+]serializable_read ok\nok\n"),
        ("/livez/serializable_read", 200, "ok\n"),
        (
            "/readyz", 503,
            "[-]data_corruption failed: alarm activated: CORRUPT\n[+]serializable_read ok\n"
                + "[-]linearizable_read failed: etcdserver: no leader\n[-]non_learner failed: not supported for learner\n\n"
        ),
        ("/readyz?exclude=data_corruption&exclude=linearizable_read&exclude=non_learner&exclude=what", 200, "ok\n"),
        ("/readyz/serializable_read?verbose=1", 200, "[+]serializable_read ok\nok\n"),
        ("/readyz/linearizable_read", 503, "[-]linearizable_read failed: etcdserver: no leader\n\n"),
        ("/readyz/nope", 404, "404 page not found\n"),
        ("/livez/linearizable_read", 404, "404 page not found\n"),
        ("/livez/", 404, "404 page not found\n"),
    ])
    func checks(_ target: String, _ status: Int, _ body: String) throws {
        become { statistics in
            statistics.isLearner = true
            statistics.alarms = [.init(member: MemberID(1), kind: .corrupt)]
        }
        member.state.withLock { $0.probeAnswer = { $0 ? .noLeader : nil } }
        let response = try ask(target)
        #expect(response.status == status)
        #expect(response.body == body)
    }

    @Test(arguments: [ReloadStatus.Kind.certificate, .revocationList]) func aFailedReloadShows(kind: ReloadStatus.Kind)
        throws
    {
        become { _ in }
        let status = ReloadStatus(kind: kind, file: "a\"b", failures: 2, error: "damaged")
        var files = TLSFileReports()
        files.others = { [status] }
        #expect(try ask("/readyz", tlsFiles: files).status == 200)
        files.clients = { [status] }
        #expect(try ask("/readyz", tlsFiles: files).body.contains("[-]revocation_list") == (kind == .revocationList))
        #expect(try ask("/livez", tlsFiles: files).status == 200)
        let page = try ask("/metrics", tlsFiles: files).body
        #expect(page.contains("\nmartlet_tls_reloads_failing 1\n"))
        #expect(page.contains(#"martlet_tls_reload_failures_total{kind="\#(kind.rawValue)",file="a\"b"} 4"#))
    }

    @Test func theMetricsShowTheReleaseAndWhenACertificateExpires() throws {
        become { _ in }
        var status = ReloadStatus(kind: .certificate, file: "a", failures: 0, error: nil)
        status.expiry = 2000
        var files = TLSFileReports()
        files.clients = { [status] in [status] }
        let page = try ask("/metrics", tlsFiles: files).body
        #expect(page.contains(#"martlet_tls_certificate_expiry_timestamp_seconds{kind="certificate",file="a"} 2000"#))
        #expect(page.contains(#"martlet_build_info{version="\#(Version.martlet)"} 1"#))
    }

    @Test func aMemberWhoseChangesTimeOutIsNotReady() throws {
        become { $0.isCommitStalled = true }
        let ready = try ask("/readyz")
        #expect(ready.status == 503 && ready.body.contains("[-]commit_progress failed"))
        #expect(try ask("/metrics").body.contains("\nmartlet_server_commit_stalled 1\n"))
        #expect(try ask("/livez").status == 200)
    }

    /// A restart would mend nothing, so the process counts as alive.
    @Test func aMemberInQuarantineLivesAndIsNotReady() throws {
        become { $0.quarantine = "other rows" }
        let text = EtcdError.quarantined.message
        #expect(try ask("/health") == unhealthy("RANGE ERROR:\(text)"))
        #expect(try ask("/health?serializable=true") == unhealthy("RANGE ERROR:\(text)"))
        let ready = try ask("/readyz")
        let line = "[-]data_corruption failed: alarm activated: CORRUPT; \(text)\n"
        #expect(ready.status == 503 && ready.body.hasPrefix(line), "\(ready.body)")
        #expect(try ask("/livez").status == 200)
    }

    @Test(arguments: [
        ("/version", "POST", 405), ("/health", "HEAD", 405), ("/readyz", "DELETE", 405), ("/livez", "PUT", 405),
        ("/nope", "GET", 404), ("/", "GET", 404), ("/v2/keys", "GET", 404), ("/v3/kv/range", "POST", 404),
        ("/members", "GET", 404), ("/debug/pprof/", "GET", 404), ("/anything", "OPTIONS", 200),
    ])
    func verbsAndPaths(_ target: String, _ method: String, _ status: Int) throws {
        become { _ in }
        let response = try ask(target, method: method)
        #expect(response.status == status)
        #expect((header("Allow", response) == "GET") == (status == 405))
        #expect(header("Access-Control-Allow-Origin", response) == "*")
        switch status {
        case 404: #expect(response.body == "404 page not found\n")
        case 405: #expect(response.body == "Method Not Allowed\n")
        default: #expect(response.body.isEmpty)
        }
    }

    @Test(arguments: [
        ("gzip", true), ("deflate, GZIP;q=0.5", true), ("gzip; q=0", false), ("gzip;q=0.000", false), ("br", false),
        ("", false),
    ])
    func compression(accepted: String, isTaken: Bool) {
        let request = HTTPRequest(method: "GET", target: "/metrics", headers: ["Accept-Encoding": accepted])
        #expect(request.takesGzip == isTaken)
    }

    @Test func hosts() throws {
        become { _ in }
        let scope = HTTPEndpoints.Scope.client(AccessControl(hosts: ["localhost", "::1"], origins: []))
        for host in ["localhost", "localhost:2379", "[::1]:2379"] {
            #expect(try ask("/version", host: host, scope: scope).status == 200)
        }
        for host in ["evil.com", "evil.com:2379", "", nil] {
            let response = try ask("/version", host: host, scope: scope)
            #expect(response.status == 421)
            #expect(response.body.contains("--host-whitelist"))
        }
    }

    @Test func origins() throws {
        become { _ in }
        let scope = HTTPEndpoints.Scope.client(AccessControl(hosts: ["*"], origins: ["http://a"]))
        let own = try ask("/version", origin: "http://a", scope: scope)
        #expect(header("Access-Control-Allow-Origin", own) == "http://a")
        for origin in ["http://b", nil] {
            let foreign = try ask("/version", origin: origin, scope: scope)
            #expect(foreign.status == (origin == nil ? 200 : 403))
            #expect(header("Access-Control-Allow-Origin", foreign) == nil)
        }
    }

    @Test(
        arguments: [
            (nil, nil, false, true), ("http://etcd:2379", nil, false, true), ("HTTPS://Etcd:2379", nil, true, true),
            ("http://listed", "cross-site", false, true), ("https://proxy", "same-origin", false, true),
            ("http://etcd:2379", nil, true, false), ("http://etcd:2380", nil, false, false),
            ("null", nil, false, false),
            ("http://etcd:2379.evil", nil, false, false), ("https://etcd:2379", "same-site", true, false),
        ] as [(String?, String?, Bool, Bool)])
    func otherOriginsAreRefused(origin: String?, site: String?, isSecure: Bool, isServed: Bool) {
        var headers: HTTPHeaders = ["Host": "etcd:2379"]
        for case (let name, let value?) in [("Origin", origin), ("Sec-Fetch-Site", site)] {
            headers.add(name: name, value: value)
        }
        let request = HTTPRequest(method: "POST", target: "/v3/kv/put", headers: headers, isSecure: isSecure)
        let access = AccessControl(hosts: [], origins: ["http://listed"], advertisedNames: ["etcd"])
        #expect(access.intercept(request)?.status == (isServed ? nil : 403))
        #expect(AccessControl(hosts: [], origins: ["*"]).intercept(request) == nil)
    }

    @Test(
        arguments: [
            ("localhost:2379", true), ("10.0.0.1:2379", true), ("[::1]:2379", true), ("Etcd.test.:2379", true),
            ("rebound.test:2379", false), ("10.0.0.1.rebound.test", false), ("localhost.rebound.test", false),
        ])
    func pagesAreServedOnlyUnderKnownNames(host: String, isKnown: Bool) {
        let access = AccessControl(hosts: [], origins: [], advertisedNames: ["etcd.test"])
        func status(_ target: String, _ more: [(String, String)] = [], isSecure: Bool = false) -> UInt? {
            let headers = HTTPHeaders([("Host", host)] + more)
            let request = HTTPRequest(method: "GET", target: target, headers: headers, isSecure: isSecure)
            return access.intercept(request).map { UInt($0.status) }
        }
        let refusal: UInt? = isKnown ? nil : 421
        #expect(status("/v3/watch", [("Origin", "http://" + host)]) == refusal)
        for target in ["/console/", "/martlet/v1/keys", "/m%61rtlet/v1/usage", "/v3/watch?r%65quest=%7B%7D"] {
            #expect(status(target) == refusal)
            #expect(status(target, isSecure: true) == nil && status(target, [("Sec-Martlet-Tool", "1")]) == nil)
        }
        #expect(status("/v3/kv/put") == nil && status("/health") == nil)
    }

    @Test func metricsListenerServesMetricsAndHealthAlone() throws {
        become { _ in }
        for (target, status) in [("/metrics", 200), ("/health", 200), ("/readyz", 200), ("/version", 404)] {
            let response = try ask(target, host: "any", scope: .metrics)
            #expect(response.status == status)
            #expect(header("Access-Control-Allow-Origin", response) == nil)
        }
    }

    @Test func aStoppedMember() throws {
        member.state.withLock { $0.statistics = nil }
        let service = makeService(loop, member)
        let endpoints = HTTPEndpoints(
            scope: .metrics, serverVersion: "3.7.1", record: record, processStatistics: { ProcessStatistics() },
            logger: silent)
        var responses: [HTTPResponse] = []
        for target in ["/health", "/metrics", "/readyz/data_corruption"] {
            endpoints.response(to: HTTPRequest(method: "GET", target: target), by: service).assumeIsolated().whenSuccess
            {
                responses.append($0)
            }
        }
        loop.advanceTime(by: .seconds(8))
        #expect(responses.map(\.status) == [503, 503, 503])
        #expect(responses.allSatisfy { $0.body.contains("etcdserver: request timed out") })
    }
}

@Suite struct MetricsTests {
    @Test(arguments: [
        (0, "0"), (1, "1"), (-1, "-1"), (0.5, "0.5"), (0.001, "0.001"), (8.192, "8.192"), (0.0001, "0.0001"),
        (52.4288, "52.4288"), (8_388_608, "8.388608e+06"), (2_147_483_648, "2.147483648e+09"), (819_200, "819200"),
        (1_000_000, "1e+06"), (100_000, "100000"), (0.00001, "1e-05"),
        (1.8446744073709552e19, "1.8446744073709552e+19"),
        (1e100, "1e+100"), (0.1 + 0.2, "0.30000000000000004"), (123.25, "123.25"), (.infinity, "+Inf"),
        (26_820_608, "2.6820608e+07"), (1_795_473_981.29, "1.79547398129e+09"),
    ])
    func floats(_ value: Double, _ text: String) {
        #expect(goFloat(value) == text)
    }

    private func page() -> String {
        var member = MemberStatistics()
        member.memberID = MemberID(0xABC)
        member.leader = MemberID(0xABC)
        member.clusterVersion = "3.7.0"
        member.quota = 2_147_483_648
        member.walFsync.observe(0.003)
        member.walFsync.observe(100)
        member.alarms = [.init(member: MemberID(5), kind: .noSpace)]
        let interval = ApplyChecksum.Interval(index: LogIndex(3000), hash: 1)
        member.applyChecksums = [interval]
        member.quarantine = "other rows"
        var peer = NetworkStatistics.Peer(MemberID(5))
        peer.clockDifference = -0.25
        peer.roundTrips.observe(0.001)
        member.network.peers = [peer, NetworkStatistics.Peer(MemberID(6))]
        member.corruptionChecks = 3
        member.divergencesFound = 2
        member.divergences = [
            Divergence(
                member: MemberID(5), local: interval, remote: ApplyChecksum.Interval(index: LogIndex(3000), hash: 2))
        ]
        member.members = [.init(id: MemberID(0xABC), name: "n", peerURLs: [], clientURLs: [], isLearner: false)]
        var puts = Histogram(from: 0.0001, doubling: 20)
        puts.observe(0.0002)
        member.applies = [.init(operation: "Put", success: true, durations: puts)]
        var calls = CallCounters(measuresCalls: true)
        calls.start(.put, bytes: 10, version: calls.version("3.\"7"))
        calls.finish(.put, .invalidArgument, after: .milliseconds(7))
        return MetricsPage(
            member: member, calls: calls, health: HealthCounters(), process: ProcessStatistics(), serverVersion: "3.7.1"
        ).text
    }

    /// Every line is a comment or a sample; each family is typed once, before its samples, and they are sorted.
    @Test func isWellFormed() throws {
        let sample = /([a-z_]+)(?:\{((?:[A-Za-z_]+="(?:[^"\\]|\\.)*",?)*)\})? ([0-9.e+-]+|\+Inf)/
        var families: [String] = []
        for line in page().split(separator: "\n") {
            if line.hasPrefix("# HELP ") { continue }
            if line.hasPrefix("# TYPE ") {
                families.append(String(line.split(separator: " ")[2]))
                continue
            }
            let match = try #require(try sample.wholeMatch(in: line), "\(line)")
            let name = String(match.output.1)
            let family = try #require(families.last)
            #expect([family, "\(family)_bucket", "\(family)_sum", "\(family)_count"].contains(name), "\(line)")
        }
        #expect(families == families.sorted())
        #expect(Set(families).count == families.count)
    }

    @Test(arguments: [
        "# TYPE etcd_disk_wal_fsync_duration_seconds histogram",
        #"etcd_disk_wal_fsync_duration_seconds_bucket{le="0.002"} 0"#,
        #"etcd_disk_wal_fsync_duration_seconds_bucket{le="0.004"} 1"#,
        #"etcd_disk_wal_fsync_duration_seconds_bucket{le="8.192"} 1"#,
        #"etcd_disk_wal_fsync_duration_seconds_bucket{le="+Inf"} 2"#,
        "etcd_disk_wal_fsync_duration_seconds_sum 100.003",
        "etcd_disk_wal_fsync_duration_seconds_count 2",
        "# TYPE etcd_server_has_leader gauge", "etcd_server_has_leader 1", "etcd_server_is_leader 1",
        "# TYPE etcd_server_leader_changes_seen_total counter",
        "# TYPE etcd_server_proposals_applied_total gauge",
        "etcd_server_quota_backend_bytes 2.147483648e+09",
        "etcd_debugging_mvcc_compact_revision -1",
        #"etcd_server_version{server_version="3.7.1"} 1"#, #"etcd_cluster_version{cluster_version="3.7"} 1"#,
        #"etcd_server_id{server_id="abc"} 1"#, #"etcd_network_known_peers{Local="abc",Remote="abc"} 1"#,
        #"etcd_debugging_server_alarms{server_id="5",alarm_type="NOSPACE"} 1"#,
        "martlet_server_quarantined 1", "martlet_server_corruption_checks_total 3",
        #"etcd_server_apply_duration_seconds_bucket{version="v3",op="Put",success="true",le="0.0002"} 1"#,
        #"etcd_server_apply_duration_seconds_bucket{version="v3",op="Put",success="true",le="52.4288"} 1"#,
        #"etcd_server_request_duration_seconds_count{type="Put",success="false"} 1"#,
        #"etcd_server_client_requests_total{type="unary",client_api_version="3.\"7"} 1"#,
        #"grpc_server_started_total{grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"} 1"#,
        #"grpc_server_started_total{grpc_method="Watch",grpc_service="etcdserverpb.Watch",grpc_type="bidi_stream"} 0"#,
        #"grpc_server_started_total{grpc_method="Snapshot",grpc_service="etcdserverpb.Maintenance",grpc_type="server_stream"} 0"#,
        #"grpc_server_handled_total{grpc_code="InvalidArgument",grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"} 1"#,
        #"grpc_server_handled_total{grpc_code="OK",grpc_method="Range",grpc_service="etcdserverpb.KV",grpc_type="unary"} 0"#,
        #"grpc_server_handling_seconds_bucket{grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary",le="0.005"} 0"#,
        #"grpc_server_handling_seconds_bucket{grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary",le="0.01"} 1"#,
        #"grpc_server_handling_seconds_sum{grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"} 0.007"#,
        "etcd_network_client_grpc_received_bytes_total 10",
        #"promhttp_metric_handler_requests_total{code="200"} 0"#,
        "martlet_effects_index 3000", "martlet_divergences_found_total 2",
        #"martlet_diverged_index{remote="5"} 3000"#,
        #"etcd_network_peer_round_trip_time_seconds_count{To="5"} 1"#,
        #"martlet_network_peer_clock_difference_seconds{To="5"} -0.25"#,
    ])
    func contains(_ line: String) {
        #expect(page().split(separator: "\n").contains { $0 == line })
    }

    /// The bounds of the other histograms, by their number and their last.
    @Test(arguments: [
        ("etcd_disk_backend_commit_duration_seconds", 14, "8.192"),
        ("etcd_disk_wal_write_duration_seconds", 14, "8.192"),
        ("etcd_debugging_snap_save_total_duration_seconds", 14, "8.192"),
        ("etcd_snap_fsync_duration_seconds", 14, "8.192"), ("etcd_snap_db_fsync_duration_seconds", 14, "8.192"),
        ("etcd_mvcc_hash_duration_seconds", 15, "163.84"), ("etcd_mvcc_hash_rev_duration_seconds", 15, "163.84"),
        ("etcd_debugging_mvcc_db_compaction_total_duration_milliseconds", 14, "819200"),
    ])
    func buckets(_ name: String, _ count: Int, _ last: String) throws {
        let lines = page().split(separator: "\n").filter { $0.hasPrefix("\(name)_bucket{") }
        #expect(lines.count == count + 1)
        #expect(lines[count - 1].contains("le=\"\(last)\""))
    }
}

@Suite struct HTTPPathTests {
    @Test(arguments: [
        ("//version", "/version"), ("/a/../version?x=//", "/version?x=//"), ("/v3/./kv//", "/v3/kv/"), ("/../..", "/"),
        ("//\\host", "/%5Chost"), ("/version", nil), ("/.well-known/", nil), ("/a?//", nil),
    ])
    func untidyPathsAreRedirected(target: String, location: String?) {
        #expect(HTTPRequest(method: "GET", target: target).cleanTarget == location)
    }

    @Test func escapedLettersAreResolved() {
        #expect(HTTPRequest(method: "GET", target: "/%76ersion%2f%3F?%76").target == "/version%2f%3F?%76")
    }
}
