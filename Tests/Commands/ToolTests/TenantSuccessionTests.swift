import Base
import Foundation
import MartletClient
import TestSupport
import Testing

/// A tenant gets nothing of the prefix's former tenant, and no tenant gets the keys of another.
@Suite(.needsOwnProcess) struct TenantSuccessionTests {
    private static let root = "--user root:rootword"

    private func run(_ lines: [String], _ member: RunningMember) async throws {
        for line in lines { try await member.ctl("\(line) \(Self.root)").succeeded() }
    }

    /// Returns all that a command prints for a user whose password is `word`.
    private func output(of line: String, as user: String, _ member: RunningMember) async throws -> String {
        let result = try await member.ctl("\(line) --user \(user):word")
        return result.text + result.errorText
    }

    /// Runs the command that ends `text`, as an operator would paste it into a shell.
    private func paste(_ text: String, _ member: RunningMember) async throws {
        let start = try #require(text.range(of: "martletctl role"), "\(text)").lowerBound
        let command = text[start...].prefix { $0 != "\n" }
        try await Subprocess.run(
            "/bin/bash", ["-c", "PATH=\"$0:$PATH\"; \(command)", tool("")],
            environment: ["ETCDCTL_ENDPOINTS": member.server.endpoint]
        ).succeeded()
    }

    // MARK: History

