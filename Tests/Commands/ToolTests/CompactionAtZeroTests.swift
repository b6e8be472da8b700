import HTTPTestSupport
import MartletClient
import TestSupport
import Testing

/// The hashes that a member reports after `compaction 0`.
@Suite(.needsOwnProcess) struct CompactionAtZeroTests {
    @Test func clientsGetTheCurrentHashAndPeersTheRecordedOne() async throws {
        try await RunningMember.with { member in
            try await member.ctl("compaction 0 --physical").succeeded()
            let revision = try await member.client.put("k", "v")
            let current = try await member.ctl("endpoint hashkv").succeeded()
            #expect(try await member.ctl("endpoint hashkv --rev \(revision)").succeeded() == current)
            // A leader that runs etcd asks this way, and raises CORRUPT if the answer names a later compaction.
            let socket = try await HTTPSocket(port: member.server.options.peerPort)
            try await socket.send("GET /members/hashkv HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\n{}")
            let answer = try await socket.wait { $0.contains(#""hash":"#) }
            await socket.close()
            #expect(answer.contains(#""compact_revision":-1"#), "\(answer)")
        }
    }
}
