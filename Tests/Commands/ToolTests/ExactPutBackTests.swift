import Foundation
import MartletAdministration
import MartletClient
import MartletEtcdProto
import SwiftProtobuf
import TestSupport
import Testing

/// `backup get --put-back --exact`.
@Suite(.needsOwnProcess) struct ExactPutBackTests {
    private static let exact = "--prefix --put-back --exact"

    private func text(_ bytes: Int) -> ByteString { ByteString(String(repeating: "v", count: bytes)) }

    /// Plans to leave only these keys under `/ci/`, each with the same value.
    private func plan(_ keys: [ByteString], _ value: ByteString, _ client: EtcdClient) async throws -> Undo {
        let entries: [Mvccpb_KeyValue] = keys.map { key in
            .with {
                $0.key = key.data
                $0.value = value.data
            }
        }
        return try await Undo(
            restoring: entries, of: KeyRange.prefix("/ci/").bounds(), isExact: true, dropsLeases: false,
            formerOwners: nil, at: client)
    }

    @Test(arguments: RunningMember.kinds) func makesThePrefixWhatItWasAndTouchesNothingElse(kind: String) async throws {
        try await RunningMember.with(kind) { member in
            try await withDirectory { directory in
                let client = member.client
                let shared = try await client.grantLease(timeToLive: .seconds(3000)).id
                let ended = try await client.grantLease(timeToLive: .seconds(3000)).id
                for key: ByteString in ["/ci/changed", "/ci/deleted", "/ci/same"] { try await client.put(key, "old") }
                try await client.put("/ci/leased", "old", lease: shared)
                var expected = try await member.state()
                try await client.put("/ci/lock", "old", lease: ended)
                let get = try await member.backUp(to: directory)
                try await client.revoke(ended)
                try await client.delete("/ci/deleted")
                for key: ByteString in ["/ci/changed", "/ci/leased", "/ci/lock"] { try await client.put(key, "new") }
                for key: ByteString in ["/ci", "/ci/later", "/ci0"] { try await client.put(key, "new", lease: shared) }
                for key: ByteString in ["/ci", "/ci0"] { expected[key] = "new \(shared.rawValue)" }
                let refused = try await member.ctl("\(get) /ci/ \(Self.exact)", input: "no\n")
                #expect(refused.status == 1 && refused.text.contains("delete   /ci/later"))
                #expect(refused.text.contains("This deletes 2 keys"))
                try await member.ctl("\(get) /ci/ \(Self.exact) --yes").succeeded()
                #expect(try await member.state() == expected)
                #expect(try await member.ctl("\(get) /ci/ \(Self.exact)").succeeded().contains("Nothing was changed"))
                for flags in ["--prefix --exact", "--put-back --exact"] {
                    #expect(try await member.ctl("\(get) /ci/ \(flags)").status == 128)
                }
            }
        }
    }

    @Test func aTenantAtItsLimitGoesBackAlone() async throws {
        try await RunningMember.with { member in
            try await withDirectory { directory in
                let client = member.client
                try await member.ctl("tenant add ci --prefix=/ci/ --no-password --max-bytes=1MB").succeeded()
                try await client.put("/ci/a", text(900_000))
                try await client.put("/ci/b", "small")
                let expected = try await member.state()
                let get = try await member.backUp(to: directory)
                // The first key fits only after the second has shrunk and the third is deleted.
                try await client.delete("/ci/a")
                for key: ByteString in ["/ci/b", "/ci/c"] { try await client.put(key, text(490_000)) }
                for prefix in ["/", "/ci"] {
                    let refused = try await member.ctl("\(get) \(prefix) \(Self.exact) --yes")
                    #expect(refused.status == 1 && refused.errorText.contains("one tenant at a time"))
                }
                try await member.ctl("\(get) /ci/ \(Self.exact) --yes").succeeded()
                let isAsBefore = try await member.state() == expected
                #expect(isAsBefore)
            }
        }
    }

    @Test func waitsForATenantsRateBeyondTheTimeout() async throws {
        try await RunningMember.with { member in
            try await member.ctl("tenant add ci --prefix=/ci/ --no-password --write-rate=60kB").succeeded()
            // Each value needs a transaction of its own, and the second waits for about nine seconds.
            var undo = try await plan(["/ci/a", "/ci/b"], text(600_000), member.client.withTimeout(.seconds(5)))
            try await confirmation(expectedCount: 1...) { waited in try await undo.apply { waited() } }
            #expect(undo.revisions.count == 2)
        }
    }

    @Test func doesNotWaitForAClusterThatHangs() async throws {
        try await RunningMember.with { member in
            var undo = try await plan(["/ci/a"], "old", member.client.withTimeout(.seconds(5)))
            member.server.pause()
            defer { member.server.resume() }
            await #expect(throws: ClientError.self) { try await undo.apply() }
        }
    }

    @Test func namesWhatOthersWriteMeanwhileAndIsCompletedByARepetition() async throws {
        try await RunningMember.with { member in
            let client = member.client
            let lease = try await client.grantLease(timeToLive: .seconds(3000)).id
            try await client.put("/ci/expires", "new", lease: lease)
            try await client.put("/ci/same", "old")
            var undo = try await plan(["/ci/lost", "/ci/same"], "old", client)
            try await client.revoke(lease)
            for key: ByteString in ["/ci/added", "/ci/same"] { try await client.put(key, "new") }
            try await undo.apply()
            #expect(undo.steps.map(\.action) == [.unchanged, .restore, .changedSince, .changedSince])
            undo = try await plan(["/ci/lost", "/ci/same"], "old", client)
            try await undo.apply()
            #expect(try await member.state() == ["/ci/lost": "old 0", "/ci/same": "old 0"])
        }
    }

    @Test func handlesMoreKeysThanOnePageHas() async throws {
        try await RunningMember.with { member in
            // The keys differ only after the 80 bytes that `Data` hashes.
            let keys: [ByteString] = (100_000..<124_000).map { "/ci/\(text(80))/\($0)" }
            for start in stride(from: 0, to: keys.count, by: 120) {
                try await member.client.commit(Transaction().then(keys[start..<start + 120].map { .put($0, "v") }))
            }
            let kept = stride(from: 0, to: keys.count, by: 2).map { keys[$0] }
            var undo = try await plan(kept, "v", member.client)
            try await undo.apply()
            let isExact = try await member.state().keys.sorted() == kept
            #expect(isExact && !undo.steps.contains { $0.action.isFailure })
        }
    }
}
