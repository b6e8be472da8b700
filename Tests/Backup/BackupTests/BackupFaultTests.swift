import Base
import Foundation
import MartletClient
import Synchronization
import TestSupport
import Testing

/// Random writes while members and the backup are killed. A restore must give what a range at its revision gave.
@Suite(.serialized, .needsOwnProcess) struct BackupFaultTests {
    private final class Samples: Sendable {
        let pages = Mutex<[Int64: [KeyValue]]>([:])
        let compactRevision = Mutex<Int64>(0)

        /// The sampled revisions that the backup holds, each with its history.
        func covered(by stretches: [RunningBackup.RestorableRange]) -> [(Int64, String)] {
            pages.withLock { $0.keys.sorted() }.compactMap { revision in
                stretches.last { ($0.firstRevision...$0.lastRevision).contains(revision) }.map {
                    (revision, $0.history)
                }
            }
        }
    }

    private static func write(_ client: EtcdClient, seed: UInt64) async {
        var random = SeededGenerator(seed: seed)
        var leases: [MartletClient.LeaseID] = []
        func key() -> ByteString {
            ByteString(bytes: [0x6B, UInt8(random.next() % 6), UInt8(random.next() % 8) &* 36])
        }
        func value() -> ByteString {
            ByteString(bytes: (0..<random.next() % 90).map { _ in UInt8(random.next() % 256) })
        }
        while (try? await Task.sleep(for: .milliseconds(8))) != nil {
            // Calls fail while members are down, and a transaction may name a key twice.
            switch random.next() % 20 {
            case 0: if let lease = try? await client.grantLease(timeToLive: .seconds(900)) { leases.append(lease.id) }
            case 1 where leases.count > 2: try? await client.revoke(leases.removeFirst())
            case 2: _ = try? await client.delete(.prefix(ByteString(bytes: [0x6B, UInt8(random.next() % 6)])))
            case 3...8:
                _ = try? await client.commit(
                    Transaction().when(.exists(key()))
                        .then(.put(key(), value(), lease: leases.last), .delete(.key(key())), .put(key(), value()))
                        .otherwise(.put(key(), value()), .put(key(), value(), lease: leases.first)))
            case 9...12: _ = try? await client.put(key(), value(), lease: leases.randomElement(using: &random))
            default: _ = try? await client.put(key(), value())
            }
        }
    }

    private static func sampleAndCompact(_ client: EtcdClient, into samples: Samples) async {
        var seen: [Int64] = []
        while (try? await Task.sleep(for: .milliseconds(40))) != nil {
            guard let page = try? await client.everything() else { continue }
            samples.pages.withLock { $0[page.revision] = page.entries }
            seen.append(page.revision)
            guard seen.count % 20 == 0, seen.count > 40 else { continue }
            samples.compactRevision.withLock { $0 = max($0, seen[seen.count - 40]) }
            try? await client.compact(before: seen[seen.count - 40])
        }
    }

    private static func difference(_ found: [KeyValue], from wanted: [KeyValue]) -> [String] {
        found.filter { !wanted.contains($0) }.map { "extra \($0)" }
            + wanted.filter { !found.contains($0) }.map { "missing \($0)" }
    }

    @Test(arguments: ["martlet", "etcd 3.5", "etcd 3.7"]) func restoresEqualRanges(source: String) async throws {
        let lookUp = ["martlet": Programs.martlet, "etcd 3.5": Programs.etcd35, "etcd 3.7": Programs.etcd37][source]
        guard let program = lookUp?("backup under faults") else { return }
        let seed = isSoak ? newSeed(for: "backups through faults") : 34
        var random = SeededGenerator(seed: seed)
        try await withDirectory { directory in
            var servers = try await TestServer.cluster(of: 3, program, in: directory)
            let (endpoints, path, samples) = (servers.map(\.endpoint), directory + "/backup", Samples())
            var backup = try RunningBackup(path, of: endpoints, ["--snapshot-interval=2s"])
            try await backup.reach(1)
            let last = try await withClient(endpoints) { client in
                let hasty = client.withTimeout(.milliseconds(500))
                let load = [
                    Task { await Self.write(hasty, seed: seed + 1) }, Task { await Self.write(hasty, seed: seed + 2) },
                    Task { await Self.sampleAndCompact(hasty, into: samples) },
                ]
                defer { for task in load { task.cancel() } }
                for round in 0..<(isSoak ? 12 : 2) {
                    try await Task.sleep(for: .milliseconds(300 + random.next() % 700))
                    await backup.kill()
                    try await Task.sleep(for: .milliseconds(random.next() % 300))
                    backup = try RunningBackup(path, of: endpoints, ["--snapshot-interval=2s"])
                    try await eventually(backup.log) { backup.log.contains("watching") }
                    var victim = try #require(endpoints.firstIndex { backup.log.contains("watching \($0)") })
                    for (number, member) in client.eachEndpoint.enumerated() where round % 2 == 1 {
                        if let status = try? await member.client.status(), status.leader == status.id {
                            victim = number
                        }
                    }
                    // A killed etcd 3.5.1 can lose an applied entry (etcd #13766). Its ranges then differ from the
                    // other members' at the same revision, and no restore could equal both.
                    if source == "etcd 3.5" { await servers[victim].stop() } else { await servers[victim].crash() }
                    try await Task.sleep(for: .milliseconds(random.next() % 500))
                    servers[victim] = try await TestServer.start(program, servers[victim].options)
                }
                // On a busy machine a compaction overtakes a backup that is starting, which leaves a gap.
                try await eventually(backup.log) { try await samples.covered(by: RunningBackup.list(path)).count > 70 }
                for task in load { task.cancel() }
                for task in load { await task.value }
                return try await client.put("end", "")
            }
            try await eventually(backup.log) { try await RunningBackup.list(path).last?.lastRevision ?? 0 >= last }
            // It fails between a mark and its snapshot, so not behind a kill.
            try await eventually(backup.log) { try await utl(["backup", "list", path, "--verify"]).status == 0 }
            await backup.kill()
            var members: [Page] = []
            for server in servers { members.append(try await server.everything()) }
            let divergence = members.dropFirst().flatMap { Self.difference($0.entries, from: members[0].entries) }
            let agreement = "the source's members end at \(members.map(\.revision)), and differ in \(divergence)"
            #expect(divergence.isEmpty, "\(source), seed \(seed): \(agreement)")
            for server in servers { await server.crash() }

            let (stretches, pages) = (try await RunningBackup.list(path), samples.pages.withLock { $0 })
            let compactRevision = samples.compactRevision.withLock { $0 }
            #expect(
                stretches.dropLast().allSatisfy { $0.lastRevision <= compactRevision },
                "seed \(seed): a history ends behind the last compaction, at \(compactRevision): \(stretches)")
            let chosen = samples.covered(by: stretches).shuffled(using: &random).prefix(isSoak ? 50 : 8)
            try #require(chosen.count >= 8, "seed \(seed): \(stretches)")
            print("\(source), seed \(seed): \(last) revisions, \(stretches.count) histories, \(chosen.count) restores")
            for (revision, history) in chosen {
                try await withRestored(path, ["--revision=\(revision)", "--history", history], on: program) { server in
                    try await withClient([server.endpoint]) { client in
                        let page = try await client.everything()
                        let difference = Self.difference(page.entries, from: pages[revision] ?? [])
                        #expect(
                            page.revision == revision && difference.isEmpty,
                            "seed \(seed), revision \(revision): the restore has \(difference); \(agreement)")
                        for lease in Set(page.entries.compactMap(\.lease)) { try await client.renew(lease) }
                    }
                }
            }
        }
    }
}
