import Foundation
import MartletClient
import TestSupport
import Testing

@Suite(.needsOwnProcess) struct WatchCommandTests {
    /// The changes are in the past, so they arrive in one response, whose header has the latest revision.
    @Test func aProgramIsToldTheRevisionOfItsOwnChange() async throws {
        try await RunningMember.with { member in
            let first: Int64 = try await member.client.put("k1", "v")
            try await member.client.put("other", "v")
            try await member.client.put("k2", "v")
            try await member.client.delete(.prefix("k"))
            try await member.client.put("k3", "last")
            try await member.client.put("other", "v")
            let script: String = #"echo told $ETCD_WATCH_REVISION; test $ETCD_WATCH_VALUE != '"last"'"#
            let result = try await EtcdCtl(path: tool("martletctl"), endpoint: member.server.endpoint)
                .run(["watch", "k", "--prefix", "--rev=\(first)", "--", "sh", "-c", script])
            let told: [Int64?] = result.text.matches(of: /told (\d+)/).map { Int64($0.1) }
            let distances: [Int64] = [0, 2, 3, 3, 4]
            #expect(told == distances.map { first + $0 })
        }
    }

    @Test func anInteractiveWatchIgnoresNoWord() async throws {
        try await RunningMember.with { member in
            for words in ["k", "-- echo", "--prefix", "--rev=1", "--prev-kv", "--progress-notify"] {
                #expect(try await member.ctl("watch -i \(words)").status == 128, "\(words)")
            }
            let wrong: [String] = ["progress now", "watch k --hex", "watch k --user=ann", "watch k -i", "watch a b c"]
            let right: [String] = [
                "progress", "watch a b", "watch k --prefix --rev 1 --prev-kv --progress-notify -- true",
            ]
            let result = try await member.ctl("watch -i --hex", input: (wrong + right).map { $0 + "\n" }.joined())
            #expect(result.errorText.matches(of: /Invalid command "(.*?)"/).map { String($0.1) } == wrong)
        }
    }
}
