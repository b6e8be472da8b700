import MartletClient
import TestSupport
import Testing

/// `get --sort-by` without `--order`, on Martlet and etcd.
@Suite(.needsOwnProcess) struct SortedGetTests {
    @Test(arguments: RunningMember.kinds) func aLimitCutsTheSortedRange(kind: String) async throws {
        try await RunningMember.with(kind) { member in
            for key: ByteString in ["jobs/d", "jobs/c", "jobs/b", "jobs/a"] { try await member.client.put(key, "") }
            let get = "get jobs/ --prefix --sort-by=CREATE --limit=1"
            for line in [get, get + " --stream"] {
                #expect(try await member.ctl(line).succeeded() == "jobs/d\n\n", "\(line)")
            }
            #expect(try await member.ctl("txn", input: "\n\(get)\n\n\n").succeeded().contains("jobs/d"))
            #expect(try await member.ctl(get + " --order=DESCEND").succeeded() == "jobs/a\n\n")
        }
    }
}
