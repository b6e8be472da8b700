import Base
import Foundation
import MartletAdministration
import MartletClient
import MartletTenancy
import MartletUsage
import TestSupport
import Testing

/// `martletctl tenant`: the definitions, users and roles that it writes, and what it shows.
@Suite(.needsOwnProcess) struct TenantCommandTests {
    private static let root = "--user root:rootword"

    private func definition(_ name: String, _ member: RunningMember) async throws -> String? {
        try await member.client.get("__martlet/tenants/\(name)")?.value.description
    }

    private func run(_ lines: [String], _ member: RunningMember) async throws {
        for line in lines { try await member.ctl(line).succeeded() }
    }

    @Test func aNewTenantMayUseItsPrefixAndSeesOnlyItself() async throws {
        try await RunningMember.with { member in
            try await member.enableAuthentication()
            let add = "tenant add ci --prefix=/ci/ --max-bytes=4GiB --write-rate=1.5MB \(Self.root)"
            let added = try await member.ctl(add, input: "word\nword\n")
            #expect(try added.succeeded().contains("User ci created"))
            #expect(added.errorText.contains("No retention") && !added.errorText.contains("Authentication is off"))
            // The input is empty, so a question for a password would fail.
            #expect(try await member.ctl(add).succeeded().contains("nothing was changed"))
            try await run(["tenant add ann --prefix=/ann/ \(Self.root)", "put /ci/a 12345 --user ci:word"], member)
            for line in ["put /ann/a 1", "tenant update ci --max-bytes=none", "tenant remove ci --yes"] {
                #expect(try await member.ctl("\(line) --user ci:word").errorText.contains("permission denied"))
            }
            let all = try #require(TenantReport(try await member.json("tenant list \(Self.root)")))
            #expect(all.tenants.map(\.tenant.name) == ["ann", "ci"])
            let own = try #require(TenantReport(try await member.json("tenant list --user ci:word")))
            var expected = try Tenant(name: "ci", prefix: "/ci/", maxBytes: 4 << 30, writeRate: 1_500_000)
            expected.historyFloor = 2
            #expect(own.tenants.map(\.tenant) == [expected] && own.tenants.map(\.bytes) == [10])
            #expect(try await member.ctl("tenant get ci --user ci:word").succeeded().contains("Keys: 1\n"))
            #expect(try await member.ctl("tenant get ann --user ci:word").status == 1)
        }
    }

    @Test(arguments: RunningMember.kinds) func saysWhatIsNotEnforced(kind: String) async throws {
        try await RunningMember.with(kind, arguments: ["--auto-compaction-retention=1h"]) { member in
            let added = try await member.ctl("tenant add ci --prefix=/ci/ --no-password")
            try added.succeeded()
            #expect(added.errorText.contains("Authentication is off") && !added.errorText.contains("No retention"))
            #expect(added.errorText.contains("enforces no limits") == (kind != "martlet"), "\(added.errorText)")
            #expect(try await member.ctl("tenant list").status == (kind == "martlet" ? 0 : 1))
        }
    }

    @Test func badInputChangesNothing() async throws {
        try await RunningMember.with { member in
            let limits = ["0", "-1", "4G", "1e3", "1.2.3", "GiB", "300TiB", "99999999999999999999999", ""]
            let lines =
                ["ci", "root --prefix=/r/", "a/b --prefix=/a/", "ci --prefix=__"]
                + limits.map { "ci --prefix=/ci/ --max-bytes=\($0)" }
            for line in lines {
                let result = try await member.ctl("tenant add \(line) --no-password")
                #expect(result.status == 128, "\(line)")
            }
            #expect(try await member.ctl("tenant add ci --prefix=/ci/", input: "one\nother\n").status == 128)
            #expect(try await member.state().isEmpty)
            #expect(try await member.client.roles().isEmpty)
        }
    }

