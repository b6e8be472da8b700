import Foundation
import MartletClient
import TestSupport
import Testing

/// `martletutl backup restore --tenant`. All that belongs to the other tenant has the word `rival` in it.
@Suite(.needsOwnProcess) struct TenantRestoreTests {
    /// A backup of a cluster with the tenants `shop` and `rival`.
    private struct SharedCluster {
        let backup: String
        /// The keys of `shop`. One is on a lease of its own, and one on a lease that `rival` uses too.
        let entries: [KeyValue]
        /// The last revision that changed keys of `shop`. It put `/shop/last` and deleted `/shop/deleted`.
        let shopRevision: Int64
        /// The last revision, at which `rival` put a value of 1 MB.
        let revision: Int64

        var passwordFile: String { backup + ".password" }
        var flags: [String] { ["--tenant=shop", "--root-password-file=\(passwordFile)"] }
    }

    /// The commands that create the users and roles. Three users have a password.
    private static let accounts: [String] = [
        "user add root:old", "user add shop:secret", "user add rival:secret", "user add till --no-password",
        "user add viewer --no-password", "user add rival-auditor --no-password", "role add root", "role add shop",
        "role add rival", "role add shop-readers", "role add rival-peek",
        "role grant-permission shop readwrite /shop/ --prefix", "role grant-permission shop read / --prefix",
        "role grant-permission shop read /rival/menu", "role grant-permission shop-readers read /shop/ --prefix",
        "role grant-permission rival readwrite /rival/ --prefix", "role grant-permission rival-peek read /shop/menu",
        "user grant-role root root", "user grant-role shop shop", "user grant-role shop rival",
        "user grant-role rival rival-peek", "user grant-role till shop", "user grant-role viewer shop-readers",
        "user grant-role rival-auditor shop", "user grant-role rival-auditor rival",
    ]

