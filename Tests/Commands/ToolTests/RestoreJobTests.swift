import Foundation
import TestSupport
import Testing

/// The restore as the Helm chart's job runs it, again and again.
@Suite(.serialized, .needsOwnProcess) struct RestoreJobTests {
    private struct Site {
        let martlet: ServerProgram
        let directory: String

        /// Runs a member on a volume, puts a value unless it is nil, and returns the value that it had.
        @discardableResult func serve(_ volume: String, putting value: String? = nil) async throws -> String {
            let server = try await TestServer.start(martlet, .init(dataDirectory: "\(directory)/\(volume)"))
            let ctl = EtcdCtl(path: tool("martletctl"), endpoint: server.endpoint)
            let found = try await ctl.run(["get", "a", "--print-value-only"]).succeeded()
            if let value {
                try await ctl.run(["put", "a", value]).succeeded()
                let backup = try ChildProcess(
                    tool("martletctl"), ["backup", "run", directory + "/backup", "--endpoints", server.endpoint],
                    outputPath: directory + "/backup.log", errorPath: directory + "/backup.log")
                defer { backup.signal(.kill) }
                try await eventually {
                    // If the backup has several histories, one must be named.
                    let listing = try await ctl.run(["backup", "list", directory + "/backup"]).text
                    let history = listing.split(separator: "\n").last?.prefix { $0 != "," } ?? ""
                    return try await ctl.run(["backup", "get", directory + "/backup", "a", "--history=\(history)"]).text
                        .contains(value)
                }
                backup.signal(.kill)
                _ = await backup.waitForEnd()
            }
            await server.stop()
            return found.trimmingCharacters(in: .newlines)
        }

        /// The job of `restore`, into the volume `new`.
        func install(_ variables: [String: String] = [:], flags: [String] = []) async throws -> Subprocess.Result {
            let words: [String] = ["backup", "restore", "--data-dir=\(directory)/new"]
            return try await Subprocess.run(
                tool("martletutl"), words + flags + [directory + "/backup"],
                environment: variables.merging(["MARTLET_RESTORE_SOURCE": "claim=c"]) { own, _ in own })
        }

        func has(_ path: String) -> Bool { FileManager.default.fileExists(atPath: "\(directory)/\(path)") }
    }

    /// Its backup has `March` at revision 2.
    private func withSite(_ body: (Site) async throws -> Void) async throws {
        guard let martlet = Programs.martlet(for: "the restore's job") else { return }
        try await withDirectory { directory in
            let site = Site(martlet: martlet, directory: directory)
            try await site.serve("first", putting: "March")
            try await body(site)
        }
    }

    private func expectRefusal(
        _ result: Subprocess.Result, _ reason: String, at place: SourceLocation = #_sourceLocation
    ) {
        #expect(result.status == 1 && result.errorText.contains(reason), "\(result.errorText)", sourceLocation: place)
    }

    @Test func onlyANewReleaseIsRestored() async throws {
        try await withSite { site in
            let synced = ["MARTLET_STATEFUL_SET": "db", "MARTLET_RESTORED_SOURCE": "claim=c"]
            let uninstalled = ["MARTLET_EARLIER_RELEASE": "db-last"]
            expectRefusal(try await site.install(synced), "only at installation")
            expectRefusal(try await site.install(uninstalled), "has run under")
            expectRefusal(
                try await site.install(["MARTLET_BACKUP_LOCATION": site.directory + "/backup"]), "already has")
            #expect(!site.has("new"))
            try await site.install(["MARTLET_BACKUP_LOCATION": site.directory]).succeeded()
            // An attempt that has never served is made anew.
            try await site.serve("first", putting: "April")
            try await site.install(uninstalled).succeeded()
            #expect(try await site.serve("new") == "April")
            try await site.serve("first", putting: "May")
            try await site.install(synced).succeeded()
            expectRefusal(try await site.install(["MARTLET_STATEFUL_SET": "db"]), "only at installation")
            expectRefusal(try await site.install(), "has run under")
            #expect(try await site.serve("new") == "April")
        }
    }

    @Test func eachNewReleaseStartsAboveTheEarlierOnes() async throws {
        try await withSite { site in
            struct Report: Decodable { let startRevision: Int64 }
            func start(_ volume: String, bump: Int64? = nil) async throws -> Int64 {
                var variables = ["MARTLET_RESTORE_SOURCE": "claim=c"]
                if bump == nil { variables["MARTLET_BUMP_BY_CLOCK"] = "true" }
                let words = [
                    "backup", "restore", "--data-dir=\(site.directory)/\(volume)", "--mark-compacted", "-w=json",
                    "--bump-revision=\(bump ?? 1_000_000_000)", site.directory + "/backup",
                ]
                let text = try await Subprocess.run(tool("martletutl"), words, environment: variables).succeeded()
                return try JSONDecoder().decode(Report.self, from: Data(text.utf8)).startRevision
            }
            func backUp(_ volume: String) async throws {
                try FileManager.default.removeItem(atPath: site.directory + "/backup")
                try await site.serve(volume, putting: "April")
            }
            let far: Int64 = 1 << 60
            #expect(try await start("far", bump: far) == far + 2)
            var starts = [try await start("second"), try await start("third")]
            try await backUp("second")
            starts.append(try await start("fourth"))
            try await backUp("first")
            starts.append(try await start("fifth"))
            #expect(zip(starts, starts.dropFirst()).allSatisfy { $0 + 1 < $1 }, "\(starts)")
            try await backUp("far")
            #expect(try await start("beyond") == far + 3 + 1_000_000_000)
        }
    }

    @Test func onlyAnAttemptThatNeverServedIsMadeAnew() async throws {
        try await withSite { site in
            try await site.install().succeeded()
            try await site.serve("first", putting: "April")
            expectRefusal(try await site.install(flags: ["--revision=99"]), "does not have")
            #expect(site.has("new/member") && !site.has("new.new"))
            try await site.install().succeeded()
            #expect(try await site.serve("new", putting: "May") == "April")
            // A recovered member has had no leader either, and has the only copy of its data.
            try await Subprocess.run(tool("martletutl"), ["recover", site.directory + "/new", "--yes"]).succeeded()
            expectRefusal(try await site.install(), "has run under")
            #expect(try await site.serve("new") == "May")
        }
    }
}
