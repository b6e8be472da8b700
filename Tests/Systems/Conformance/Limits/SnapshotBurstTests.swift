import Foundation
import MartletEtcdProto
import SwiftProtobuf
import TestSupport
import Testing

/// Calls that give a member's own threads work, many at once: what the member owes itself is done all the same.
@Suite(.serialized, .needsOwnProcess) struct SnapshotBurstTests {
    private struct Refused: Error {
        var text: String
    }

    /// More than may wait for one commit: a commit that was forgotten shows by refused writes.
    private static let megabytes = 300

    @Test func writesGoOnAfterManySnapshotsAtOnce() async throws {
        guard let martlet = Programs.martlet(for: "a burst of snapshot calls") else { return }
        try await withServer(martlet) { server in
            let client = try await UnaryClient.connect(to: server)
            @Sendable func put(_ key: String, bytes: Int) async throws {
                let request = Etcdserverpb_PutRequest.with {
                    $0.key = Data(key.utf8)
                    $0.value = Data(repeating: 7, count: bytes)
                }
                let answer = try await client.call(.put(request))
                if case .failure(_, let text) = answer { throw Refused(text: text) }
            }
            for round in 0..<10 {
                try await put("small", bytes: round)
                let answered = try await withThrowingTaskGroup(of: Bool.self) { group in
                    for _ in 0..<300 {
                        group.addTask {
                            // The client takes calls with one message only; that it got more says that it got all.
                            guard
                                case .failure(let code, let text) = try await client.call(
                                    "/etcdserverpb.Maintenance/Snapshot", [])
                            else { return false }
                            return code == .internal && text.contains("exactly one message")
                        }
                    }
                    return try await group.reduce(0) { $0 + ($1 ? 1 : 0) }
                }
                #expect(answered == 300, "round \(round)")
            }
            try await withThrowingTaskGroup(of: Void.self) { group in
                for lane in 0..<4 {
                    group.addTask {
                        for number in 0..<Self.megabytes / 4 {
                            try await put("large/\(lane)/\(number % 4)", bytes: 1 << 20)
                        }
                    }
                }
                try await group.waitForAll()
            }
            await client.close()
        }
    }
}
