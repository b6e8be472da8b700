import Base
import Foundation
import MartletClient
import TestSupport
import Testing

@Suite(.needsOwnProcess) struct KeyTests {
    struct Counter: Codable, Equatable { var count = 0 }

    @Test(arguments: Server.allCases) func readsAndWrites(server: Server) async throws {
        try await withCluster(server) { _, client in
            let first = try await client.put("a", "1")
            try await client.put("a", encoding: Counter(count: 2))
            #expect(try await client.get("a", as: Counter.self) == Counter(count: 2))
            #expect(try await client.get("a", at: first, consistency: .serializable)?.value == "1")
            let claim = Transaction().when(.isMissing("owner")).then(.put("owner", "x")).otherwise(.get("owner"))
            #expect(try await client.commit(claim).succeeded)
            #expect(try await client.commit(claim).entries.map { $0.map(\.value) } == [["x"]])
            #expect(try await client.delete(.all) == 2)
            try await client.compact(before: first + 1)
            #expect(await code { _ = try await client.get("a", at: first) } == .compacted)
            #expect(await code { try await client.put("a", "", lease: LeaseID(rawValue: 7)) } == .leaseNotFound)
            for size in [1_600_000, 3 << 20] {
                let refusal = await failure { try await client.put("a", ByteString(bytes: Data(count: size))) }
                #expect(refusal?.code == .refused && refusal?.isOutcomeUnknown == false)
            }
            // More than gRPC's usual limit.
            for key in 0..<6 { try await client.put("large/\(key)", ByteString(bytes: Data(count: 1 << 20))) }
            #expect(try await client.page(.prefix("large/"), limit: 10).entries.count == 6)
            let (members, status) = (try await client.members(), try await client.status())
            #expect(members.map(\.id) == [status.id] && status.leader == status.id)
            #expect(try await client.snapshot().reduce(0) { $0 + $1.data.count } % 512 == 32)
        }
    }

    @Test func rangesOfANamespaceAreThoseOfAModel() async throws {
        try await withCluster(.martlet) { _, client in
            var random = SeededGenerator(seed: 3)
            func bytes() -> ByteString {
                ByteString(
                    bytes: (0..<Int.random(in: 0...3, using: &random)).compactMap { _ in
                        [0, 1, 0xFF].randomElement(using: &random)
                    })
            }
            let keys = Set((0..<100).map { _ in bytes() }).subtracting([""]).sorted()
            try await client.commit(Transaction().then(keys.map { .put($0, "") }))
            for _ in 0..<200 {
                let (space, a, b) = (bytes(), bytes(), bytes())
                let inside = keys.filter { $0.data.starts(with: space.data) }.map {
                    ByteString(bytes: $0.data.dropFirst(space.data.count))
                }
                let cases: [(KeyRange, [ByteString])] = [
                    (.prefix(a), inside.filter { $0.data.starts(with: a.data) }), (.from(a), inside.filter { $0 >= a }),
                    (.from(a, before: b), inside.filter { $0 >= a && $0 < b }),
                ]
                for (range, expected) in cases {
                    let found = try await client.namespaced(space).list(range, pageSize: 7).reduce(into: []) {
                        $0.append($1.key)
                    }
                    #expect(found == expected)
                }
            }
        }
    }

    @Test func aListStaysAtItsRevision() async throws {
        try await withCluster(.martlet) { _, client in
            for key in 0..<5 { try await client.put("\(key)", "old") }
            var values: [ByteString] = []
            for try await entry in client.list(.all, pageSize: 2) {
                values.append(entry.value)
                try await client.commit(Transaction().then(.put("3", "new"), .delete("4"), .put("5", "new")))
            }
            #expect(values == Array(repeating: "old", count: 5))
        }
    }

    @Test func updatesLoseNothing() async throws {
        try await withCluster(.martlet) { _, client in
            await withThrowingTaskGroup { group in
                for _ in 0..<40 {
                    group.addTask {
                        try await client.update("n", as: Counter.self) { Counter(count: ($0?.count ?? 0) + 1) }
                    }
                }
            }
            let counter = try await client.get("n", as: Counter.self)
            #expect(counter?.count == 40)
        }
    }

    @Test(arguments: Server.allCases) func aSlowMirrorOutlastsACompaction(server: Server) async throws {
        try await withCluster(server) { members, client in
            var states = client.mirror(.prefix("k")).makeAsyncIterator()
            #expect(try await states.next()?.entries == [:])
            let start = try await client.put("k1", "1")
            #expect(try await states.next()?.entries["k1"]?.value == "1")
            // It is cut off while the history goes.
            await members[0].stop()
            var options = members[0].options
            options.clientPort = LoopbackPorts.next()
            let hidden = try await TestServer.start(members[0].program, options)
            try await withClient(.init(endpoints: [hidden.endpoint])) { other in
                try await other.delete("k1")
                try await other.put("k2", "1")
                try await other.compact(before: other.put("k2", "2"))
            }
            await hidden.stop()
            members[0] = try await TestServer.start(members[0].program, members[0].options)
            #expect(try await states.next()?.entries.mapValues(\.value) == ["k2": "2"])
            #expect(await code { for try await _ in try await client.watch(.all, from: start) {} } == .compacted)
        }
    }

    @Test func aWatchEndsWithItsIteration() async throws {
        try await withCluster(.martlet) { members, client in
            let member = members[0]
            let changes = try await client.watch(.all)
            let revision = try await client.commit(Transaction().then(.put("a", "1"), .put("b", "1"))).revision
            try await client.delete("a")
            var seen: [[WatchEvent]] = []
            for try await events in changes {
                #expect(try await watchers(at: member) == 1)
                seen.append(events)
                if seen.count == 2 { break }
            }
            #expect(seen[0].count == 2 && seen[1] == [.delete("a", revision: revision + 1)])
            try await eventually { try await watchers(at: member) == 0 }
            let reader = Task { for try await _ in try await client.watch("quiet") {} }
            try await eventually { try await watchers(at: member) == 1 }
            reader.cancel()
            await #expect(throws: CancellationError.self) { try await reader.value }
        }
    }
}
