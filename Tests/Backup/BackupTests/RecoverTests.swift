import Foundation
import MartletClient
import TestSupport
import Testing

@Suite(.needsOwnProcess) struct RecoverTests {
    @Test(arguments: [true, false]) func theFurthestSurvivorBecomesANewCluster(isMartlet: Bool) async throws {
        guard let program = isMartlet ? Programs.martlet(for: "recover") : Programs.etcd35(for: "recover") else {
            return
        }
        try await withDirectory { directory in
            let old = try await TestServer.cluster(of: 3, program, in: directory)
            let (behind, ahead) = (old[0].options.dataDirectory, old[1].options.dataDirectory)
            _ = try await old[0].ctl("put early 1")
            await old[0].crash()
            let before = try await withClient([old[1].endpoint]) { client in
                try await eventually { (try? await client.withTimeout(.seconds(1)).put("late", "1")) != nil }
                return try await client.everything()
            }
            #expect(try await utl(["recover", ahead, "--yes", "--timeout=50ms"]).errorText.contains("in use"))
            for server in old { await server.crash() }

            let database = try contents(ahead + "/member/snap/db")
            let plan = try await utl(["recover", behind, ahead, "--dry-run"]).succeeded()
            #expect(plan.contains("Plan: make \(ahead) ") && plan.contains("Not seen: m2") && plan.contains("a quorum"))
            for answers in ["", "y\n", "y\nn\n", "\n\n"] {
                let refused = try await utl(["recover", ahead], input: answers)
                #expect(refused.status == 1 && refused.errorText.contains("nothing has been changed"))
            }
            #expect(try FileManager.default.contentsOfDirectory(atPath: ahead) == ["member"])
            let steps = try await utl(["recover", behind, ahead], input: "n\ny\n").succeeded()
            let copy = try #require(files("member.before-", in: ahead).first)
            #expect(try contents(copy + "/snap/db") == database && steps.contains(copy))

            // The old members are a quorum of the old cluster, and write to it.
            let recovered = try await TestServer.start(program, old[1].options)
            let others = try [old[0], old[2]].map { try TestServer(program, $0.options) }
            try await withClient([others[0].endpoint]) { client in
                try await eventually { (try? await client.withTimeout(.seconds(1)).put("old", "1")) != nil }
            }
            #expect(try await recovered.everything() == before)
            for server in others { await server.crash() }

            let add = try #require(steps.split(separator: "\n").first { $0.contains("member add m0") })
            _ = try await recovered.ctl(add.replacing("martletctl", with: "").description)
            var options = old[0].options
            (options.dataDirectory, options.joins) = (directory + "/empty", true)
            options.initialCluster = "m0=\(options.peerURL),m1=\(old[1].options.peerURL)"
            let joined = try await TestServer.start(program, options)
            try await eventually { try await joined.ctl("get late --consistency=s") == "late\n1\n" }
            #expect(try await utl(["recover", behind, ahead + "/missing"]).status == 1)
            for server in [joined, recovered] { await server.crash() }
            #expect(try await utl(["recover", behind, ahead, "--yes"]).errorText.contains("different clusters"))
        }
    }

    @Test func takesALogAtAMountPoint() async throws {
        try await SmallFileSystem.with(for: "recover") { disk in
            try await withMember(arguments: ["--wal-dir", disk.directory]) { server, _ in
                try await put("ab", into: server)
                let (before, options) = (try await server.everything(), server.options)
                await server.crash()
                let report = try await utl(["recover", options.dataDirectory, "--wal-dir", disk.directory, "--yes"])
                let copy = try #require(files("wal.before-", in: disk.directory).first)
                #expect(try report.succeeded().contains(copy) && files("0000", in: copy).count == 1)
                server = try await TestServer.start(server.program, options)
                #expect(try await server.everything().entries == before.entries)
            }
        }
    }

    @Test func namesAMemberThatHasNeverStarted() async throws {
        try await withMember { server, _ in
            _ = try await server.ctl("member add late --learner --peer-urls http://127.0.0.1:1")
            await server.crash()
            let plan = try await utl(["recover", server.options.dataDirectory, "--dry-run"]).succeeded()
            #expect(plan.contains("Not seen: a member without a name ("), "\(plan)")
        }
    }

    @Test func refusesTheLogOfAnotherCluster() async throws {
        guard let program = Programs.martlet(for: "recover") else { return }
        try await withDirectory { directory in
            for name in ["a", "b"] {
                let server = try await TestServer.start(program, .init(dataDirectory: "\(directory)/\(name)"))
                try await withClient([server.endpoint]) { client in
                    for _ in 0..<(name == "a" ? 1 : 5) { try await client.put(name == "a" ? "a" : "b", "1") }
                }
                await server.stop()
            }
            let result = try await utl(["recover", directory + "/a", "--wal-dir", directory + "/b/member/wal", "--yes"])
            #expect(result.status != 0 && result.errorText.contains("does not know"), "\(result.errorText)")
        }
    }

    /// The last writes are in the log alone, and compare revisions from before the bump.
    @Test(arguments: [true, false]) func aBumpKeepsWhatOnlyTheLogHas(isMartlet: Bool) async throws {
        guard let program = isMartlet ? Programs.martlet(for: "recover") : Programs.etcd35(for: "recover") else {
            return
        }
        try await withDirectory { directory in
            let options = TestServer.Options(
                dataDirectory: directory + "/data",
                arguments: ["--backend-batch-interval=1h", "--wal-dir", directory + "/wal"])
            let server = try await TestServer.start(program, options)
            if isMartlet { try await server.awaitCheckpoint() }
            let before = try await withClient([server.endpoint]) { client in
                for _ in 0..<5 {
                    let revision = try await client.put("a", "1", lease: client.grantLease(timeToLive: .seconds(99)).id)
                    try await client.commit(
                        Transaction().when(.modRevision(of: "a", .equal, revision)).then(.put("b", "2")))
                }
                return try await client.everything()
            }
            await server.crash()
            let status = try await utl(["snapshot", "status", options.dataDirectory + "/member/snap/db", "-w", "json"])
            #expect(try !status.succeeded().contains(#""revision":11"#))
            let recover = ["recover", "--data-dir", options.dataDirectory, "--wal-dir", directory + "/wal", "--yes"]
            // A limit on the size of files kills it at its new log.
            let script = "ulimit -c 0; ulimit -f 2000; exec \"$@\""
            #expect(try await Subprocess.run("/bin/sh", ["-c", script, "sh", tool("martletutl")] + recover).signalled)
            let start = Date()
            let report = try await utl(recover + ["-w", "json"]).succeeded()
            let after = try await TestServer.start(program, options).everything()
            #expect(after.entries == before.entries && isByTheClock(after.revision, since: start))
            #expect(report.contains(#""revision":11,"startRevision":\#(after.revision)"#))
            #expect(try files("wal.", in: directory).count == 1 && files("member.", in: directory).count == 1)
        }
    }
}
