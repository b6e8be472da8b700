import Foundation
import MartletEtcdProto
import SwiftProtobuf
import TestSupport
import Testing

/// Three members whose leaders change, are killed and stopped, while clients write, compact, and watch: every watch
/// tells every event of its range once, in order, in whole revisions.
@Suite(.serialized, .needsOwnProcess) struct WatchFaultTests {
    private static let isSoak = ProcessInfo.processInfo.environment["MARTLET_SOAK"] != nil

    @Test func everythingOnce() async throws {
        guard let martlet = Programs.martlet(for: "watches while leaders change") else { return }
        // The short form ends with the last trouble.
        let wanted = Self.isSoak ? 1_000_000 : 2_000
        let arguments = [
            "--heartbeat-interval", "50", "--election-timeout", "500", "--experimental-watch-progress-notify-interval",
            "100ms",
        ]
        try await ClusterUnderTest.with([martlet, martlet, martlet], arguments: arguments) { cluster in
            let load = WatchLoad(cluster.members.map(\.options), seed: 1)
            let running = Task { await load.run() }
            try await Task.sleep(for: .milliseconds(500))
            repeat {
                // An election can fail the transfer, or undo it at once.
                try await cluster.wait("a transfer of the leadership") {
                    let leader = try await cluster.leader()
                    let request = Etcdserverpb_MoveLeaderRequest.with {
                        $0.targetID = cluster.members[(leader + 1) % 3].id
                    }
                    let response: Etcdserverpb_MoveLeaderResponse? = try? await cluster.ask(
                        leader, "Maintenance/MoveLeader", request)
                    return response != nil
                }
                try await Task.sleep(for: .milliseconds(500))
                let killed = try await cluster.leader()
                await cluster.crash(killed)
                try await Task.sleep(for: .milliseconds(700))
                try await cluster.restart(killed)
                let paused = try await cluster.leader()
                cluster.members[paused].server?.pause()
                try await Task.sleep(for: .milliseconds(1200))
                cluster.members[paused].server?.resume()
                try await Task.sleep(for: .milliseconds(500))
            } while load.counts.events < wanted || load.counts.compactions == 0
            _ = try await cluster.leader()
            let violation = try await load.finish()
            await running.value
            let counts = load.counts
            print("watches while leaders change: \(counts)")
            #expect(violation == nil)
            #expect(counts.streams > 6 && counts.events >= wanted)
        }
    }
}