    @Test(arguments: 1...4) func anInterruptedAdditionIsCompleted(after steps: Int) async throws {
        try await RunningMember.with { member in
            let lines = [
                #"put __martlet/tenants/ci {"prefix":"/ci/"}"#, "role add ci",
                "role grant-permission ci readwrite /ci/ --prefix", "user add ci:word",
            ]
            try await run(Array(lines.prefix(steps)), member)
            let created = try await member.json("tenant add ci:word --prefix=/ci/")["created"]?.array ?? []
            #expect(
                created.compactMap(\.string) == Array(["role", "permission", "user", "grant"].dropFirst(steps - 1)))
            #expect(try await member.client.roles(of: "ci") == ["ci"])
            #expect(try await member.client.permissions(of: "ci") == [Permission(.readWrite, .prefix("/ci/"))])
        }
    }

    @Test(arguments: RunningMember.kinds) func onlyOneOfRacingAdditionsGetsAPrefix(kind: String) async throws {
        try await RunningMember.with(kind) { member in
            var plans: [TenantAddition] = []
            for number in 1...8 {
                let tenant = try Tenant(name: "t\(number)", prefix: String(repeating: "/", count: number))
                plans.append(try await TenantAddition(tenant, at: member.client))
            }
            let tasks = plans.map { plan in Task { try await plan.apply(password: nil) } }
            var refusals = 0
            for task in tasks {
                do { _ = try await task.value } catch is AdministrationError { refusals += 1 }
            }
            #expect(refusals == 7)
            #expect(try await member.state().count == 1)
            #expect(try await member.client.roles().count == 1)
        }
    }

    @Test func anExistingRoleSpreadsNoRights() async throws {
        try await RunningMember.with { member in
            try await run(
                [
                    "role add wide", "role grant-permission wide read / --prefix", "role add held", "user add bob:word",
                    "user grant-role bob held",
                ], member)
            let wide = "tenant add wide --prefix=/wide/ --no-password"
            #expect(try await member.ctl(wide).errorText.contains("rights outside the prefix"))
            let held = try await member.ctl("tenant add held --prefix=/held/ --no-password")
            #expect(held.status == 1 && held.errorText.contains(#""bob" would get"#))
            #expect(try await member.state().isEmpty)
            let bob = try await member.ctl("tenant add bob:other --prefix=/bob/")
            for text in ["other roles: held", "under the prefix: wide", "keeps its password"] {
                #expect(bob.status == 0 && bob.errorText.contains(text), "\(bob.errorText)")
            }
            try await run(["user add wide:word", "user grant-role wide wide", wide], member)
        }
    }

    @Test func onlyUpdateChangesLimitsAndItKeepsUnknownFields() async throws {
        try await RunningMember.with { member in
            try await member.client.put("__martlet/tenants/ci", #"{"prefix":"/ci/","max_bytes":5,"later":[1]}"#)
            let other = try await member.ctl("tenant add ci --prefix=/ci/ --no-password")
            #expect(other.status == 1 && other.errorText.contains("tenant update"))
            try await run(["tenant update ci --write-rate=2KiB"], member)
            #expect(
                try await definition("ci", member) == #"{"prefix":"/ci/","max_bytes":5,"write_rate":2048,"later":[1]}"#)
            try await run(["tenant update ci --max-bytes=none"], member)
            #expect(try await definition("ci", member) == #"{"prefix":"/ci/","write_rate":2048,"later":[1]}"#)
            #expect(try await member.ctl("tenant update absent --max-bytes=1").status == 1)
        }
    }

    @Test func removalAsksAndKeepsTheKeysUnlessTold() async throws {
        try await RunningMember.with { member in
            let add = "tenant add ci --prefix=/ci/ --no-password"
            try await run([add, "put /ci/a 1", "put /ci0 2"], member)
            let refused = try await member.ctl("tenant remove ci --delete-keys", input: "no\n")
            #expect(refused.status == 1 && refused.text.contains("delete   1 key under /ci/"))
            #expect(try await member.client.users() == ["ci"])
            try await member.ctl("tenant remove ci", input: "yes\n").succeeded()
            #expect(try await member.state() == ["/ci/a": "1 0", "/ci0": "2 0"])
            #expect(try await member.client.users().isEmpty)
            #expect(try await member.client.roles().isEmpty)
            try await run([add, "tenant remove ci --delete-keys --keep-user --yes"], member)
            #expect(try await member.state() == ["/ci0": "2 0"])
            #expect(try await member.client.roles(of: "ci") == ["ci"])
        }
    }

    @Test(arguments: [
        ("user grant-role bob ci", ["bob"], ["ci", "other"]), ("user grant-role ci other", ["bob", "ci"], ["other"]),
        ("role grant-permission ci read /outside", ["bob", "ci"], ["ci", "other"]),
    ])
    func removalKeepsWhatServesOthers(change: String, users: [String], roles: [String]) async throws {
        try await RunningMember.with { member in
            try await run(["tenant add ci --prefix=/ci/ --no-password", "user add bob:word", "role add other"], member)
            let earlier = try await TenantRemoval(
                of: Array("ci".utf8), deletesKeys: false, keepsUser: false, at: member.client)
            try await run([change], member)
            await #expect(throws: AdministrationError.self) { try await earlier.apply() }
            try await run(["tenant remove ci --yes"], member)
            #expect(try await member.client.users() == users)
            #expect(try await member.client.roles() == roles)
        }
    }

    @Test func anIgnoredDefinitionIsReportedAndOwnsNothing() async throws {
        try await RunningMember.with { member in
            try await run(
                [
                    "tenant add ci --prefix=/ci/ --no-password", "put /ci/a 1", "put __martlet/tenants/bad {",
                    #"put __martlet/tenants/late {"prefix":"/ci/"}"#, "user add late:word",
                ], member)
            let list = try await member.ctl("tenant list")
            #expect(list.status == 0 && list.errorText.contains("__martlet/tenants/bad is ignored"))
            #expect(try await member.ctl("tenant get late").errorText.contains("overlaps that of ci"))
            #expect(try await member.ctl("tenant add bad:word --prefix=/bad/").errorText.contains("tenant remove"))
            #expect(try await member.ctl("tenant remove late --delete-keys --yes").status == 1)
            try await run(["tenant remove bad --yes", "tenant remove late --yes"], member)
            #expect(try await member.state().keys.sorted() == ["/ci/a", "__martlet/tenants/ci"])
            #expect(try await member.client.users() == ["ci", "late"])
        }
    }

    @Test func theListSumsTheMembersThatAnswer() async throws {
        guard let martlet = Programs.martlet(for: "martletctl") else { return }
        try await withDirectory { directory in
            var options = (1...3).map { TestServer.Options(dataDirectory: "\(directory)/m\($0)") }
            for index in options.indices { options[index].name = "m\(index + 1)" }
            let cluster = options.map { "\($0.name)=\($0.peerURL)" }.joined(separator: ",")
            for index in options.indices { options[index].initialCluster = cluster }
            let servers = try options.map { try TestServer(martlet, $0) }
            try await RunningMember.connected(to: servers.map(\.endpoint)) { client in
                for (_, each) in client.eachEndpoint {
                    try await eventually { try await each.members().allSatisfy { !$0.clientURLs.isEmpty } }
                }
                let first = RunningMember(server: servers[0], client: client)
                try await run(["tenant add ci --prefix=/ci/ --no-password --max-bytes=6", "put /ci/a 1"], first)
                for (_, each) in client.eachEndpoint {
                    try await eventually { try await each.get("/ci/a") != nil }
                    let large = ByteString(String(repeating: "v", count: 200_000))
                    await #expect(throws: ClientError.self) { try await each.put("/ci/large", large) }
                }
                // The command waits this long for the member that is stopped below.
                let list = "tenant list --dial-timeout=5s --command-timeout=5s"
                func usage() async throws -> TenantReport.Usage? {
                    (try? await first.json(list)).flatMap { TenantReport($0) }?.tenants.first
                }
                try await eventually { try await usage()?.refusedForSpace == 3 }
                #expect(try await usage()?.keys == 1)
                await servers[2].stop()
                try await eventually { try await usage()?.refusedForSpace == 2 }
                try await eventually { try await first.ctl(list).errorText.contains("The member m3 gave no report") }
            }
            for server in servers { await server.crash() }
        }
    }
}
