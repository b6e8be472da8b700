import Base
import Foundation
import HTTPTestSupport
import MartletAdministration
import MartletClient
import MartletUsage
import TestSupport
import Testing

/// `ls`, `du`, `top`, `doctor` and the audit log, with real servers.
@Suite(.needsOwnProcess) struct InspectTests {
    private func get(_ target: String, _ member: RunningMember, token: String? = nil) async throws -> (Int, JSON?) {
        let response = try await MemberHTTP(member.server.endpoint, .init()).get(target, token: token)
        return (response.status, try? JSON.parse(response.body))
    }

    /// The values are put before the watches begin, and no other call returns them.
    @Test func topCountsTheEventsOfBothKindsOfWatches() async throws {
        try await RunningMember.with { member in
            let size = 30_000
            let value = ByteString(bytes: [UInt8](repeating: 1, count: size))
            try await member.client.commit(Transaction().then([.put("/grpc/k", value), .put("/json/k", value)]))
            for try await _ in try await member.client.watch(.prefix("/grpc/"), from: 1) { break }
            let socket = try await HTTPSocket(port: member.server.options.clientPort)
            try await socket.post("/v3/watch", #"{"create_request":{"key":"L2pzb24vaw==","start_revision":1}}"#)
            _ = try await socket.wait { $0.contains("events") }
            let json = try await member.json("top").array?.first?["activity"]
            await socket.close()
            let activity = try #require(json.flatMap(Activity.init))
            for prefix in ["/grpc/", "/json/"] {
                let bytes: Int = activity.prefixes[Array(prefix.utf8)]?.responseBytes ?? 0
                #expect((size..<size + 1000).contains(bytes), "\(prefix)")
            }
            #expect(activity.clients[.init(address: "127.0.0.1", user: "")]?.responseBytes ?? 0 >= 2 * size)
            #expect(activity.connections.values.count { $0.responseBytes >= size } == 2)
        }
    }

    @Test(arguments: RunningMember.kinds) func listsAndAddsUpLevels(kind: String) async throws {
        try await RunningMember.with(kind) { member in
            let odd: [ByteString] = [
                "/a", "/a/", "/b.", "/b0", "/e\u{1B}[2J/x", ByteString(bytes: [0xFF, 0x2F, 0xFF]),
            ]
            let keys = odd + (0..<2500).map { "/b/\($0 % 500)/\($0)" }
            for start in stride(from: 0, to: keys.count, by: 125) {
                try await member.client.commit(Transaction().then(keys[start...].prefix(125).map { .put($0, "1234") }))
            }
            let top = ["/a", "/a/", "/b.", "/b/", "/b0", #""/e\x1b[2J/""#, #""\xff/""#]
            #expect(try await member.ctl("ls").succeeded() == top.map { $0 + "\n" }.joined())
            #expect(try await member.json("ls /b/")["entries"]?.array?.count == 500)
            let usage = try #require(KeyUsage(try await member.json("du --limit 2")))
            #expect(usage.keys == 2506 && usage.bytes == keys.reduce(0) { $0 + $1.data.count + 4 })
            #expect(usage.partCount == 7 && usage.parts.map(\.keys) == [2500, 1] && usage.revision == 22)
            guard kind == "martlet" else {
                #expect(try await member.ctl("top").errorText.contains("it is an etcd"))
                let checks = try await member.json("doctor")["findings"]?.array?.map { $0["check"]?.string }
                #expect(checks?.filter { $0 != "disk" } == (kind == "etcd 3.5" ? ["release"] : []))
                return
            }
            for prefix in [[], Array("/b/".utf8), [0xFF], [1]] {
                var query = KeyUsage.Query()
                (query.prefix, query.depth) = (prefix, 2)
                let served = try await get(KeyUsage.path + "?" + query.text, member).1.flatMap(KeyUsage.init)
                #expect(try await KeyUsage(reading: query, at: member.client) == served)
            }
            let socket = try await HTTPSocket(port: member.server.options.clientPort)
            let paths = (0..<30).map { [KeyUsage.path + "?prefix=/a", Activity.path, "/health"][$0 % 3] }
            try await socket.send(paths.map { "GET \($0) HTTP/1.1\r\nHost: localhost\r\n\r\n" }.joined())
            _ = try await socket.wait { $0.components(separatedBy: "HTTP/1.1 200").count == 31 }
            await socket.close()
        }
    }

    @Test(arguments: RunningMember.kinds) func withoutAPrefixAUserSeesWhatItMayRead(kind: String) async throws {
        try await RunningMember.with(kind) { member in
            let keys: [ByteString] = [
                "/ann/a/1", "/ann/a/2", "/ann/b", "/docs/1", "/inbox/1", "/motd", "/motd2", "/r/1", "/r/2", "/r/3",
            ]
            for key in keys { try await member.client.put(key, "v") }
            try await member.enableAuthentication()
            for grant in [
                "read /docs/ --prefix", "read /ann/a/ --prefix", "write /inbox/ --prefix", "read /motd",
                "read /r/1 /r/3",
            ] {
                try await member.ctl("--user root:rootword role grant-permission own " + grant).succeeded()
            }
            let usage = try #require(KeyUsage(try await member.json("--user ann:annword du")))
            let names = usage.parts.map { String(decoding: $0.name, as: UTF8.self) }
            #expect(names == ["/ann/a/", "/docs/1", "/ann/b", "/motd", "/r/1", "/r/2"])
            #expect(usage.keys == 7 && usage.bytes == 49 && usage.partCount == 6)
            let text = try await member.ctl("--user ann:annword du --limit 2").succeeded()
            #expect(text.contains("(4 more)") && text.contains("(all that you may read)"))
            #expect(try await member.ctl("--user ann:annword du /").errorText.contains("permission denied"))
            try await member.ctl("--user root:rootword user revoke-role ann own").succeeded()
            #expect(try await member.ctl("--user ann:annword du").errorText.contains("permission denied"))
        }
    }

    /// `listsAndAddsUpLevels` has the same members without the API.
    @Test(arguments: [("etcd 3.5", true), ("martlet", false)])
    func doctorNamesAMemberThatServesV2(kind: String, serves: Bool) async throws {
        try await RunningMember.with(kind, arguments: ["--enable-v2=true"]) { member in
            let findings = try #require(try await member.json("doctor")["findings"]?.array)
            let severities = findings.filter { $0["check"]?.string == "v2" }.map { $0["severity"]?.string }
            #expect(severities == (serves ? ["warning"] : []))
        }
    }

    /// As automatic compaction leaves an idle cluster. A restarted member has no record of that compaction's hash.
    @Test func doctorComparesMembersThatAreCompactedToTheirRevision() async throws {
        guard let martlet = Programs.martlet(for: "doctor") else { return }
        try await withDirectory { directory in
            var options = (0..<2).map { TestServer.Options(dataDirectory: "\(directory)/\($0)") }
            let initialMembers = (0..<2).map { "m\($0)=\(options[$0].peerURL)" }.joined(separator: ",")
            for index in 0..<2 {
                options[index].name = "m\(index)"
                options[index].initialCluster = initialMembers
            }
            var servers = try options.map { try TestServer(martlet, $0) }
            try await RunningMember.connected(to: [servers[0].endpoint]) { client in
                let member = RunningMember(server: servers[0], client: client)
                try await eventually { (try? await client.put("k", "1")) != nil }
                try await client.compact(before: try await client.put("k", "2"))
                try await eventually { servers.allSatisfy { $0.log.contains("finished scheduled compaction") } }
                await servers[1].stop()
                servers[1] = try await TestServer.start(martlet, options[1])
                let checks = try #require(try await member.json("doctor")["findings"]?.array).map {
                    $0["check"]?.string
                }
                #expect(!checks.contains("hashes") && !checks.contains("unreachable"), "\(checks)")
            }
            for server in servers { await server.crash() }
        }
    }

    @Test func withoutTheGatewayThereAreNoEndpoints() async throws {
        try await RunningMember.with(arguments: ["--enable-grpc-gateway=false"]) { member in
            try await member.client.put("a", "1")
            for path in [KeyUsage.path, Activity.path, TenantReport.path] {
                #expect(try await get(path, member).0 == 404)
            }
            #expect(try await member.json("du")["keys"]?.unsigned == 1)
        }
    }

    @Test func usersHaveTheirRightsAndLeaveTheirTraces() async throws {
        try await withDirectory { directory in
            var token = ""
            try await RunningMember.with(arguments: ["--audit-log-path", directory + "/audit"]) { member in
                try await member.enableAuthentication()
                let socket = try await HTTPSocket(port: member.server.options.clientPort)
                try await socket.post("/v3/auth/authenticate", #"{"name":"ann","password":"annword"}"#)
                let answer = try await socket.wait { $0.hasSuffix("}") }
                token = String(try #require(answer.firstMatch(of: /"token":"(.*?)"/)).1)
                try await socket.post("/v3/kv/put", #"{"key":"L2Fubi9h"}"#, "Authorization: \(token)\r\n")
                _ = try await socket.wait { $0.contains(#""revision":"2""#) }
                await socket.close()
                let own = KeyUsage.path + "?prefix=/ann/"
                #expect(try await get(own, member, token: token).1?["keys"]?.unsigned == 1)
                for (target, token, status) in [
                    (own, nil, 400), (own, "bad.1", 401), (KeyUsage.path, token, 403), (Activity.path, token, 403),
                    (Activity.path, nil, 400),
                ] { #expect(try await get(target, member, token: token).0 == status) }

                let ann = "--user ann:annword "
                try await member.ctl(ann + "put /ann/b secretvalue").succeeded()
                let activity = try await member.json("top --user root:rootword").array?.first?["activity"]
                #expect(activity.flatMap(Activity.init)?.clients[.init(address: "127.0.0.1", user: "ann")] != nil)
                #expect(try await member.ctl(ann + "undo 3 --yes").errorText.contains("--prefix"))
                try await member.ctl(ann + "undo 3 --yes --prefix /ann/").succeeded()
                for line in [ann + "put other secretvalue", ann + "watch other", "--user ann:wrongword get a"] {
                    #expect(try await member.ctl(line).status != 0)
                }
                // It ends the token that it is sent with.
                try await member.ctl("--user root:rootword auth disable").succeeded()
            }
            let text = String(decoding: try contents(directory + "/audit"), as: UTF8.self)
            for secret in ["secretvalue", "rootword", "annword", "wrongword", String(token.prefix(16)), "$2"] {
                #expect(!text.contains(secret))
            }
            let lines = try text.split(separator: "\n").map { try JSON.parse($0.utf8) }
            #expect(lines.allSatisfy { $0["address"]?.string?.hasPrefix("127.0.0.1:") == true })
            let summaries = lines.map { line in
                [line["user"], line["method"], line["keys"]?.array?.first?["key"] ?? line["name"], line["result"]]
                    .compactMap { $0?.string }.joined(separator: " ")
            }
            for expected in [
                " UserAdd ann OK", " AuthEnable OK", "ann Authenticate OK", "ann Put /ann/a OK", "ann Put /ann/b OK",
                "ann Txn /ann/b OK", "ann Put other PermissionDenied", "ann Watch PermissionDenied",
                "ann Authenticate InvalidArgument", "ann \(Activity.path) PermissionDenied", "root AuthDisable OK",
            ] { #expect(summaries.contains(expected), "\(expected)") }
            #expect(!summaries.contains { $0.contains("Range") && $0.hasSuffix("OK") })
        }
    }

    @Test func aCertificateNamesItsUserAndExpires() async throws {
        try await withDirectory { directory in
            guard let martlet = Programs.martlet(for: "TLS"),
                let authority = try await TestAuthority.make(in: directory, for: "TLS")
            else { return }
            var options = TestServer.Options(
                dataDirectory: directory + "/data", arguments: ["--audit-log-path", directory + "/audit"])
            options.security = TestSecurity(
                authority: authority.certificate, server: try await authority.issue("server", commonName: "s", days: 5),
                client: try await authority.issue("root", commonName: "root", days: 90))
            let server = try await TestServer.start(martlet, options)
            var ctl = EtcdCtl(path: tool("martletctl"), endpoint: server.endpoint, security: options.security)
            for line in ["user add root --no-password", "user grant-role root root", "auth enable", "put a 1"] {
                try await ctl.run(line.split(separator: " ").map(String.init)).succeeded()
            }
            #expect(try await ctl.run(["top"]).succeeded().contains("127.0.0.1 root"))
            // A proxy that passes HTTP on may have such a certificate.
            let root = try #require(options.security?.client)
            for (path, version) in [(Activity.path, "--http2"), (KeyUsage.path, "--http1.1")] {
                let curl = [
                    "curl", "-s", version, "--noproxy", "*", "--cacert", authority.certificate, "--cert",
                    root.certificate, "--key", root.key, "https://" + server.endpoint + path,
                ]
                #expect(try await Subprocess.run("/usr/bin/env", curl).text.contains("user name is empty"))
            }
            #expect(try await ctl.run(["du"]).succeeded().contains("(all at revision 2)"))
            let old = try await authority.issue("old", commonName: "old", days: 5)
            try (contents(authority.certificate) + contents(old.certificate))
                .write(to: URL(fileURLWithPath: authority.certificate), options: .atomic)
            let findings = try JSON.parse(try await ctl.run(["doctor", "-w", "json"]).output)["findings"]?.array ?? []
            #expect(
                findings.filter { $0["check"]?.string == "certificate" && $0["severity"]?.string == "warning" }
                    .map { $0["subject"]?.string } == [
                        "https://" + server.endpoint, options.peerURL, authority.certificate,
                    ])
            ctl.security?.client = try await authority.issue("other", commonName: "other")
            for command in ["top", "du"] { #expect(try await ctl.run([command]).status == 1) }
            var asRoot = ctl
            asRoot.security?.client = root
            for line in [
                "user add other --no-password", "role add other", "role grant-permission other read a --prefix",
                "user grant-role other other",
            ] { try await asRoot.run(line.split(separator: " ").map(String.init)).succeeded() }
            #expect(try await ctl.run(["du"]).succeeded().contains(/1 +\(all that you may read\)/))
            // openssl leaves out the empty name of the subject `/CN=/O=monitor`.
            ctl.security?.client = try await authority.issue("nameless", commonName: "/O=monitor")
            for line in ["member list", "endpoint status", "alarm list", "lease grant 60", "lease list"] {
                try await ctl.run(line.split(separator: " ").map(String.init)).succeeded()
            }
            #expect(try await ctl.run(["get", "a"]).errorText.contains("permission denied"))
            #expect(try await ctl.run(["user", "list"]).errorText.contains("user name is empty"))
            await server.stop()
            let text = String(decoding: try contents(directory + "/audit"), as: UTF8.self)
            #expect(text.contains(/"user":"root".*"method":"Put"/) && text.contains(/"user":"other".*activity/))
        }
    }

    @Test func anAuditLogThatCannotBeOpenedStopsTheStart() async throws {
        guard let martlet = Programs.martlet(for: "audit log") else { return }
        try await withDirectory { directory in
            let options = TestServer.Options(
                dataDirectory: directory + "/data",
                arguments: ["--enable-log-rotation", "--audit-log-path", directory + "/absent/audit"])
            let result = try await Subprocess.run(martlet.path, TestServer.arguments(of: martlet, options))
            #expect(result.status != 0 && result.errorText.contains("--audit-log-path: "))
        }
    }
}