    /// Some writes are in the backup's snapshot, and the others in its changes.
    /// - Parameter hasUsers: false leaves the cluster without users, and authentication off.
    private func withSharedCluster(
        hasUsers: Bool = true, _ body: (SharedCluster, _ martlet: ServerProgram) async throws -> Void
    ) async throws {
        try await withMember(arguments: ["--bcrypt-cost=4"]) { server, path in
            let first: Int64 = try await withClient([server.endpoint]) { client in
                try await client.put("__martlet/tenants/shop", #"{"prefix":"/shop/","max_bytes":1000000}"#)
                try await client.put("__martlet/tenants/rival", #"{"prefix":"/rival/"}"#)
                try await client.put("__martlet/tenants/rival-broken", "{}")
                let keys: [ByteString] = ["/shop/menu", "/shop/deleted", "/rival/menu", "/rival/old", "/shop0rival"]
                for key in keys { try await client.put(key, "first") }
                let shared: LeaseID = try await client.grantLease(timeToLive: .seconds(500)).id
                try await client.put("/shop/shared", "1", lease: shared)
                try await client.put("/rival/shared", "rival", lease: shared)
                return try await client.put("/rival/lock", "1", lease: client.grantLease(timeToLive: .seconds(600)).id)
            }
            if hasUsers { for line in Self.accounts + ["auth enable"] { _ = try await server.ctl(line) } }
            let backup = try RunningBackup(path, of: [server.endpoint], hasUsers ? ["--user=root:old"] : [])
            try await backup.claim(first)
            let login: EtcdClient.Credentials? = hasUsers ? .password(user: "root", password: "old") : nil
            let cluster: SharedCluster = try await withClient([server.endpoint], as: login) { client in
                try await client.put("/shop/menu", "second")
                try await client.put("/shop/lock", "1", lease: client.grantLease(timeToLive: .seconds(700)).id)
                let mixed = Transaction().then(
                    .delete(.key("/rival/old")), .put("/shop/last", "1"), .delete(.key("/shop/deleted")))
                let shopRevision: Int64 = try await client.commit(mixed).revision
                let large = ByteString(bytes: String(repeating: "rival", count: 200_000).utf8)
                let revision: Int64 = try await client.put("/rival/menu", large)
                let entries: [KeyValue] = try await client.page(.prefix("/shop/"), limit: 100).entries
                return SharedCluster(backup: path, entries: entries, shopRevision: shopRevision, revision: revision)
            }
            try await backup.claim(cluster.revision)
            backup.child.signal(.terminate)
            _ = await backup.child.waitForEnd()
            // The file is as an editor on Windows saves it.
            try Data("\u{FEFF}new\r\n".utf8).write(to: URL(fileURLWithPath: cluster.passwordFile))
            try await body(cluster, server.program)
        }
    }

    private func asRoot<Result>(at server: TestServer, _ body: (EtcdClient) async throws -> Result) async throws
        -> Result
    {
        try await withClient([server.endpoint], as: .password(user: "root", password: "new"), body)
    }

    /// Returns the distinct matches of an extended regular expression in all files below a directory.
    private func matches(of pattern: String, below directory: String) async throws -> Set<Substring> {
        let search = try await shell("LC_ALL=C grep -rhaoE '\(pattern)' \(directory) | sort -u")
        try #require(search.status <= 1, "\(search.errorText)")
        return Set(search.text.split(separator: "\n"))
    }

    /// Restores the data directory of the member that `options` describe.
    private func restore(_ cluster: SharedCluster, _ flags: [String], as options: TestServer.Options) async throws
        -> Subprocess.Result
    {
        let members: String = options.initialCluster ?? "\(options.name)=\(options.peerURL)"
        return try await utl(
            [
                "backup", "restore", cluster.backup, "--data-dir", options.dataDirectory, "--name", options.name,
                "--initial-cluster", members, "--initial-advertise-peer-urls", options.peerURL,
            ] + flags)
    }

    @Test(arguments: ["martlet", "etcd 3.7"]) func theTenantKeepsItsKeysLeasesAndUsers(server name: String) async throws
    {
        let purpose = "a tenant's restore"
        guard let program = name == "martlet" ? Programs.martlet(for: purpose) : Programs.etcd37(for: purpose) else {
            return
        }
        try await withSharedCluster { cluster, _ in
            let options = TestServer.Options(dataDirectory: cluster.backup + ".shop")
            let start = Date()
            let result = try await restore(cluster, cluster.flags, as: options)
            #expect(
                try result.succeeded().contains("4 keys under /shop/, 2 leases, and the users root shop till viewer"))
            for warning in [
                #"user "rival" is left out"#, #"user "rival-auditor" is left out"#, #"user "shop" loses the roles"#,
                #"role "shop" loses its permissions outside"#, "Start the members with --auto-compaction-retention",
            ] { #expect(result.errorText.contains(warning)) }

            let server = try await TestServer.start(program, options)
            try await asRoot(at: server) { client in
                let page: Page = try await client.everything()
                #expect(page.entries == cluster.entries && isByTheClock(page.revision, since: start))
                #expect(try await client.users() == ["root", "shop", "till", "viewer"])
                #expect(try await client.roles() == ["root", "shop", "shop-readers"])
                #expect(try await client.roles(of: "shop") == ["shop"])
                #expect(try await client.permissions(of: "shop") == [Permission(.readWrite, .prefix("/shop/"))])
            }
            #expect(try await server.ctl("--user=root:new lease list").hasPrefix("found 2 leases"))
            for (lease, seconds) in zip(cluster.entries.compactMap(\.lease), [700, 500]) {
                #expect(try await server.ctl("--user=root:new lease timetolive \(lease)").contains("TTL(\(seconds)s)"))
            }
            #expect(try await server.ctl("--user=shop:secret put /shop/new 1") == "OK\n")
            let ctl = EtcdCtl(path: tool("martletctl"), endpoint: server.endpoint)
            for login in [[], ["--user=root:old"], ["--user=rival:secret"]] {
                #expect(try await ctl.run(login + ["get", "/shop/menu"]).status != 0, "\(login)")
            }
            await server.crash()
        }
    }

    @Test(arguments: [[], ["--bump-revision=0"]]) func noFileHasAnotherTenantsBytes(bump: [String]) async throws {
        try await withSharedCluster { cluster, _ in
            // The new root's hash has another cost than those of the shared cluster.
            let formerHashes = #"\$2a\$04\$[./A-Za-z0-9]{53}"#
            let whole = TestServer.Options(dataDirectory: cluster.backup + ".whole")
            try await restore(cluster, bump, as: whole).succeeded()
            #expect(try await matches(of: "rival|__martlet", below: whole.dataDirectory).count == 2)
            #expect(try await matches(of: formerHashes, below: whole.dataDirectory).count == 3)

            let shop = TestServer.Options(dataDirectory: cluster.backup + ".shop")
            try await restore(cluster, bump + cluster.flags, as: shop).succeeded()
            #expect(try await matches(of: "rival|__martlet", below: shop.dataDirectory).isEmpty)
            #expect(try await matches(of: formerHashes, below: shop.dataDirectory).count == 1)
        }
    }

    /// A limit on the size of files ends the process while it replays the large value.
    @Test func aKilledRestoreLeavesNoOtherTenantsBytes() async throws {
        try await withSharedCluster { cluster, _ in
            for (name, flags, expected) in [("whole", [], 1), ("shop", cluster.flags, 0)] {
                let place = "\(cluster.backup).\(name)"
                let result = try await shell(
                    "mkdir \(place) && ulimit -c 0 -f 512 && TMPDIR=\(place) martletutl backup restore "
                        + "\(cluster.backup) --data-dir \(place)/data \(flags.joined(separator: " ")); kill -l $?")
                #expect(result.text == "XFSZ\n", "\(result.errorText)")
                #expect(try await matches(of: "rival", below: place).count == expected)
            }
        }
    }

    @Test func withoutABumpTheRevisionStaysAndTheHistoryIsCompacted() async throws {
        try await withSharedCluster { cluster, martlet in
            for revision in [cluster.shopRevision, cluster.revision] {
                try await withRestored(cluster.backup, cluster.flags + ["--revision=\(revision)"], on: martlet) {
                    server in
                    try await asRoot(at: server) { client in
                        let page: Page = try await client.everything()
                        #expect(page.entries == cluster.entries && page.revision == revision)
                        #expect(try await client.put("/shop/new", "1") == revision + 1)
                    }
                    let ctl = EtcdCtl(path: tool("martletctl"), endpoint: server.endpoint)
                    let past = try await ctl.run(["--user=root:new", "get", "/shop/menu", "--rev=\(revision - 1)"])
                    #expect(past.errorText.contains("compacted"))
                    guard revision == cluster.shopRevision else { return }
                    // The watch prints its first response, and ends because its program fails.
                    let events = try await ctl.run(
                        ["--user=root:new", "watch", "/shop/", "--prefix", "--rev=\(revision)", "--", "/bin/false"])
                    #expect(events.text.hasPrefix("PUT\n/shop/last\n1\nDELETE\n/shop/deleted\n"))
                }
            }
        }
    }

    @Test func threeMembersAgree() async throws {
        try await withSharedCluster { cluster, martlet in
            var members = (0..<3).map { TestServer.Options(dataDirectory: "\(cluster.backup).m\($0)") }
            let list: String = members.indices.map { "m\($0)=\(members[$0].peerURL)" }.joined(separator: ",")
            let flags: [String] = cluster.flags + ["--revision=\(cluster.revision)", "--bump-revision=1000"]
            var clusterIDs: Set<Substring?> = []
            for number in members.indices {
                members[number].name = "m\(number)"
                members[number].initialCluster = list
                let output: String = try await restore(cluster, flags, as: members[number]).succeeded()
                clusterIDs.insert(output.firstMatch(of: /to cluster (\w+)/)?.1)
            }
            #expect(clusterIDs.count == 1)
            // Each member has the same two hashes: that of shop, and that of root.
            var hashes: Set<Substring> = []
            for member in members {
                hashes.formUnion(try await matches(of: #"\$2a\$[./$A-Za-z0-9]{56}"#, below: member.dataDirectory))
            }
            #expect(hashes.count == 2)

            let servers: [TestServer] = try members.map { try TestServer(martlet, $0) }
            var states: Set<String> = []
            for server in servers {
                try await eventually(server.log) { (try? await asRoot(at: server) { try await $0.users() }) != nil }
                #expect(try await asRoot(at: server) { try await $0.everything().entries } == cluster.entries)
                let hash: String = try await server.ctl("--user=root:new endpoint hashkv")
                let auth: String = try await server.ctl("--user=root:new auth status")
                states.insert(hash.replacing(server.endpoint, with: "") + auth)
            }
            #expect(states.count == 1)
            for server in servers { await server.crash() }

            // Another password gives another cluster. Two are tried, because the IDs depend on only 16 bits of a hash.
            for password in ["other", "third"] {
                try Data(password.utf8).write(to: URL(fileURLWithPath: cluster.passwordFile))
                members[0].dataDirectory = "\(cluster.backup).\(password)"
                let output: String = try await restore(cluster, flags, as: members[0]).succeeded()
                clusterIDs.insert(output.firstMatch(of: /to cluster (\w+)/)?.1)
            }
            #expect(clusterIDs.count > 1)
        }
    }

    @Test func aSourceWithoutUsersGivesAClusterThatOnlyRootCanUse() async throws {
        try await withSharedCluster(hasUsers: false) { cluster, martlet in
            let options = TestServer.Options(dataDirectory: cluster.backup + ".shop")
            let result = try await restore(cluster, cluster.flags + ["--write-out=json"], as: options)
            #expect(
                try result.succeeded()
                    .contains(#""tenant":{"name":"shop","prefix":"/shop/","keys":4,"leases":2,"users":[]}"#))
            #expect(result.errorText.contains("authentication was off") && result.errorText.contains("only root can"))
            let server = try await TestServer.start(martlet, options)
            #expect(try await asRoot(at: server) { try await $0.everything().entries } == cluster.entries)
            let anonymous = try await EtcdCtl(path: tool("martletctl"), endpoint: server.endpoint).run(["get", "a"])
            #expect(anonymous.errorText.contains("user name is empty"))
            await server.crash()
        }
    }

    @Test func mistakesAreNamedAndLeaveNothing() async throws {
        try await withSharedCluster(hasUsers: false) { cluster, _ in
            let options = TestServer.Options(dataDirectory: cluster.backup + ".shop")
            func expectRefusal(_ flags: [String], _ error: String) async throws {
                let result = try await restore(cluster, flags, as: options)
                #expect(result.status != 0 && result.errorText.contains(error), "\(flags): \(result.errorText)")
                for suffix in ["", ".restoring"] {
                    #expect(!FileManager.default.fileExists(atPath: options.dataDirectory + suffix))
                }
            }
            let password: String = cluster.flags[1]
            try await expectRefusal(["--tenant=shop"], "--tenant needs --root-password-file")
            try await expectRefusal([password], "--root-password-file needs --tenant")
            try await expectRefusal(["--tenant=", password], "needs a tenant's name")
            try await expectRefusal(["--tenant=Shop", password], #"no tenant "Shop"; its tenants are: rival, shop"#)
            try await expectRefusal(["--tenant=rival-broken", password], "its definition is ignored: the field prefix")
            try await expectRefusal(["--tenant=shop", password + ".missing"], "no such file")
            let tooLong = String(repeating: "p", count: 73)
            for content in ["", "\n", " \n", "new\nnew\n", tooLong] {
                try Data(content.utf8).write(to: URL(fileURLWithPath: cluster.passwordFile))
                try await expectRefusal(cluster.flags, "must hold one line of text")
            }
        }
    }
}
