import Base
import Foundation
import TestSupport
import Testing

/// `martletutl` beside etcdutl, and with servers of both on its results.
@Suite(.serialized, .needsOwnProcess) struct OfflineTests {
    private func utl(_ arguments: String...) async throws -> Subprocess.Result {
        try await Subprocess.run(tool("martletutl"), arguments)
    }

    /// Leaves a stopped member in `old`, with deleted and compacted keys, and its snapshot `backup.db`.
    private func withSnapshot(
        of program: ServerProgram?,
        _ body: (String, _ ctl: (TestServer, String...) async throws -> String) async throws -> Void
    ) async throws {
        guard let program, let etcdctl = Programs.etcdctl("3.5", for: "snapshots") else { return }
        func ctl(_ server: TestServer, _ arguments: String...) async throws -> String {
            try await EtcdCtl(path: etcdctl, endpoint: server.endpoint).run(arguments).succeeded()
        }
        try await withDirectory { directory in
            let server = try await TestServer.start(program, .init(dataDirectory: directory + "/old"))
            for key in ["a", "b", "c", "a", "d"] {
                _ = try await ctl(server, "put", key, String(repeating: key, count: 30_000))
            }
            _ = try await ctl(server, "del", "b", "d")
            _ = try await ctl(server, "compaction", "6", "--physical")
            _ = try await ctl(server, "put", "e", "1")
            _ = try await ctl(server, "snapshot", "save", directory + "/backup.db")
            await server.stop()
            try await body(directory, ctl)
        }
    }

    private var martlet: ServerProgram? { Programs.martlet(for: "martletutl") }

    @Test(arguments: [true, false]) func restoresWithEtcdutlsIDs(fromMartlet: Bool) async throws {
        guard let martlet, let etcd = Programs.etcd35(for: "restore"), let etcdutl = Programs.etcdutl(for: "restore")
        else { return }
        // etcd 3.5 cannot read a snapshot of a cluster at 3.7.
        try await withSnapshot(of: fromMartlet ? martlet : etcd) { directory, ctl in
            var options = TestServer.Options(dataDirectory: "")
            var seen: Set<String> = []
            for (number, (restorer, program)) in [
                (etcdutl, martlet), (tool("martletutl"), fromMartlet ? martlet : etcd),
            ]
            .enumerated() {
                options.dataDirectory = "\(directory)/new/\(number)"
                options.arguments = ["--wal-dir", "\(directory)/wal\(number)"]
                try await Subprocess.run(
                    restorer,
                    [
                        "snapshot", "restore", directory + "/backup.db", "--name=m1", "--data-dir",
                        options.dataDirectory,
                        "--initial-cluster", "m1=" + options.peerURL, "--initial-advertise-peer-urls", options.peerURL,
                        "--initial-cluster-token", "again",
                    ] + options.arguments + (restorer == etcdutl ? [] : ["--bump-revision=0"])
                ).succeeded()
                let status = try await Subprocess.run(
                    etcdutl, ["snapshot", "status", options.dataDirectory + "/member/snap/db"])
                let server = try await TestServer.start(program, options)
                seen.insert(
                    try await ctl(server, "get", "", "--prefix", "-w", "fields") + ctl(server, "member", "list")
                        + status.succeeded().prefix { $0 != "," })
                await server.stop()
            }
            #expect(seen.count == 1 && seen.allSatisfy { $0.contains(#""Count" : 3"#) })
        }
    }

