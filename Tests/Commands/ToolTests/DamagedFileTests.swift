import Base
import Foundation
import MartletClient
import TestSupport
import Testing

/// What the programs do with a database file in which a byte has changed.
@Suite(.needsOwnProcess) struct DamagedFileTests {
    private static let keys = 200

    private func value(_ number: Int) -> String { "value \(number) " + String(repeating: "v", count: 400) }

    private func fill(_ member: RunningMember) async throws {
        for number in 0..<Self.keys { try await member.client.put("k\(number)", ByteString(value(number))) }
    }

    private func database(of server: TestServer) -> String { server.options.dataDirectory + "/member/snap/db" }

    /// Changes the byte behind a text wherever the file has it, as soon as it has.
    private func damage(behind text: String, at server: TestServer, bits: UInt8 = 1) async throws {
        try await damage(behind: text, in: database(of: server), bits: bits)
    }

    private func damage(behind text: String, in path: String, bits: UInt8 = 1) async throws {
        try await eventually { try contents(path).range(of: Data(text.utf8)) != nil }
        let (bytes, file) = (Array(try contents(path)), try FileHandle(forUpdating: URL(fileURLWithPath: path)))
        for place in bytes.ranges(of: Array(text.utf8)) {
            try file.seek(toOffset: UInt64(place.upperBound))
            try file.write(contentsOf: [bytes[place.upperBound] ^ bits])
        }
        try file.close()
    }

    /// Salvages a stopped member, restores the snapshot as the report says, and runs a server on it.
    private func withSalvaged(
        _ server: TestServer, runBy program: ServerProgram? = nil,
        _ body: (_ report: String, _ snapshot: String, RunningMember) async throws -> Void
    ) async throws {
        try await withDirectory { directory in
            let (snapshot, before) = (directory + "/salvaged.db", try contents(database(of: server)))
            let report = try await Subprocess.run(
                tool("martletutl"), ["salvage", server.options.dataDirectory, snapshot]
            ).succeeded()
            #expect(try contents(database(of: server)) == before)
            try await Subprocess.run(
                tool("martletutl"), ["snapshot", "restore", snapshot, "--data-dir", directory + "/new"]
            ).succeeded()
            let restored = try await TestServer.start(
                program ?? server.program, .init(dataDirectory: directory + "/new"))
            try await RunningMember.connected(to: [restored.endpoint]) {
                try await body(report, snapshot, RunningMember(server: restored, client: $0))
            }
            await restored.crash()
        }
    }

    @Test func noCopyTakesTheDamageAndASalvageHasTheRest() async throws {
        try await RunningMember.with { member in
            try await withDirectory { directory in
                try await fill(member)
                try await member.ctl("snapshot save \(directory)/night.db").succeeded()
                let good = try contents(directory + "/night.db")
                try await damage(behind: "value 50 ", at: member.server)
                #expect(try await member.ctl("snapshot save \(directory)/night.db").status != 0)
                #expect(try contents(directory + "/night.db") == good && names(in: directory) == ["night.db"])
            }
            #expect(try await member.ctl("defrag").errorText.contains("damaged page"))
            #expect(try await member.ctl("get k50").errorText.contains("damaged page"))
            #expect(try await member.ctl("doctor").text.contains("martletutl salvage"))
            let revision = try await member.client.put("later", "in the log")
            await member.server.crash()
            let check = try await Subprocess.run(tool("martletutl"), ["check", member.server.options.dataDirectory])
            #expect(check.status != 0)

            try await withSalvaged(member.server) { report, _, restored in
                #expect(report.contains("the damaged page names k50") && report.contains("an older value"))
                let state = try await restored.state()
                let lost = (0..<Self.keys).filter { state["k\($0)"] != value($0) + " 0" }
                #expect(lost.contains(50) && lost.count < 20 && state["later"] == "in the log 0")
                #expect(lost.allSatisfy { state["k\($0)"] == nil && report.contains("names k\($0)\n") })
                #expect(try await restored.client.put("next", "") > revision + 1_000_000_000)
            }
        }
    }

