import Foundation
import MartletClient
import NIOCore
import TestSupport
import Testing

/// Calls leave a member that does not serve, and no other.
@Suite(.needsOwnProcess) struct MemberChoiceTests {
    private typealias Use = @Sendable (EtcdClient, _ name: ByteString) async throws -> Void

    private static let uses: [ByteString: Use] = [
        "read": { client, _ in _ = try await client.get("k") },
        "stale": { client, _ in _ = try await client.get("k", consistency: .serializable) },
        "members": { client, _ in _ = try await client.members() },
        "lease": { client, _ in try await client.renew(client.grantLease(timeToLive: .seconds(60)).id) },
        "lock": { client, name in try await client.withLock(name) { _ in } },
        "watch": { client, _ in
            let first = try await client.updates(of: "k", from: 1).first { _ in true }
            guard case .changes = first else { throw ClientError(.unavailable, "\(String(describing: first))") }
        },
    ]

    /// A client for each use, with a connection to each member.
    private func withClients(
        of endpoints: [String], timeout: Duration, _ body: ([ByteString: EtcdClient]) async throws -> Void
    ) async throws {
        var configuration = withoutKeepalive(endpoints)
        configuration.timeout = timeout
        let clients = try Self.uses.mapValues { _ in try EtcdClient(configuration) }
        let runs = clients.values.map { client in Task { await client.run() } }
        defer { for run in runs { run.cancel() } }
        for client in clients.values {
            for (_, each) in client.eachEndpoint { try await each.withTimeout(patience).putAtLeastOnce("k", "v") }
        }
        try await body(clients)
    }

    private func leader(of client: EtcdClient) async throws -> Int {
        var number = 0
        try await eventually {
            number = (number + 1) % client.eachEndpoint.count
            let status = try await client.eachEndpoint[number].client.status()
            return status.leader == status.id
        }
        return number
    }

