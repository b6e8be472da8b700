import Base
import Foundation
import MartletClient
import TestSupport
import Testing

@Suite(.needsOwnProcess) struct ReplaceTests {
    /// The member that is replaced runs, and is the only endpoint.
    @Test(arguments: ["martlet", "etcd 3.7"]) func continuesAfterAnInterruption(kind: String) async throws {
        guard let program = RunningMember.program(kind) else { return }
        try await withDirectory { directory in
            var options = (0..<4).map { TestServer.Options(dataDirectory: "\(directory)/\($0)") }
            let initialMembers = (0..<3).map { "m\($0)=\(options[$0].peerURL)" }.joined(separator: ",")
            for index in 0..<4 { (options[index].name, options[index].initialCluster) = ("m\(index)", initialMembers) }
            let servers = try options.prefix(3).map { try TestServer(program, $0) }
            // Each member lists its own URLs before the others do.
            for server in servers {
                try await RunningMember.connected(to: [server.endpoint]) { client in
                    try await eventually { try await client.members().allSatisfy { !$0.clientURLs.isEmpty } }
                }
            }
            try await RunningMember.connected(to: [servers[1].endpoint]) { client in
                let old = try #require(try await client.members().first { $0.name == "m0" })
                let replace = "member replace \(String(old.id, radix: 16)) "
                let leaving = RunningMember(server: servers[0], client: client)
                for (line, reason) in [
                    (replace, "nothing was changed"), (replace + "--yes --name m1", "has that name"),
                    (replace + "--yes --peer-urls " + options[2].peerURL, "has that peer URL"),
                    (replace + "--yes --peer-urls nonsense", "URL"),
                    ("member replace 1 --yes --name x --peer-urls " + options[3].peerURL, "has no member 1"),
                    (replace + "--yes --learner --promote", "not both"),
                    ("member replace 1 --yes --name m0 --peer-urls " + options[0].peerURL, "votes already"),
                ] { #expect(try await leaving.ctl(line).errorText.contains(reason)) }
                #expect(try await client.members().contains(old))

                let line = replace + "--name m3 --peer-urls " + options[3].peerURL
                let first = try await leaving.ctl(line + " --yes --wait 1ms -w json")
                #expect(first.status == 1 && first.errorText.contains("To continue: martletctl " + line))
                let flags = try #require(try JSON.parse(first.output)["flags"]?.array).compactMap(\.string)
                options[3].arguments = flags
                let added = try await TestServer.start(program, options[3])
                try await RunningMember(server: servers[1], client: client).ctl(line + " --yes").succeeded()
                let members = try await client.members()
                #expect(members.map(\.name).sorted() == ["m1", "m2", "m3"] && !members.contains { $0.isLearner })
                await added.crash()
            }
            for server in servers { await server.crash() }
        }
    }

    @Test func aStandbyIsReplacedByAStandby() async throws {
        try await RunningMember.with { member in
            let urls = (0..<3).map { _ in "http://127.0.0.1:\(LoopbackPorts.next())" }
            func standby() async throws -> Member {
                try #require(try await member.client.members().first(where: \.isLearner))
            }
            try await member.ctl("member add standby --learner --peer-urls \(urls[0])").succeeded()
            let old = String(try await standby().id, radix: 16)
            // A promotion would wait for the new member, which nobody starts.
            try await member.ctl("member replace \(old) --name next --peer-urls \(urls[1]) --yes").succeeded()
            #expect(try await standby().peerURLs == [urls[1]])

            let next = String(try await standby().id, radix: 16)
            try await member.ctl("member remove \(next)").succeeded()
            let unknown = try await member.ctl("member replace \(next) --name last --peer-urls \(urls[2]) --yes")
            #expect(unknown.status == 1 && !unknown.text.contains("Promote"), "\(unknown.errorText)")
            #expect(try await member.client.members().count == 1)
        }
    }

    @Test func aRepeatedForcedStartWarns() async throws {
        guard let martlet = Programs.martlet(for: "--force-new-cluster") else { return }
        try await withDirectory { directory in
            var options = TestServer.Options(dataDirectory: directory + "/data")
            for (isForced, isRepeated) in [(false, false), (true, false), (true, true), (false, false), (true, false)] {
                options.arguments = ["--force-new-cluster=\(isForced)"]
                let server = try await TestServer.start(martlet, options)
                #expect(server.log.contains("take --force-new-cluster out") == isForced)
                #expect(server.log.contains("was set at the last start, too") == isRepeated)
                await server.stop()
            }
        }
    }
}
