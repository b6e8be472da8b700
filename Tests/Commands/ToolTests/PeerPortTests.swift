import Base
import Foundation
import MartletAdministration
import MartletClient
import TestSupport
import Testing

/// `tenant add` keeps tenants' certificates from the peer ports of real members, and never costs them their quorum.
@Suite(.serialized, .needsOwnProcess) struct PeerPortTests {
    private static let record: String = "__martlet/tenants/.peers"
    private static let addition: String = "tenant add blue --prefix=/blue/ --no-password"
    private static let ownWarning: String = "this member's peer certificate is not valid for its peer URL"

    /// One authority for members and tenants. A member's certificate names its address, and the tenant's has no names.
    private struct Site {
        let program: ServerProgram
        let directory: String
        let authority: TestAuthority
        let tenant: TestAuthority.KeyPair

        /// Returns the options of the member at 127.0.0.`number`.
        func options(_ number: Int, _ arguments: [String] = []) async throws -> TestServer.Options {
            var options = TestServer.Options(
                dataDirectory: "\(directory)/data\(number)",
                // All connections come from 127.0.0.1, whichever member opens them.
                arguments: ["--unsafe-no-fsync", "--peer-skip-client-san-verification"] + arguments)
            options.name = "m\(number)"
            options.host = "127.0.0.\(number)"
            let pair = try await authority.issue(options.name, commonName: "member", names: ["IP:\(options.host)"])
            options.security = TestSecurity(authority: authority.certificate, server: pair, client: tenant)
            return options
        }

        /// Starts the members of a new cluster, or all members of an existing one.
        func start(_ all: [TestServer.Options]) async throws -> [TestServer] {
            let servers: [TestServer] = try all.map { options in
                var options = options
                options.initialCluster = PeerPortTests.list(all)
                return try TestServer(program, options)
            }
            for server in servers { try await eventually { server.log.contains("ready to serve client requests") } }
            return servers
        }

        @discardableResult func ctl(_ line: String, at server: TestServer) async throws -> Subprocess.Result {
            let endpoint = "https://\(server.endpoint)"
            return try await EtcdCtl(path: tool("martletctl"), endpoint: endpoint, security: server.options.security)
                .run(line.split(separator: " ").map(String.init))
        }

        /// Returns the status with which a member's peer port answers the tenant.
        func status(of path: String = "/members", at server: TestServer) async throws -> Int {
            var settings = EtcdClient.Configuration()
            settings.timeout = patience
            settings.tls = EtcdClient.TLS(
                trustedAuthoritiesFile: authority.certificate, certificateFile: tenant.certificate, keyFile: tenant.key)
            return try await MemberHTTP(server.options.peerURL, settings).get(path).status
        }

        func doctorObjects(at server: TestServer) async throws -> Bool {
            try await ctl("doctor -w json", at: server).text.contains("tenant-peer-port")
        }
    }

    private static func list(_ members: [TestServer.Options]) -> String {
        members.map { "\($0.name)=\($0.peerURL)" }.joined(separator: ",")
    }

    private func withSite(_ body: (Site) async throws -> Void) async throws {
        guard let program = Programs.martlet(for: "the peer port") else { return }
        try await withDirectory { directory in
            guard let authority = try await TestAuthority.make(in: directory, for: "the peer port") else { return }
            let tenant = try await authority.issue("blue", commonName: "blue", names: [])
            try await body(Site(program: program, directory: directory, authority: authority, tenant: tenant))
        }
    }