    @Test func printsWhatEtcdutlPrints() async throws {
        guard let etcd = Programs.etcd37(for: "output of etcdutl") else { return }
        try await withSnapshot(of: martlet) { directory, _ in
            let file = directory + "/old/member/snap/db"
            var lines = [
                "version", "snapshot status", "snap stat \(file) extra", "hashkv /missing", "--timeout x version",
            ]
            lines += ["simple", "json", "table", "fields", "protobuf", "yaml"].flatMap {
                ["-w \($0) snapshot status \(directory)/backup.db", "hashkv \(file) --write-out=\($0)"]
            }
            lines += ["-1", "1", "6", "7", "0x8", "99"].map { "hashkv --rev \($0) \(file)" }
            lines += ["3", "3.4", "3.7", "3.8", "a.b"].map {
                "migrate --data-dir \(directory)/old --target-version \($0)"
            }
            lines += ["--mark-compacted", "--bump-revision 1", "--name x", "--data-dir \(directory)/old"]
                .map { "snapshot restore \(directory)/backup.db \($0)" }
            for line in lines {
                let words = line.split(separator: " ").map(String.init)
                let ours = try await Subprocess.run(tool("martletutl"), words)
                let theirs = try await Subprocess.run(etcd.path + "utl", words)
                #expect(ours.text == theirs.text && ours.status == theirs.status, "\(line): \(ours.errorText)")
            }
        }
    }

    @Test func warnsOfAFileThatLacksTheEndOfItsLog() async throws {
        guard let martlet else { return }
        try await withSnapshot(of: martlet) { directory, ctl in
            let file = directory + "/old/member/snap/db"
            func warnings(_ target: String) async throws -> [Bool] {
                var found: [Bool] = []
                for words in [
                    ["hashkv", file], ["check", file], ["snapshot", "status", file],
                    ["snapshot", "restore", file, "--skip-hash-check", "--data-dir", directory + target],
                ] {
                    let result = try await Subprocess.run(tool("martletutl"), words)
                    #expect(result.status == 0, "\(result.errorText)")
                    found.append(result.errorText.contains("warning: \(file) "))
                }
                return found
            }
            #expect(try await warnings("/whole") == [false, false, false, false])
            let server = try await TestServer.start(
                martlet, .init(dataDirectory: directory + "/old", arguments: ["--backend-batch-interval=1h"]))
            // The snapshot waits for the checkpoint that the start needs, which would otherwise take the put along.
            _ = try await ctl(server, "snapshot", "save", directory + "/started.db")
            _ = try await ctl(server, "put", "late", "1")
            await server.crash()
            #expect(try await warnings("/behind") == [true, true, true, true])
        }
    }

