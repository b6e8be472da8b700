import Base
import Foundation
import MartletAdministration
import MartletClient
import MartletEtcdProto
import MartletTenancy
import MartletUsage
import SwiftProtobuf
import TestSupport
import Testing

/// The report of tenants, their metrics and the findings of `doctor`, with real servers.
@Suite(.needsOwnProcess) struct TenantInspectionTests {
    private func definition(_ name: String, maxBytes: Int? = nil) throws -> (key: ByteString, value: ByteString) {
        let tenant = try Tenant(name: name, prefix: "/\(name)/", maxBytes: maxBytes)
        return (ByteString(bytes: tenant.key), ByteString(bytes: tenant.encoded))
    }

    private func define(_ name: String, maxBytes: Int? = nil, at client: EtcdClient) async throws {
        let (key, value) = try definition(name, maxBytes: maxBytes)
        try await client.put(key, value)
    }

    private func token(of user: String, at client: EtcdClient) async throws -> String {
        let request = Etcdserverpb_AuthenticateRequest.with {
            $0.name = user
            $0.password = user + "word"
        }
        let response: Etcdserverpb_AuthenticateResponse = try await client.call(
            "Auth/Authenticate", request, as: .local)
        return response.token
    }

    private func report(at server: TestServer, token: String? = nil) async throws -> TenantReport {
        let response = try await MemberHTTP(server.endpoint, .init()).get(TenantReport.path, token: token)
        return try #require(TenantReport(try JSON.parse(response.body)))
    }

    @Test func aUserSeesTheTenantsWhoseWholePrefixItMayRead() async throws {
        try await RunningMember.with { member in
            for name in ["ann", "bob", "cid", "dan"] { try await define(name, at: member.client) }
            try await member.client.put("__martlet/tenants/odd", "{")
            try await member.client.put("/ann/a", "12345")
            let open = try await report(at: member.server)
            #expect(open.tenants.map(\.bytes) == [11, 0, 0, 0] && open.ignored.count == 1)
            let overGRPC: Google_Protobuf_StringValue = try await member.client.call(
                KeyUsage.method, Google_Protobuf_StringValue(TenantReport.path), as: .local)
            #expect(TenantReport(try JSON.parse(overGRPC.value.utf8))?.tenants.count == 4)

            try await member.enableAuthentication()
            for grant in ["read /bob/part/ --prefix", "write /cid/ --prefix", "read /d --prefix"] {
                try await member.ctl("--user root:rootword role grant-permission own " + grant).succeeded()
            }
            let own = try await report(at: member.server, token: try await token(of: "ann", at: member.client))
            #expect(own.tenants.map(\.tenant.name) == ["ann", "dan"] && own.ignored.isEmpty)
            let all = try await report(at: member.server, token: try await token(of: "root", at: member.client))
            #expect(all.tenants.count == 4 && all.ignored.map(\.key) == [Tenant.key(of: "odd")])
            let http = try MemberHTTP(member.server.endpoint, .init())
            #expect(try await http.get(TenantReport.path).status == 400)
            #expect(try await http.get(TenantReport.path, token: "bad.1").status == 401)
        }
    }

    @Test func reportsTheMostTenantsThatAClusterCanHave() async throws {
        try await RunningMember.with { member in
            let names: [String] = ["ann"] + (1..<TenantTable.limit).map { "t\($0)" }
            for start in stride(from: 0, to: names.count, by: 128) {
                let definitions = try names[start..<start + 128].map { try definition($0) }
                try await member.client.commit(Transaction().then(definitions.map { .put($0.key, $0.value) }))
            }
            #expect(try await report(at: member.server).tenants.map(\.tenant.name) == names.sorted())
            try await member.enableAuthentication()
            let own = try await report(at: member.server, token: try await token(of: "ann", at: member.client))
            #expect(own.tenants.map(\.tenant.name) == ["ann"])
        }
    }

    @Test func theMetricsTellDoctorOfAFullTenantAndAnIgnoredDefinition() async throws {
        try await RunningMember.with { member in
            try await define("ci", maxBytes: 100, at: member.client)
            try await member.client.put("__martlet/tenants/odd", "{")
            try await member.client.put("/ci/a", ByteString(bytes: [UInt8](repeating: 1, count: 85)))
            let page = try await MemberHTTP(member.server.endpoint, .init()).get("/metrics")
            let text = String(decoding: page.body, as: UTF8.self)
            #expect(MetricSamples(text)[#"martlet_tenant_bytes{tenant="ci"}"#] == 90 && !text.contains("/ci/"))
            let checks = try #require(try await member.json("doctor")["findings"]?.array).map { $0["check"]?.string }
            #expect(checks.filter { $0 != "disk" } == ["tenant-definition", "tenant-limit", "tenant-retention"])
        }
    }

    /// The role names `/ann/`, which the first proxy turns into `/ann/ann/`. The user may read that too, and it is
    /// empty. Behind the second proxy the user may read neither the role's keys nor those after them.
    @Test func duBehindANamespaceAsksForAPrefix() async throws {
        try await RunningMember.with { member in
            try await member.client.put("/ann/settings", "1")
            try await member.enableAuthentication()
            try await member.withProxy(namespace: "/ann") { ctl in
                #expect(try await ctl.run(["--user=ann:annword", "du", "/"]).succeeded().contains("/settings"))
                let all = try await ctl.run(["--user=ann:annword", "du"])
                #expect(all.status == 1 && all.errorText.contains("name a prefix"), "\(all.text)\(all.errorText)")
            }
            try await member.withProxy(namespace: "/a") { ctl in
                let all = try await ctl.run(["--user=ann:annword", "du"])
                #expect(all.status == 1 && all.errorText.contains("name a prefix"), "\(all.text)\(all.errorText)")
            }
        }
    }

    @Test func doctorSaysThatEtcdEnforcesNothing() async throws {
        try await RunningMember.with("etcd 3.5") { member in
            try await define("ci", at: member.client)
            let checks = try #require(try await member.json("doctor")["findings"]?.array).map { $0["check"]?.string }
            #expect(checks.contains("tenant-enforcement"))
        }
    }
}