    /// The damage lies in a page that etcd wrote, and so shows only in the sum of the checksums, as mixed pages do.
    @Test func aFileWithAWrongSumIsNotRestoredAndItsSalvageSaysSo() async throws {
        try await RunningMember.with("etcd 3.7") { member in
            try await fill(member)
            await member.server.stop()
            try await withDirectory { directory in
                let restore = ["snapshot", "restore", "--skip-hash-check", "--data-dir"]
                try await Subprocess.run(
                    tool("martletutl"), restore + [directory + "/first", database(of: member.server)]
                ).succeeded()
                let path = directory + "/first/member/snap/db"
                try await damage(behind: "value 50 ", in: path)
                let refusal = try await Subprocess.run(tool("martletutl"), restore + [directory + "/new", path])
                #expect(refusal.status != 0 && refusal.errorText.contains("do not belong together"))
                let report = try await Subprocess.run(
                    tool("martletutl"), ["salvage", path, directory + "/salvaged.db"]
                )
                .succeeded()
                #expect(report.contains("lost: unknown changes") && !report.contains("nothing is lost"))
            }
        }
    }

    @Test func aDefragmentationIsTheFirstToMeetIt() async throws {
        try await RunningMember.with { member in
            try await fill(member)
            try await damage(behind: "value \(Self.keys - 1) ", at: member.server)
            #expect(try await member.ctl("defrag").errorText.contains("checksum of the page"))
            #expect(try await member.ctl("get k\(Self.keys - 1)").errorText.contains("damaged page"))
            try await member.ctl("put other 1").succeeded()
        }
    }

    /// With the last leaf the file loses its revision, and takes no more commits. Kubernetes updates objects this way.
    @Test(arguments: [false, true]) func aSalvageReplaysComparisonsOrNamesTheirKeys(isZeroed: Bool) async throws {
        try await RunningMember.with { member in
            try await fill(member)
            let text = "value \(Self.keys - 1) "
            try await damage(behind: text, at: member.server)
            var revision = try await member.client.put("pod", "0")
            for round in 1...3 {
                try await member.ctl("txn", input: "mod(\"pod\") = \"\(revision)\"\n\nput pod \(round)\n\n\n")
                    .succeeded()
                revision += 1
            }
            await member.server.crash()
            if isZeroed {
                var bytes = Array(try contents(database(of: member.server)))
                for page in bytes.ranges(of: Array(text.utf8)).map({ $0.lowerBound / 4096 * 4096 }) {
                    bytes.replaceSubrange(page..<page + 4096, with: repeatElement(0, count: 4096))
                }
                try Data(bytes).write(to: URL(fileURLWithPath: database(of: member.server)))
            }
            try await withSalvaged(member.server) { report, _, restored in
                let state = try await restored.state()
                #expect(report.contains("they change pod") == isZeroed, "\(report)")
                #expect(isZeroed || state["pod"] == "3 0")
                #expect(state["k\(Self.keys - 1)"] == nil, "a damaged value is not salvaged")
            }
        }
    }

    /// Each text stands before a byte without which no member could start, or one would start wrongly: the tag behind a
    /// row's key, the number of its revision, the tag behind a user's name, and the last letter of a record's name.
    @Test(arguments: ["\n\u{3}k50", "k50\u{10}4\u{18}", "\n\u{3}ann", "authRevisio"])
    func aDamagedSnapshotOfEtcdReplacesNoFile(text: String) async throws {
        try await RunningMember.with("etcd 3.7") { member in
            try await withDirectory { directory in
                try await fill(member)
                try await member.ctl("user add ann:annword").succeeded()
                try await member.ctl("snapshot save \(directory)/night.db").succeeded()
                let good = try contents(directory + "/night.db")
                try await damage(behind: text, at: member.server)
                let result = try await member.ctl("snapshot save \(directory)/night.db")
                #expect(result.status != 0 && result.errorText.contains("damaged snapshot"), "\(result.errorText)")
                #expect(try contents(directory + "/night.db") == good)
            }
        }
    }