    @Test(arguments: [
        ("next", ["tenant remove first --delete-keys --yes"]), ("first", ["tenant remove first --delete-keys --yes"]),
        // The role stays with the prefix, but has no user.
        ("first", ["tenant remove first --delete-keys --keep-user --yes", "user delete first"]),
        // The removal is interrupted before it deletes the definition.
        ("first", ["user delete first", "role delete first", "del /team/key"]),
        // The addition is interrupted after a definition without a floor.
        ("next", ["tenant remove first --delete-keys --yes", #"put __martlet/tenants/next {"prefix":"/team/"}"#]),
    ])
    func aSuccessorReadsNoDeletedValue(name: String, handover: [String]) async throws {
        try await RunningMember.with { member in
            try await member.enableAuthentication()
            let add = "tenant add \(name):word --prefix=/team/"
            try await run(["tenant add first:old --prefix=/team/", "put /team/key secret"] + handover + [add], member)
            #expect(try await output(of: "get /team/key --rev=3", as: name, member).contains("has been compacted"))
            let history = try await output(of: "history /team/key", as: name, member)
            #expect(history == "What came before is compacted.\n")
            #expect(try await output(of: "undo 4 --prefix=/team/ --yes", as: name, member).contains("is compacted"))
            #expect(try await member.ctl("get /team/key --rev=3 \(Self.root)").succeeded().contains("secret"))
        }
    }

    @Test func aTenantKeepsItsOwnHistoryAndTheKeysThatItAdopts() async throws {
        try await RunningMember.with { member in
            try await member.enableAuthentication()
            let add = "tenant add ci:word --prefix=/ci/"
            try await run(
                [
                    "put /ci/key older", "put /ci/key adopted", add, "put /ci/key own", add,
                    "tenant update ci --max-bytes=1MB",
                ], member)
            #expect(try await output(of: "tenant get ci", as: "ci", member).contains("History floor: 4\n"))
            let history = try await output(of: "history /ci/key", as: "ci", member)
            #expect(history.contains("own") && history.contains("adopted") && !history.contains("older"), "\(history)")
            try await member.ctl("undo 5 --prefix=/ci/ --yes --user ci:word").succeeded()
            #expect(try await output(of: "get /ci/key", as: "ci", member) == "/ci/key\nadopted\n")
        }
    }

    @Test func aTeamThatBecomesATenantLosesNoHistory() async throws {
        try await RunningMember.with { member in
            try await member.enableAuthentication()
            try await run(["put /ann/key older", "del /ann/key"], member)
            for (line, warns) in [("own:word --prefix=/ann/", true), ("ci:word --prefix=/ci/", false)] {
                let added = try await member.ctl("tenant add \(line) \(Self.root)")
                #expect(added.status == 0 && added.errorText.contains("keeps the prefix's history") == warns)
            }
            #expect(try await member.ctl("get /ann/key --rev=2 --user ann:annword").succeeded().contains("older"))
        }
    }

    // MARK: Roles that stay

    @Test(arguments: [false, true]) func aSecondUserLosesThePrefixUnlessItIsKept(keeps: Bool) async throws {
        try await RunningMember.with { member in
            try await member.enableAuthentication()
            try await run(["tenant add ci:word --prefix=/ci/", "user add bob:word", "user grant-role bob ci"], member)
            let plan = try await member.ctl("tenant remove ci --yes \(keeps ? "--keep-user" : "") \(Self.root)")
            #expect(try plan.succeeded().contains("revoke   the rights of the role ci under /ci/") != keeps)
            try await run(["tenant add next:word --prefix=/ci/", "put /ci/key secret"], member)
            #expect(try await output(of: "get /ci/key", as: "bob", member).contains("secret") == keeps)
        }
    }

    @Test(arguments: RunningMember.kinds) func aRoleThatStaysKeepsAllOtherRights(kind: String) async throws {
        try await RunningMember.with(kind) { member in
            try await member.ctl("tenant add ci --prefix=/ci/ --no-password").succeeded()
            let outside = Permission(.write, .from("/", before: "/ci/"))
            for permission in [
                outside, Permission(.read, .prefix("/")), Permission(.read, .all), Permission(.write, .key("/ci/a")),
                Permission(.write, .from("/ci/m", before: "/d")),
            ] { try await member.client.grantPermission(permission, to: "ci") }
            try await member.ctl("tenant remove ci --yes").succeeded()
            #expect(
                Set(try await member.client.permissions(of: "ci")) == [
                    outside, Permission(.read, .from("\0", before: "/ci/")), Permission(.read, .from("/ci0")),
                    Permission(.write, .from("/ci0", before: "/d")),
                ])
        }
    }

    @Test func theRestOfAPermissionDoesNotReplaceOneForTheSameKeys() async throws {
        try await RunningMember.with { member in
            try await member.ctl("tenant add ci --prefix=/ci/ --no-password").succeeded()
            let keys = KeyRange.from("/ci0", before: "/d")
            for permission in [Permission(.write, keys), Permission(.read, .from("/ci/", before: "/d"))] {
                try await member.client.grantPermission(permission, to: "ci")
            }
            try await member.ctl("tenant remove ci --yes").succeeded()
            #expect(try await member.client.permissions(of: "ci") == [Permission(.readWrite, keys)])
        }
    }

    // MARK: Roles that reach other tenants

    @Test(arguments: [
        Permission(.readWrite, .prefix("/")), Permission(.read, .all), Permission(.write, .key("/bank/it's é")),
        Permission(.read, .from("-", before: "/bank/b")), Permission(.read, .from("/bank/z")),
    ])
    func aPrefixThatAnotherTenantReachesIsRefusedUntilThePrintedCommandHasRun(permission: Permission) async throws {
        try await RunningMember.with { member in
            try await member.ctl("tenant add ci --prefix=/ci/ --no-password").succeeded()
            try await member.client.grantPermission(permission, to: "ci")
            let add = "tenant add bank --prefix=/bank/ --no-password"
            let refused = try await member.ctl(add)
            #expect(refused.status == 1 && refused.errorText.contains("under the prefix: ci;"))
            #expect(try await member.client.roles() == ["ci"])
            try await paste(refused.errorText, member)
            #expect(try await member.client.permissions(of: "ci") == [Permission(.readWrite, .prefix("/ci/"))])
            try await member.ctl(add).succeeded()
        }
    }

    @Test func doctorReportsARoleThatReachesAnotherTenant() async throws {
        try await RunningMember.with { member in
            let add = "tenant add bank --prefix=/bank/ --no-password"
            for line in [add, "tenant add ci --prefix=/ci/ --no-password", "role grant-permission ci read /common"] {
                try await member.ctl(line).succeeded()
            }
            #expect(try await !member.ctl("doctor").text.contains("the role of the tenant"))
            try await member.client.revokePermission(for: .prefix("/ci/"), from: "ci")
            try await member.client.grantPermission(Permission(.readWrite, .prefix("/")), to: "ci")
            for repeated in [add, "tenant add ci --prefix=/ci/ --no-password"] {
                let result = try await member.ctl(repeated)
                #expect(result.status == 0 && result.errorText.contains("revoke-permission --prefix ci /\n"))
            }
            let doctor = try await member.ctl("doctor")
            #expect(doctor.status == 1 && doctor.text.contains("ci has rights to the keys of other tenants: bank\n"))
            try await paste(doctor.text, member)
            #expect(
                try await member.client.permissions(of: "ci") == [
                    Permission(.readWrite, .prefix("/ci/")), Permission(.read, .key("/common")),
                ])
            #expect(try await !member.ctl("doctor").text.contains("the role of the tenant"))
            try await member.enableAuthentication()
            #expect(try await member.ctl("doctor --user ann:annword").text.contains("roles could not be read"))
        }
    }

    // MARK: Prefixes

    @Test func aNewPrefixNeedsASeparatorOrAConfirmation() async throws {
        try await RunningMember.with { member in
            for prefix in ["/ci", "/CI", "/team1", "/caf\u{e9}", "/cafe\u{301}", "/团队", "/team\u{663}"] {
                let refused = try await member.ctl("tenant add ci --prefix=\(prefix) --no-password")
                #expect(refused.status == 1 && refused.errorText.contains("--allow-open-prefix"), "\(prefix)")
            }
            #expect(try await member.state().isEmpty)
            let accepted = ["/a/", "b:", "c.", "d-", "e_", "/团队/", "/ci --allow-open-prefix"]
            for (number, prefix) in accepted.enumerated() {
                try await member.ctl("tenant add t\(number) --no-password --prefix=\(prefix)").succeeded()
            }
            try await member.client.put("__martlet/tenants/old", #"{"prefix":"/old"}"#)
            for line in ["add t6 --prefix=/ci --no-password", "add old --prefix=/old --no-password"] {
                try await member.ctl("tenant \(line)").succeeded()
            }
            try await member.ctl("tenant update old --max-bytes=1MB").succeeded()
        }
    }
}