    @Test func statusAndHashAreThoseOfTheMember() async throws {
        guard let martlet, let etcdutl = Programs.etcdutl(for: "status") else { return }
        try await withSnapshot(of: martlet) { directory, ctl in
            let theirs = try await Subprocess.run(etcdutl, ["snapshot", "status", directory + "/backup.db"]).succeeded()
                .split { ", \n".contains($0) }
            let ours = try await utl("snapshot", "status", directory + "/backup.db").succeeded()
            #expect(ours.hasPrefix("\(theirs[0]), 8, 3, \(theirs[3]) kB, "))
            let hash = try await utl("hashkv", directory + "/backup.db").succeeded().split(separator: ",")[0]
            let server = try await TestServer.start(martlet, .init(dataDirectory: directory + "/old"))
            #expect(try await ctl(server, "endpoint", "hashkv").contains(", \(hash)"))
            let file = directory + "/old/member/snap/db"
            for result in [
                try await utl("hashkv", file, "--timeout=100ms"),
                try await utl("--timeout", "100ms", "defrag", "--data-dir", directory + "/old"),
                try await utl("snapshot", "restore", file, "--skip-hash-check", "--data-dir", directory + "/new"),
            ] { #expect(result.status == 1 && result.errorText.contains("in use")) }
        }
    }

    @Test func aBumpCompactsTheHistory() async throws {
        guard let martlet else { return }
        try await withSnapshot(of: martlet) { directory, ctl in
            // A mount point: it exists, and is not quite empty.
            try FileManager.default.createDirectory(
                atPath: directory + "/new/lost+found", withIntermediateDirectories: true)
            try await utl(
                "snapshot", "restore", directory + "/backup.db", "--data-dir", directory + "/new/",
                "--bump-revision=1000",
                "--mark-compacted"
            ).succeeded()
            #expect(try names(in: directory + "/new") == ["lost+found", "member"])
            try await utl("check", directory + "/new").succeeded()
            let server = try await TestServer.start(martlet, .init(dataDirectory: directory + "/new"))
            let fields = try await ctl(server, "get", "e", "-w", "fields")
            #expect(fields.contains(#""Revision" : 1008"#) && fields.contains(#""ModRevision" : 8"#))
            let etcdctl = try #require(Programs.etcdctl("3.5", for: "bump"))
            let old = try await EtcdCtl(path: etcdctl, endpoint: server.endpoint).run(["get", "e", "--rev=1007"])
            #expect(old.errorText.contains("has been compacted"))
        }
    }

    @Test func aLoneMemberIsBumpedByTheClockUnlessThatIsTurnedOff() async throws {
        guard let martlet else { return }
        try await withSnapshot(of: martlet) { directory, _ in
            let start: Date = Date()
            for flags in [[], ["--bump-revision=0"]] {
                let data: String = "\(directory)/new\(flags.count)"
                let restore = try await Subprocess.run(
                    tool("martletutl"), ["snapshot", "restore", directory + "/backup.db", "--data-dir", data] + flags)
                #expect(restore.status == 0 && !restore.errorText.contains("warning"))
                let server = try await TestServer.start(martlet, .init(dataDirectory: data))
                let client: EtcdCtl = EtcdCtl(path: tool("martletctl"), endpoint: server.endpoint)
                let fields: String = try await client.run(["get", "e", "-w", "fields"]).succeeded()
                let revision = try #require(fields.firstMatch(of: /"Revision" : (\d+)/).flatMap { Int64($0.1) })
                #expect(flags.isEmpty ? isByTheClock(revision, since: start) : revision == 8)
                let old = try await client.run(["get", "a", "--rev=7"])
                #expect(old.errorText.contains("has been compacted") == flags.isEmpty)
                await server.crash()
            }
        }
    }

    @Test func severalMembersGetOneRevisionAndRefuseThoseWithAnother() async throws {
        try await withSnapshot(of: martlet) { directory, _ in
            let start: Date = Date()
            func restore(_ member: Int, _ flags: String...) async throws -> (cluster: String, revision: Int64, String) {
                let words: [String] = [
                    "snapshot", "restore", directory + "/backup.db", "--data-dir=\(directory)/\(UUID())",
                    "--name=m\(member)", "--initial-advertise-peer-urls=http://127.0.0.\(member):2380",
                    "--initial-cluster=m1=http://127.0.0.1:2380,m2=http://127.0.0.2:2380",
                ]
                let text: String = try await Subprocess.run(tool("martletutl"), words + flags).errorText
                let found = try #require(text.firstMatch(of: /to cluster ([0-9a-f]+)(?:, revision (\d+))?/), "\(text)")
                return (String(found.1), found.2.flatMap { Int64($0) } ?? 0, text)
            }
            let first = try await restore(1)
            let second = try await restore(2)
            #expect(first.revision == 1_000_000_008 && second.revision == first.revision)
            #expect(second.cluster == first.cluster)
            // Explicit flags give etcdutl's IDs, which do not depend on the bump.
            let unbumped = try await restore(2, "--bump-revision=0")
            #expect(unbumped.cluster != first.cluster)
            let offer = try #require(first.2.firstMatch(of: /--bump-revision (\d+) --mark-compacted/))
            let again = try await restore(2, "--bump-revision=\(offer.1)", "--mark-compacted")
            #expect(again.cluster == unbumped.cluster && isByTheClock(again.revision, since: start))
            #expect(!again.2.contains("warning"))
        }
    }

    @Test func damagedSnapshotsLeaveNothing() async throws {
        try await withSnapshot(of: martlet) { directory, _ in
            let whole = try contents(directory + "/backup.db")
            #expect(try await utl("check", directory + "/backup.db").succeeded().contains("3 keys"))
            var random = SeededGenerator(seed: 32)
            var files = [0, 32, 4096, 8192 + 32, whole.count / 2].map { (whole.prefix($0), isCut: true) }
            for _ in 0..<8 {
                var changed = whole
                changed[Int.random(in: whole.indices, using: &random)] ^= 1 << UInt8.random(in: 0..<8, using: &random)
                files.append((changed, false))
            }
            let (path, before) = (directory + "/bad.db", try names(in: directory) + ["bad.db"])
            for (bytes, isCut) in files {
                try bytes.write(to: URL(fileURLWithPath: path))
                var results = [
                    try await utl("check", path),
                    try await utl("snapshot", "restore", path, "--data-dir", directory + "/new"),
                ]
                if isCut {
                    results += [
                        try await utl("snapshot", "status", path), try await utl("hashkv", path),
                        try await utl(
                            "snapshot", "restore", path, "--skip-hash-check", "--data-dir", directory + "/new"),
                    ]
                }
                for result in results {
                    #expect(result.status == 1 && (result.text + result.errorText).contains("bad.db"))
                }
                #expect(try names(in: directory) == before.sorted() && contents(path) == bytes)
            }
        }
    }

    /// A limit on the size of files stops it at its log: by a signal, or by an error if that is ignored.
    @Test(arguments: [true, false]) func anInterruptedRestoreIsNoResult(isKilled: Bool) async throws {
        guard let martlet else { return }
        try await withSnapshot(of: martlet) { directory, _ in
            let restore = ["snapshot", "restore", directory + "/backup.db", "--data-dir", directory + "/new"]
            let script = "\(isKilled ? "" : "trap '' XFSZ;") ulimit -c 0; ulimit -f 2000; exec \"$@\""
            let stopped = try await Subprocess.run("/bin/sh", ["-c", script, "sh", tool("martletutl")] + restore)
            #expect(stopped.signalled == isKilled && stopped.status != 0)
            #expect(try names(in: directory) == ["backup.db"] + (isKilled ? ["new.restoring"] : []) + ["old"])
            if isKilled {
                let refusal = await #expect(throws: TestServer.NotReady.self) {
                    try await TestServer.start(martlet, .init(dataDirectory: directory + "/new"))
                }
                #expect(refusal?.log.contains("a restore has not finished") == true)
            }
            try await Subprocess.run(tool("martletutl"), restore).succeeded()
            #expect(try names(in: directory) == ["backup.db", "new", "old"])
        }
    }

