import Foundation
import Logging
import MartletClient
import Synchronization
import TestSupport
import Testing

// A row in which a Swift service and `etcdctl` hold a lock, watch and write at the same endpoints.
extension Drill {
    /// What one client has seen.
    struct ClientFigures: CustomStringConvertible {
        var hasLostLock: Bool = false
        /// Why a put has failed.
        var putError: String?
        /// The longest time without an event.
        var pause: Duration = .zero

        var description: String {
            "lock \(hasLostLock ? "lost" : "kept"), \(putError.map { "a put fails (\($0))" } ?? "no put fails"), "
                + "longest pause \((pause / .milliseconds(100)).rounded() / 10) s"
        }

        /// Go's lock is no excuse: it is lost whenever a dial hangs at an address that is gone.
        func objection(beside go: ClientFigures) -> String? {
            if hasLostLock { return "Swift's client loses its lock" }
            if putError != nil, go.putError == nil { return "Swift's client fails puts" }
            // Its longest backoff, a lookup's interval, and a loaded machine's share.
            return pause > go.pause + .seconds(3) ? "Swift's client pauses longer" : nil
        }
    }

    private final class Service: Sendable {
        let figures = Mutex(ClientFigures())
        let pauseOfGo = Mutex(Duration.zero)
        let puts = Atomic(0)
        let events = Atomic(0)
        let leads = Atomic(false)

        /// Until it is cancelled.
        func run(with client: EtcdClient) async {
            await withDiscardingTaskGroup { group in
                group.addTask { await client.run() }
                group.addTask { await self.lead(with: client) }
                group.addTask { try? await self.watch(with: client) }
                for _ in 0..<12 { group.addTask { await self.write(with: client) } }
            }
        }

        private func lead(with client: EtcdClient) async {
            _ = try? await client.withLeadership(of: "swift", as: "") { _ in
                self.leads.store(true, ordering: .relaxed)
                try await Task.sleep(for: .seconds(3_600))
            }
            figures.withLock { $0.hasLostLock = true }
        }

        private func watch(with client: EtcdClient) async throws {
            for try await _ in client.mirror("tick") { events.add(1, ordering: .relaxed) }
        }

        private func write(with client: EtcdClient) async {
            while (try? await Task.sleep(for: .milliseconds(50))) != nil {
                do {
                    try await client.put("source/key", "")
                    puts.add(1, ordering: .relaxed)
                } catch {
                    figures.withLock { $0.putError = "\(error)" }
                }
            }
        }
    }

    private static let proxyEndpoint: String = TestNetwork.clientHost + ":2679"
    private static let requestsOfConnection: Int = 50

    /// The leader stays, since an election may fail any client's puts.
    func compareClients(_ trouble: DrillRow.ClientTrouble) async throws -> String {
        try await cluster.moveLeadership(to: row.leader)
        let programs = BackgroundPrograms(in: directory)
        let followers = cluster.running.filter { $0 != row.leader }
        let endpoints =
            trouble == .proxy
            ? [try startNginx(in: programs)]
            : followers.map { "\(row.nameService.host($0)):\(cluster.members[$0].options.clientPort)" }
        let (client, ticker) = (try await client(endpoints), try await client(servers([row.leader]).map(\.endpoint)))
        let service = Service()
        let swift = try await withThrowingTaskGroup(of: Void.self) { group in
            defer { group.cancelAll() }
            group.addTask { await service.run(with: client) }
            group.addTask { await ticker.run() }
            group.addTask {
                while (try? await Task.sleep(for: .milliseconds(100))) != nil { _ = try? await ticker.put("tick", "") }
            }
            try await cluster.wait("the Swift service") {
                service.leads.load(ordering: .relaxed) && service.puts.load(ordering: .relaxed) > 0
            }
            try startGoClients(at: endpoints, in: programs)
            try await cluster.wait("Go's clients") {
                try await ticker.get("copy/key") != nil && programs.log(of: "lock").contains("go/")
                    && programs.log(of: "watch").contains("PUT")
            }
            group.addTask {
                await Self.measurePauses(of: { service.events.load(ordering: .relaxed) }) { pause in
                    service.figures.withLock { $0.pause = pause }
                }
            }
            group.addTask {
                await Self.measurePauses(of: { programs.log(of: "watch").ranges(of: "PUT").count }) { pause in
                    service.pauseOfGo.withLock { $0 = pause }
                }
            }
            for member in followers where trouble == .newAddresses {
                await cluster.stop(member)
                try await relaunch(member)
                try await awaitRecovery()
            }
            try await Task.sleep(for: .seconds(row.seconds))
            // So that both have had several connections.
            try await cluster.wait("enough puts") {
                try await ticker.get("copy/key")?.version ?? 0 > 3 * Self.requestsOfConnection
                    || programs.log(of: "make-mirror").contains("Error:")
            }
            return service.figures.withLock { $0 }
        }
        var reference = ClientFigures(pause: service.pauseOfGo.withLock { $0 })
        reference.hasLostLock = programs.log(of: "lock").contains("Error:")
        reference.putError = programs.log(of: "make-mirror").firstMatch(of: /Error: (.*)/).map { String($0.1) }
        let figures = "Swift: \(swift), \(service.puts.load(ordering: .relaxed)) puts; Go: \(reference)"
        if let objection = swift.objection(beside: reference) { throw Failed(description: "\(objection): \(figures)") }
        return figures
    }