    @Test func aSalvageNeverTurnsAuthenticationOff() async throws {
        try await RunningMember.with { member in
            try await member.client.put("secret", "1")
            try await member.enableAuthentication()
            // A later commit, so that neither of the file's two versions has an intact record.
            try await member.ctl("snapshot save - --user=root:rootword").succeeded()
            try await member.ctl("put later 1 --user=root:rootword").succeeded()
            await member.server.stop()
            try await damage(behind: "authEnabled", at: member.server)
            try await withSalvaged(member.server) { report, snapshot, restored in
                #expect(report.contains("authentication is on"))
                #expect(try await restored.ctl("get secret").errorText.contains("user name is empty"))
                let password = try String(contentsOfFile: snapshot + ".root-password", encoding: .utf8).dropLast()
                try await restored.ctl("get secret --user=root:\(password)").succeeded()
            }
        }
    }

    /// The pages of etcd have no checksum. The texts lead to the switch's value, its name, and a member's record.
    @Test(arguments: ["authEnabled", "authEnable", "peerURLs"]) func aSalvageJudgesEtcdsRecords(text: String)
        async throws
    {
        guard let martlet = Programs.martlet(for: "salvage") else { return }
        try await RunningMember.with("etcd 3.7") { member in
            try await member.client.put("secret", "1")
            try await member.enableAuthentication()
            await member.server.stop()
            try await damage(behind: text, at: member.server, bits: 2)
            try await withSalvaged(member.server, runBy: martlet) { report, _, restored in
                #expect(report.contains("lost: records of the bucket") && !report.contains("nothing is lost"))
                #expect(try await restored.ctl("get secret").errorText.contains("user name is empty"))
                try await restored.ctl("get secret --user=root:rootword").succeeded()
            }
        }
    }

    @Test(arguments: [false, true]) func aMemberThatCannotOpenItsFileTakesAnothers(isCutShort: Bool) async throws {
        guard let martlet = Programs.martlet(for: "--resync-corrupt-member") else { return }
        try await withDirectory { directory in
            var options = (0..<3).map { TestServer.Options(dataDirectory: "\(directory)/\($0)") }
            let initialMembers = (0..<3).map { "m\($0)=\(options[$0].peerURL)" }.joined(separator: ",")
            for index in 0..<3 {
                (options[index].name, options[index].initialCluster) = ("m\(index)", initialMembers)
                options[index].arguments = ["--insecure-database-transfer", "--unsafe-no-fsync"]
            }
            let servers = try options.map { try TestServer(martlet, $0) }
            try await RunningMember.connected(to: [servers[1].endpoint]) { client in
                try await fill(RunningMember(server: servers[1], client: client))
                try await damage(behind: "value 50 ", at: servers[0])
                await servers[0].crash()
                let file = URL(fileURLWithPath: database(of: servers[0]))
                if isCutShort { try FileHandle(forUpdating: file).truncate(atOffset: 8192) }
                try await eventually { (try? await client.put("meanwhile", "1")) != nil }
            }
            let refusal = await #expect(throws: TestServer.NotReady.self) {
                try await TestServer.start(martlet, options[0])
            }
            #expect(refusal?.log.contains("start it with --resync-corrupt-member") == true)
            options[0].arguments.append("--resync-corrupt-member")
            let healed = try await TestServer.start(martlet, options[0])
            try await RunningMember.connected(to: [healed.endpoint]) { client in
                let state = try await RunningMember(server: healed, client: client).state()
                #expect(state.count == Self.keys + 1 && state["k50"] == value(50) + " 0")
            }
            for server in servers.dropFirst() + [healed] { await server.crash() }
        }
    }
}