    @Test func defragMigrateAndBackupKeepTheKeys() async throws {
        guard let etcd = Programs.etcd35(for: "maintenance") else { return }
        try await withSnapshot(of: etcd) { directory, ctl in
            let (old, file) = (directory + "/old", directory + "/old/member/snap/db")
            try FileManager.default.setAttributes([.posixPermissions: 0o640], ofItemAtPath: file)
            let (hash, size) = (try await utl("hashkv", file).succeeded(), try contents(file).count)
            try await utl("defrag", "--data-dir", old).succeeded()
            #expect(try await utl("hashkv", file).succeeded() == hash && contents(file).count < size)
            #expect(try FileManager.default.attributesOfItem(atPath: file)[.posixPermissions] as? Int == 0o640)
            #expect(try await utl("migrate", "--data-dir", old, "--target-version", "3.8").status == 1)
            for (target, force, shown) in [("3.7", false, "3.7.0"), ("3.8", true, "3.8.0"), ("3.5", true, "")] {
                try await utl("migrate", "--data-dir", old, "--target-version", target, "--force=\(force)").succeeded()
                #expect(try await utl("snapshot", "status", file).succeeded().hasSuffix(", \(shown)\n"))
            }
            // After a crash the last put is in the log alone.
            let server = try await TestServer.start(
                etcd, .init(dataDirectory: old, arguments: ["--backend-batch-interval=1h"]))
            _ = try await ctl(server, "put", "late", "1")
            let keys = try await ctl(server, "get", "", "--prefix")
            await server.crash()
            try await utl("backup", "--data-dir", old, "--backup-dir", directory + "/copy").succeeded()
            let copy = try await TestServer.start(
                etcd, .init(dataDirectory: directory + "/copy", arguments: ["--force-new-cluster"]))
            #expect(try await ctl(copy, "get", "", "--prefix") == keys)
        }
    }
}