    /// Until it is cancelled.
    /// - Parameter report: gets the longest time so far in which the count has stood still.
    private static func measurePauses(of count: () -> Int, report: (Duration) -> Void) async {
        var (last, since, longest) = (count(), ContinuousClock.now, Duration.zero)
        while (try? await Task.sleep(for: .milliseconds(200))) != nil {
            longest = max(longest, .now - since)
            report(longest)
            if case let now = count(), now != last { (last, since) = (now, .now) }
        }
    }

    private func client(_ endpoints: [String]) async throws -> EtcdClient {
        var settings = EtcdClient.Configuration(endpoints: endpoints)
        settings.tls = .init(
            trustedAuthoritiesFile: security.authority, certificateFile: security.client.certificate,
            keyFile: security.client.key)
        settings.eventLoopGroup = try await NetworkLoops.loop(in: faulty.network)
        settings.resolver = peers.resolver
        return try EtcdClient(settings, logger: Logger(label: "drill") { _ in SwiftLogNoOpLogHandler() })
    }

    /// `make-mirror` is the command that keeps putting with one client. It ends at the first failure.
    private func startGoClients(at endpoints: [String], in programs: BackgroundPrograms) throws {
        let reference = ProcessInfo.processInfo.environment["MARTLET_ETCD37"].flatMap { $0.isEmpty ? nil : $0 }
        let etcdctl = try #require(reference.map { $0 + "/etcdctl" } ?? Programs.etcdctl("3.5", for: "the drill"))
        let urls = endpoints.map { "https://" + $0 }
        let mirror = [
            "make-mirror", "--prefix=source/", "--dest-prefix=copy/", "--dest-cacert", security.authority,
            "--dest-cert", security.client.certificate, "--dest-key", security.client.key, urls[0],
        ]
        for command in [["lock", "--ttl=10", "go"], ["watch", "tick"], mirror] {
            let flags = ["--endpoints", urls.joined(separator: ",")] + security.clientArguments
            try programs.start(command[0], peers.clientWrapper + [etcdctl] + flags + command)
        }
    }

    /// Its limits are low, so that it often sends GOAWAY while calls wait for a stream.
    /// - Returns: its endpoint.
    private func startNginx(in programs: BackgroundPrograms) throws -> String {
        let folders = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map { "\($0)_temp_path \(directory);" }
        try """
        daemon off; master_process off; pid \(directory)/nginx.pid; events {}
        http {
            access_log off; \(folders.joined(separator: " "))
            upstream members { \(servers(cluster.running).map { "server \($0.endpoint);" }.joined()) keepalive 32; }
            server {
                listen \(Self.proxyEndpoint) ssl http2;
                ssl_certificate \(security.server.certificate); ssl_certificate_key \(security.server.key);
                keepalive_requests \(Self.requestsOfConnection); http2_max_concurrent_streams 8;
                client_max_body_size 0;
                location / {
                    grpc_pass grpcs://members;
                    grpc_ssl_certificate \(security.client.certificate);
                    grpc_ssl_certificate_key \(security.client.key);
                }
            }
        }
        """.write(toFile: directory + "/nginx.conf", atomically: true, encoding: .utf8)
        let nginx = ["/usr/sbin/nginx", "-e", "stderr", "-c", directory + "/nginx.conf"]
        try programs.start("nginx", faulty.network.clientWrapper + nginx)
        return Self.proxyEndpoint
    }
}

/// The control: the comparison fails what it is meant to fail.
@Suite(.needsOwnProcess) struct DrillClientComparisonTests {
    @Test func eachRuleCanFail() {
        typealias Figures = Drill.ClientFigures
        #expect(Figures(pause: .seconds(2)).objection(beside: Figures()) == nil)
        #expect(Figures(pause: .seconds(4)).objection(beside: Figures())?.contains("pauses") == true)
        #expect(Figures(hasLostLock: true).objection(beside: Figures())?.contains("lock") == true)
        #expect(Figures(putError: "x").objection(beside: Figures())?.contains("puts") == true)
        #expect(Figures(putError: "x").objection(beside: Figures(putError: "y")) == nil)
    }
}
