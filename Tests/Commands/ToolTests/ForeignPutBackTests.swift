import Foundation
import MartletAdministration
import MartletClient
import MartletEtcdProto
import SwiftProtobuf
import TestSupport
import Testing

/// `backup get --put-back` and `undo` give no cluster or tenant the keys or the leases of another.
@Suite(.needsOwnProcess) struct ForeignPutBackTests {
    /// Writes a definition and no user, so that the tests can count revisions.
    private func define(_ name: String, _ prefix: String, _ member: RunningMember) async throws {
        try await member.client.put(ByteString("__martlet/tenants/" + name), ByteString(#"{"prefix":"\#(prefix)"}"#))
    }

    private func remove(_ name: String, _ member: RunningMember) async throws {
        try await member.client.delete(ByteString("__martlet/tenants/" + name))
    }

    /// Deletes `key`, and returns the start of a command that brings it back.
    private func lose(
        _ key: ByteString, fromBackup: Bool, _ member: RunningMember, _ directory: String
    ) async throws -> String {
        let get: String? = fromBackup ? try await member.backUp(to: directory) : nil
        let revision: Int64 = try await member.client.page(.all, limit: 1).revision
        try await member.client.delete(key)
        return get.map { "\($0) / --prefix --put-back --yes" } ?? "undo \(revision + 1) --yes"
    }

    /// Grants the lease 1, and attaches `key` to it.
    private func takeLease(for key: String, _ member: RunningMember) async throws {
        let request: Etcdserverpb_LeaseGrantRequest = .with {
            $0.id = 1
            $0.ttl = 600
        }
        let _: Etcdserverpb_LeaseGrantResponse = try await member.client.call("Lease/LeaseGrant", request, as: .change)
        try await member.ctl("put \(key) held --lease=1").succeeded()
    }

    private func clusterID(_ member: RunningMember) async throws -> String {
        String(try await member.client.range((Data([0]), Data())).header.clusterID, radix: 16)
    }

    @Test func aBackupOfAnotherClusterNeedsTheFlag() async throws {
        try await RunningMember.with { staging in
            try await RunningMember.with { production in
                try await withDirectory { directory in
                    try await staging.client.put("k", "staging")
                    try await production.client.put("k", "production")
                    let get = try await staging.backUp(to: directory)
                    let refused = try await production.ctl("\(get) k --put-back --yes")
                    for word in [try await clusterID(staging), try await clusterID(production), "--other-cluster"] {
                        #expect(refused.status == 1 && refused.errorText.contains(word), "\(refused.errorText)")
                    }
                    #expect(try await production.state() == ["k": "production 0"])
                    #expect(try await production.ctl("\(get) k").succeeded() == "k\nstaging\n")
                    try await production.ctl("\(get) k --put-back --yes --other-cluster").succeeded()
                    #expect(try await production.state() == ["k": "staging 0"])
                }
            }
        }
    }

    @Test(arguments: [false, true]) func aPredecessorsKeysNeedTheFlag(fromBackup: Bool) async throws {
        try await RunningMember.with { member in
            try await withDirectory { directory in
                try await define("former", "/team/a/", member)
                try await member.client.put("/team/a/b/key", "secret")
                let line = try await lose("/team/a/b/key", fromBackup: fromBackup, member, directory)
                var present = "former"
                // The successors have the same prefix, a shorter one, a longer one, and the same name.
                for (name, prefix) in [("b", "/team/a/"), ("c", "/team/"), ("d", "/team/a/b/"), ("former", "/team/a/")]
                {
                    try await remove(present, member)
                    try await define(name, prefix, member)
                    present = name
                    let refused = try await member.ctl(line)
                    for word in ["tenant former (added at revision 2)", "now belongs to the tenant \(name) ("] {
                        #expect(refused.status == 1 && refused.errorText.contains(word), "\(refused.errorText)")
                    }
                    #expect(try await member.client.get("/team/a/b/key") == nil)
                }
                try await member.ctl(line + " --other-tenant").succeeded()
                #expect(try await member.client.get("/team/a/b/key")?.value == "secret")
            }
        }
    }

    @Test func anExactPutBackDoesNotEmptyASuccessor() async throws {
        try await RunningMember.with { member in
            try await withDirectory { directory in
                try await define("former", "/team/", member)
                let get = try await member.backUp(to: directory)
                try await remove("former", member)
                try await define("next", "/team/", member)
                try await member.client.put("/team/key", "own")
                let refused = try await member.ctl("\(get) /team/ --prefix --put-back --exact --yes")
                #expect(refused.status == 1 && refused.errorText.contains("--other-tenant"))
                #expect(try await member.client.get("/team/key") != nil)
            }
        }
    }

    /// The range spans a tenant with new limits, one that has adopted its keys since, and one that has been removed.
    @Test(arguments: [false, true]) func ordinaryChangesOfTenantsNeedNoFlag(fromBackup: Bool) async throws {
        try await RunningMember.with { member in
            try await withDirectory { directory in
                for name in ["stays", "leaves"] { try await define(name, "/\(name)/", member) }
                let keys: [ByteString] = ["/stays/k", "/leaves/k", "/adopts/k", "/outside"]
                for key in keys { try await member.client.put(key, "v") }
                try await takeLease(for: "/stays/lock", member)
                var line = "undo 9 --yes"
                if fromBackup { line = try await member.backUp(to: directory) + " / --prefix --put-back --yes" }
                try await member.client.delete(.prefix("/"))
                try await member.ctl("put /stays/other held --lease=1").succeeded()
                try await member.ctl("tenant update stays --max-bytes=1MB").succeeded()
                try await remove("leaves", member)
                try await define("adopts", "/adopts/", member)
                try await member.ctl(line).succeeded()
                let state = try await member.state()
                #expect(keys.allSatisfy { state[$0] == "v 0" } && state["/stays/lock"] == "held 1")
            }
        }
    }

    @Test(arguments: [false, true]) func noKeyJoinsTheLeaseOfAnotherTenant(fromBackup: Bool) async throws {
        try await RunningMember.with { member in
            try await withDirectory { directory in
                for name in ["shop", "ci"] { try await define(name, "/\(name)/", member) }
                try await takeLease(for: "/shop/lock", member)
                let line = try await lose("/shop/lock", fromBackup: fromBackup, member, directory)
                try await member.ctl("lease revoke 1").succeeded()
                try await takeLease(for: "/ci/lock", member)
                let left = try await member.ctl(line + " --other-tenant")
                #expect(left.status == 1 && left.text.contains("keys of another tenant"))
                #expect(try await member.state()["/shop/lock"] == nil)
                try await member.ctl(line + " --without-lease").succeeded()
                #expect(try await member.state()["/shop/lock"] == "held 0")
            }
        }
    }

    @Test func aTenantsOwnUndoLeavesAKeyWhoseLeaseIsAnothers() async throws {
        try await RunningMember.with { member in
            for name in ["ann", "ci"] { try await define(name, "/\(name)/", member) }
            try await member.client.put("/ann/plain", "v")
            try await takeLease(for: "/ann/lock", member)
            try await member.client.delete(.prefix("/ann/"))
            try await member.ctl("put /ci/lock held --lease=1").succeeded()
            try await member.enableAuthentication()
            let undo = try await member.ctl("--user ann:annword undo 6 --yes --prefix /ann/")
            #expect(undo.status == 1 && undo.text.contains("Put back 1 key"))
            #expect(undo.text.contains("/ann/lock (its lease now holds"))
        }
    }

    @Test func changesWhileTheOperatorIsAskedCount() async throws {
        try await RunningMember.with { member in
            for name in ["shop", "ci"] { try await define(name, "/\(name)/", member) }
            try await takeLease(for: "/shop/lock", member)
            try await member.client.delete("/shop/lock")
            let plan = try await Undo(of: 5, in: .all, dropsLeases: false, at: member.client)
            #expect(plan.steps.map(\.action) == [.restore])
            try await member.ctl("put /ci/lock held --lease=1").succeeded()
            var undo = plan
            try await undo.apply()
            #expect(undo.steps.map(\.action) == [.foreignLease] && undo.revisions.isEmpty)
            try await member.client.delete("/ci/lock")
            try await remove("shop", member)
            try await define("next", "/shop/", member)
            await #expect(throws: AdministrationError.self) {
                var undo = plan
                try await undo.apply()
            }
        }
    }

    @Test(arguments: ["/ci/", "/"]) func aLeaseMayAlsoHoldKeysOfNoTenant(deleted: String) async throws {
        try await RunningMember.with { member in
            try await define("ci", "/ci/", member)
            try await takeLease(for: "/ci/x", member)
            try await member.ctl("put /jobs/x held --lease=1").succeeded()
            let before = try await member.state()
            try await member.ctl("del \(deleted) --prefix").succeeded()
            try await member.ctl("undo 5 --yes").succeeded()
            #expect(try await member.state() == before)
        }
    }

    @Test func aUserWhoCannotReadTheDefinitionsGetsNothingOfANamesake() async throws {
        try await RunningMember.with { member in
            try await withDirectory { directory in
                try await member.ctl("tenant add ci:old --prefix=/ci/").succeeded()
                try await member.client.put("/ci/key", "former")
                let former = try await member.backUp(to: directory)
                try await member.ctl("tenant remove ci --delete-keys --yes").succeeded()
                try await member.ctl("tenant add ci:new --prefix=/ci/").succeeded()
                try await member.client.put("/ci/key", "own")
                try FileManager.default.createDirectory(atPath: directory + "/own", withIntermediateDirectories: false)
                let own = try await member.backUp(to: directory + "/own")
                try await member.client.delete("/ci/key")
                try await member.enableAuthentication()
                let rest = " /ci/ --prefix --put-back --yes --user ci:new"
                let refused = try await member.ctl(former + rest)
                #expect(refused.status == 1 && refused.errorText.contains("--other-tenant"), "\(refused.errorText)")
                try await member.ctl(own + rest).succeeded()
                #expect(try await member.ctl("get /ci/key --user ci:new").succeeded() == "/ci/key\nown\n")
            }
        }
    }
}
