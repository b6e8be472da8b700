import Foundation
import Logging
import LoggingTestSupport
import MartletClient
import TestSupport
import Testing

/// Members and connections that stay, and say nothing.
@Suite(.needsOwnProcess) struct HungMemberTests {
    @Test(arguments: Server.recent) func aMirrorLeavesAFrozenMember(server: Server) async throws {
        try await withCluster(server, size: 3, arguments: takesPings) { members, _ in
            let members = members
            try await withClient(impatient(members.map(\.endpoint))) { client in
                // Each connection has had a call that has ended.
                for _ in 0..<6 { try await client.putAtLeastOnce("flag", "old") }
                let mirror = Reading(client.mirror("flag", reportsLostContact: true))
                var hung: TestServer?
                try await eventually {
                    for member in members where try await watchers(at: member) > 0 { hung = member }
                    return hung != nil
                }
                try #require(hung).pause()
                try await withClient(.init(endpoints: members.filter { $0 !== hung }.map(\.endpoint))) { others in
                    try await eventually { (try? await others.withTimeout(.seconds(1)).put("flag", "new")) != nil }
                }
                try await eventually { mirror.last?.entries["flag"]?.value == "new" }
                #expect(mirror.all.prefix(2).map { $0.lostContact != nil } == [false, true])
                #expect(mirror.last?.lostContact == nil)
            }
        }
    }

    @Test func readersLearnOfLostContact() async throws {
        try await withCluster(.martlet, arguments: takesPings) { members, direct in
            let (member, log) = (members[0], RecordedLog())
            try await direct.put("office/1", "a")
            try await EtcdClient.withClient(impatient([member.endpoint]), logger: Logger(label: "") { _ in log }) {
                let updates = Reading(try await $0.updates(of: "k"))
                let leaders = Reading($0.leaders(of: "office", isNilWithoutContact: true))
                let plain = Reading($0.mirror("k"))
                try await eventually { try await watchers(at: member) == 3 }
                member.pause()
                try await eventually { updates.all.count == 1 && leaders.all.count == 2 }
                member.resume()
                let revision = try await direct.put("k", "v")
                try await eventually { updates.all.count == 3 && leaders.all.count == 3 && plain.all.count == 2 }
                guard case .lostContact = updates.all[0] else { throw ClientError(.refused, "\(updates.all)") }
                let entry = KeyValue(key: "k", value: "v", createRevision: revision, modRevision: revision)
                #expect(updates.all[1...] == [.regainedContact, .changes([KeyChange(.put(entry))])])
                #expect(leaders.all.map { $0?.value } == ["a", nil, "a"])
                #expect(plain.all.map(\.entries) == [[:], ["k": entry]])
                #expect(log.lines(with: "lost contact").count == 1 && log.lines(with: "contact again").count == 1)
            }
        }
    }

    @Test func aMirrorIsNotCalledFreshBeforeItIs() async throws {
        try await withCluster(.martlet, arguments: takesPings) { members, direct in
            let relay = try await Relay(to: members[0])
            try await direct.put("k", "old")
            try await withClient(impatient([relay.endpoint])) { client in
                let mirror = Reading(client.mirror("k", reportsLostContact: true))
                try await eventually { try await watchers(at: members[0]) == 1 }
                relay.forget(andNext: 1_000)
                try await eventually { mirror.all.count == 2 }
                for value in ["between", "new"] { try await direct.put("k", value) }
                relay.forget()
                try await eventually { mirror.last?.entries["k"]?.value == "new" }
                #expect(mirror.all.filter { $0.lostContact == nil }.map { $0.entries["k"]?.value } == ["old", "new"])
            }
        }
    }

    @Test func silentConnectionsAreReplaced() async throws {
        try await withCluster(.martlet, arguments: takesPings) { members, _ in
            let relay = try await Relay(to: members[0])
            // The first is accepted, and never speaks.
            relay.forget(andNext: 1)
            try await withClient(impatient([relay.endpoint])) { client in
                try await client.put("k", "v")
                #expect(relay.connections == 2)
                relay.forget()
                #expect(try await client.get("k")?.value == "v")
                #expect(relay.connections > 2)
            }
        }
    }

    /// etcd ends a connection that has pings and no calls.
    @Test func anIdleConnectionHasNoPings() async throws {
        try await withCluster(.etcd35) { members, _ in
            let relay = try await Relay(to: members[0])
            var configuration = impatient([relay.endpoint])
            (configuration.keepaliveInterval, configuration.keepaliveTimeout) = (.milliseconds(100), patience)
            try await withClient(configuration) { client in
                // A put could wait for the disk, and have pings meanwhile.
                _ = try await client.get("k", consistency: .serializable)
                try await Task.sleep(for: .seconds(1.5))
                _ = try await client.get("k", consistency: .serializable)
                #expect(relay.connections == 1)
            }
        }
    }

    /// The connection works, and leads to a member that is of no use.
    @Test func aBalancerIsAskedForAnotherMember() async throws {
        try await withCluster(.martlet, size: 3, arguments: takesPings) { members, _ in
            let relay = try await Relay(to: members[0])
            try await withClient(impatient([relay.endpoint])) { client in
                try await client.putAtLeastOnce("k", "first")
                for member in members[1...] { await member.crash() }
                try await withCluster(.martlet) { others, direct in
                    try await direct.put("k", "second")
                    let port = others[0].options.clientPort
                    relay.state.change { $0.port = port }
                    try await eventually { (try? await client.withTimeout(.seconds(2)).get("k"))?.value == "second" }
                }
            }
        }
    }

    @Test func aCallEndsInTimeBehindWhatAHungMemberHasNotRead() async throws {
        try await withCluster(.martlet) { members, _ in
            var configuration = EtcdClient.Configuration(endpoints: [members[0].endpoint])
            configuration.keepaliveInterval = nil
            try await withClient(configuration) { client in
                try await client.put("k", "v")
                try await freeze(members[0])
                let value = ByteString(bytes: Data(count: 1 << 20))
                await withDiscardingTaskGroup { group in
                    for _ in 0..<30 {
                        group.addTask {
                            let ended = await code { try await client.withTimeout(.seconds(1)).put("k", value) }
                            #expect(ended == .timedOut)
                        }
                    }
                }
                members[0].resume()
            }
        }
    }

    @Test func followsTheMembership() async throws {
        try await withCluster(.martlet, size: 3) { members, direct in
            let members = members
            var configuration = EtcdClient.Configuration(endpoints: [members[0].endpoint])
            configuration.membershipInterval = .milliseconds(100)
            try await withClient(configuration) { client in
                try await eventually { client.eachEndpoint.count == 3 }
                let first = try await direct.eachEndpoint[0].client.status().id
                await members[0].crash()
                try await eventually { (try? await client.put("k", "v")) != nil }
                // A removal whose answer an election has lost cannot succeed again.
                try await eventually {
                    _ = try? await client.removeMember(first)
                    return try await client.members().count == 2
                }
                try await eventually { client.eachEndpoint.count == 2 }
                #expect(Set(client.eachEndpoint.map(\.endpoint)) == Set(members[1...].map { "http://\($0.endpoint)" }))
                #expect(try await client.get("k")?.value == "v")
            }
        }
    }
}