    @Test(arguments: Server.recent, [false, true])
    func callsGoAroundAFrozenMember(server: Server, isLeader: Bool) async throws {
        try await withCluster(server, size: 3) { members, direct in
            let members = members
            // A follower gives up a call to its frozen leader after 5.6 s. The client must move the call sooner.
            try await withClients(of: members.map(\.endpoint), timeout: isLeader ? .seconds(5) : patience) { clients in
                members[(try await leader(of: direct) + (isLeader ? 0 : 1)) % 3].pause()
                await withDiscardingTaskGroup { group in
                    for (name, client) in clients {
                        group.addTask {
                            await #expect(throws: Never.self, "\(name)") {
                                for _ in 0..<3 { try await Self.uses[name]?(client, name) }
                            }
                        }
                    }
                }
            }
        }
    }

    /// etcd's follower passes the grant to its frozen leader, and gives it up only after 5.6 s.
    @Test func aNewClientRepeatsAGrantThatAnElectionHasLost() async throws {
        try await withCluster(.etcd35, size: 3) { members, direct in
            let frozen = members[try await leader(of: direct)]
            try await withClient(.init(endpoints: members.filter { $0 !== frozen }.map(\.endpoint))) { client in
                try await freeze(frozen)
                let lease = try await client.withTimeout(.seconds(5)).grantLease(timeToLive: patience)
                #expect(try await client.status(of: lease.id) != nil)
            }
        }
    }

    @Test(arguments: [true, false]) func aLostGrantIsRepeatedBehindProxies(isNewClient: Bool) async throws {
        try await withCluster(.etcd35, size: 3) { members, direct in
            let frozen = members[try await leader(of: direct)]
            let followers = members.filter { $0 !== frozen }
            try await Front.run("grpc-proxy", before: [followers[0]]) { first, _ in
                try await Front.run("grpc-proxy", before: [followers[1]]) { second, _ in
                    try await withClient(.init(endpoints: [first.endpoint, second.endpoint])) { client in
                        if !isNewClient { try await client.put("a", "1") }
                        try await freeze(frozen)
                        let lease = try await client.withTimeout(.seconds(5)).grantLease(timeToLive: patience)
                        #expect(try await client.status(of: lease.id) != nil)
                    }
                }
            }
        }
    }

    @Test func changesAvoidAMemberAtWhichOneWaits() async throws {
        try await withCluster(.martlet, size: 3, arguments: keepsLeader) { members, direct in
            let number = try await leader(of: direct)
            let (serving, hung) = (direct.eachEndpoint[number].client, members[(number + 1) % 3])
            try await withClient(withoutKeepalive(members.map(\.endpoint))) { client in
                for (_, each) in client.eachEndpoint { _ = try await each.get("ready") }
                try await freeze(hung)
                let first = (0..<3).map { _ in Task { try await client.put("first", "") } }
                try await eventually { try await serving.get("first")?.version == 2 }
                var inARow = 0
                try await eventually {
                    let put = Task { try await client.put("later", "") }
                    let timer = Task {
                        try await Task.sleep(for: .milliseconds(300))
                        put.cancel()
                    }
                    defer { timer.cancel() }
                    inARow = (try? await put.value) == nil ? 0 : inARow + 1
                    return inARow == 9
                }
                #expect(try await client.get("first")?.version == 2)
                hung.resume()
                for put in first { _ = try await put.value }
                #expect(try await client.get("first")?.version == 3)
            }
        }
    }

    /// - Parameter isLinkSlow: the response arrives bit by bit, at one member; else all members answer late.
    @Test(arguments: [false, true]) func aSlowReadIsMadeOnce(isLinkSlow: Bool) async throws {
        try await withCluster(.martlet) { members, direct in
            try await direct.put("large", ByteString(bytes: Data(count: 300_000)))
            var relays: [Relay] = []
            for _ in 0..<3 { relays.append(try await Relay(to: members[0])) }
            try await withClient(.init(endpoints: relays.map(\.endpoint))) { client in
                for _ in 0..<3 { _ = try await client.get("k") }
                if isLinkSlow { relays[0].state.change { $0.bytesPerSecond = 150_000 } }
                for relay in relays where !isLinkSlow { relay.state.change { $0.delay = .seconds(2) } }
                try await withThrowingDiscardingTaskGroup { group in
                    for _ in 0..<3 { group.addTask { try await client.commit(Transaction().then(.get("large"))) } }
                }
            }
            #expect(try await calls("Txn", at: members[0]) == 3)
        }
    }

    /// The read moves from a member that answers late to one whose link would take longer than `patience` for it.
    @Test func aMemberThatWasLeftMayStillAnswer() async throws {
        try await withCluster(.martlet, size: 2, arguments: keepsLeader) { members, direct in
            try await direct.put("large", ByteString(bytes: Data(count: 1_200_000)))
            let (late, narrow) = (try await Relay(to: members[0]), try await Relay(to: members[1]))
            try await withClient(.init(endpoints: [late.endpoint, narrow.endpoint])) { client in
                var ids: [UInt64] = []
                for (_, each) in client.eachEndpoint { ids.append(try await each.status().id) }
                try await eventually { try await client.status().id == ids[1] }
                late.state.change { $0.delay = .seconds(3) }
                narrow.state.change { $0.bytesPerSecond = 5_000 }
                try await client.commit(Transaction().then(.get("large")))
            }
            for member in members { #expect(try await calls("Txn", at: member) == 1) }
        }
    }

    /// The watch's member stays, and ends the stream for lack of a leader.
    @Test(arguments: [Server.martlet, .etcd37]) func aQuietWatchOutlastsACompaction(server: Server) async throws {
        try await withCluster(server, size: 3) { members, direct in
            let members = members
            let relay = try await Relay(to: members[0])
            try await withClient(.init(endpoints: [relay.endpoint])) { client in
                func compact() async throws {
                    try await direct.advanceAndCompact()
                    _ = try await direct.eachEndpoint[0].client.get("other")
                }
                let quiet = Reading(try await client.updates(of: "quiet"))
                try await eventually { try await watchers(at: members[0]) == 1 }
                try await compact()
                // The member tells the watch its progress. The first answer may be from before the compaction.
                let answers = "grpc_server_msg_sent_total{grpc_method=\"Watch\""
                let before = try await metric(answers, of: members[0])
                try await eventually { try await metric(answers, of: members[0]) >= before + 2 }
                for member in members[1...] { member.pause() }
                try await eventually { if case .lostContact = quiet.last { true } else { false } }
                for member in members[1...] { member.resume() }
                try await eventually { quiet.last == .regainedContact }
                try await eventually { (try? await direct.withTimeout(.seconds(1)).put("quiet", "")) != nil }
                try await eventually { if case .changes = quiet.last { true } else { false } }

                // Now it misses a change.
                relay.forget(andNext: 1_000)
                try await direct.putAtLeastOnce("quiet", "missed")
                try await compact()
                relay.cut()
                relay.forget()
                #expect(await code { try await quiet.task.value } == .compacted)
            }
        }
    }
}