    /// Defines a tenant without the check of the peer ports, as an earlier release has done.
    private func defineTenant(_ site: Site, at server: TestServer) async throws {
        try await site.ctl(#"put __martlet/tenants/blue {"prefix":"/blue/"}"#, at: server).succeeded()
    }

    @Test func aTenantIsRefusedAtEveryRouteOnceTheMembersAreChecked() async throws {
        try await withSite { site in
            let options = try await site.options(1, ["--peer-grpc"])
            var server = try await site.start([options])[0]
            #expect(try await !site.doctorObjects(at: server))
            try await defineTenant(site, at: server)
            #expect(try await site.status(at: server) == 200)
            #expect(try await site.doctorObjects(at: server))
            let overGRPC = EtcdCtl(path: tool("martletctl"), endpoint: options.peerURL, security: options.security)
            try await overGRPC.run(["get", "k"]).succeeded()

            #expect(try await site.ctl(Self.addition, at: server).errorText.contains("peer ports now admit only"))
            for path in [
                "/members", "/version", "/raft", "/raft/snapshot", "/raft/probing", "/raft/stream/message/1", "/leases",
                "/members/hashkv", "/members/promote/1", "/downgrade/enabled", "/martlet/database", "/martlet/report",
            ] { #expect(try await site.status(of: path, at: server) == 401, "\(path)") }
            #expect(try await overGRPC.run(["get", "k", "--command-timeout=1s"]).status != 0)
            #expect(try await !site.doctorObjects(at: server))
            #expect(try await !site.ctl("tenant list", at: server).errorText.contains("ignored"))
            #expect(try await !site.ctl(Self.addition, at: server).errorText.contains("peer ports"))

            await server.stop()
            server = try await site.start([options])[0]
            #expect(try await site.status(at: server) == 401)
            // A cluster that is restored under a new ID has the record of another cluster.
            try await site.ctl(#"put \#(Self.record) {"cluster_id":"1"}"#, at: server).succeeded()
            #expect(try await site.status(at: server) == 200)
            #expect(try await site.doctorObjects(at: server))
            await server.stop()
        }
    }

    @Test func membersWhoseCertificatesHaveNoNamesKeepTheirQuorum() async throws {
        try await withSite { site in
            let nameless = try await site.authority.issue("nameless", commonName: "member", names: [])
            let flags = ["--peer-client-cert-file", nameless.certificate, "--peer-client-key-file", nameless.key]
            let all = [try await site.options(1), try await site.options(2, flags)]
            var servers = try await site.start(all)
            try await defineTenant(site, at: servers[0])
            let addition = try await site.ctl(Self.addition, at: servers[0])
            try addition.succeeded()
            #expect(addition.errorText.contains("the member m2 dials its peers is not valid for \(all[1].peerURL)"))
            #expect(servers.map { $0.log.contains(Self.ownWarning) } == [false, true])

            await servers[1].crash()
            servers[1] = try await TestServer.start(site.program, servers[1].options)
            try await site.ctl("put k v", at: servers[1]).succeeded()
            #expect(try await site.doctorObjects(at: servers[0]))
            for server in servers { await server.crash() }
        }
    }

    /// A proxy that ends the members' TLS has the same effect: what arrives is not the member's present certificate.
    @Test func theCertificatesOfOpenStreamsMustPassToo() async throws {
        try await withSite { site in
            let own = try await site.authority.issue("own", commonName: "member", names: [])
            let flags = ["--peer-client-cert-file", own.certificate, "--peer-client-key-file", own.key]
            var servers = try await site.start([site.options(1), site.options(2, flags)])
            // A member logs four streams: it reads two, and writes two.
            try await eventually { servers[1].log.ranges(of: "established TCP streaming connection").count >= 4 }
            _ = try await site.authority.issue("own", commonName: "member", names: ["IP:127.0.0.2"])
            let addition = try await site.ctl(Self.addition, at: servers[0])
            #expect(addition.errorText.contains("reach each other with a certificate that is valid for no peer URL"))
            #expect(try await site.status(at: servers[0]) == 200)

            await servers[1].crash()
            servers[1] = try await TestServer.start(site.program, servers[1].options)
            #expect(try await site.ctl(Self.addition, at: servers[0]).errorText.contains("peer ports now admit only"))
            for server in servers { await server.crash() }
        }
    }

    @Test func aMemberJoinsAndAnAllowListUndoesAnUnfitRenewal() async throws {
        try await withSite { site in
            let own = try await site.authority.issue("own", commonName: "member", names: ["IP:127.0.0.2"])
            let flags = ["--peer-client-cert-file", own.certificate, "--peer-client-key-file", own.key]
            var all = [try await site.options(1), try await site.options(2, flags)]
            let first = try await site.start([all[0]])[0]
            try await site.ctl(Self.addition, at: first).succeeded()
            try await site.ctl("member add m2 --peer-urls=\(all[1].peerURL)", at: first).succeeded()
            all[1].joins = true
            all[1].initialCluster = Self.list(all)
            var second = try await TestServer.start(site.program, all[1])
            try await site.ctl("put k 1", at: second).succeeded()
            #expect(try await site.status(at: second) == 401)

            #expect(try await !site.ctl("doctor -w json", at: first).text.contains("peer-certificate"))
            _ = try await site.authority.issue("own", commonName: "member", names: [])
            try await eventually { second.log.contains(Self.ownWarning) }
            #expect(try await site.ctl("doctor -w json", at: first).text.contains("peer-certificate"))
            await second.crash()
            second = try TestServer(site.program, all[1])
            try await eventually { first.log.contains("not valid for any member's peer URL") }
            #expect(second.isRunning, "a refused member must not take itself for removed")

            await first.crash()
            await second.crash()
            for place in all.indices { all[place].arguments.append("--peer-cert-allowed-cn=member") }
            let servers = try await site.start(all)
            try await site.ctl("put k 2", at: servers[1]).succeeded()
            for server in servers { await server.crash() }
        }
    }

    @Test(arguments: ["--peer-cert-allowed-cn=member", "--peer-trusted-ca-file"])
    func nothingIsRecordedIfTenantsCannotPassAnyway(flag: String) async throws {
        try await withSite { site in
            var arguments = [flag]
            if flag == "--peer-trusted-ca-file" {
                let other = try #require(await TestAuthority.make(in: site.directory, name: "peers", for: "two CAs"))
                arguments.append(other.certificate)
            }
            let server = try await site.start([site.options(1, arguments)])[0]
            let addition = try await site.ctl(Self.addition, at: server)
            try addition.succeeded()
            #expect(!addition.errorText.contains("peer port"))
            #expect(try await site.ctl("get \(Self.record)", at: server).succeeded().isEmpty)
            #expect(try await !site.doctorObjects(at: server))
            await server.stop()
        }
    }

    @Test func onlyRootChangesTheRecordEvenWithoutTenants() async throws {
        try await RunningMember.with { member in
            try await member.enableAuthentication()
            let root = "--user=root:rootword"
            let ann = "--user=ann:annword"
            try await member.ctl("role grant-permission own readwrite _ --prefix \(root)").succeeded()
            let clusterID = try #require(await member.json("get k \(root)")["header"]?["cluster_id"]?.unsigned)
            let put = #"put \#(Self.record) {"cluster_id":"\#(String(clusterID, radix: 16))"}"#
            #expect(try await member.ctl("\(put) \(ann)").errorText.contains("permission denied"))
            let txn = try await member.ctl("txn \(ann)", input: "\nput \(Self.record) x\n\n\n")
            #expect(txn.errorText.contains("permission denied"))
            try await member.ctl("put _other 1 \(ann)").succeeded()
            try await member.ctl("del _ --prefix \(ann)").succeeded()

            try await member.ctl("\(put) \(root)").succeeded()
            for line in [put, "del \(Self.record)", "del _ --prefix"] {
                #expect(try await member.ctl("\(line) \(ann)").errorText.contains("permission denied"), "\(line)")
            }
            try await member.ctl("put _other 2 \(ann)").succeeded()
            #expect(try await member.ctl("del \(Self.record) \(root)").succeeded() == "1\n")
        }
    }
}
