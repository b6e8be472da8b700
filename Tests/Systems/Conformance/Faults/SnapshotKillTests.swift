import Foundation
import MartletEtcdProto
import NIOCore
import SwiftProtobuf
import TestSupport
import Testing

/// A member that is far behind gets a snapshot, and is killed at some moment of its reception and adoption, again and
/// again. Whatever was on its disk then, the next start finishes it, or takes another snapshot.
@Suite(.serialized, .needsOwnProcess) struct SnapshotKillTests {
    private static let isSoak = ProcessInfo.processInfo.environment["MARTLET_SOAK"] != nil

    /// When the process is killed.
    enum Moment: CaseIterable, CustomStringConvertible {
        /// The database is coming in.
        case receiving
        /// It has its name, and raft is about to hear of it.
        case received
        /// The snapshot's file and its record in the log are durable.
        case applying
        /// It has taken the place of the member's own database.
        case adopted
        /// The member goes on from there.
        case applied

        var description: String {
            switch self {
            case .receiving: "while receiving"
            case .received: "after the reception"
            case .applying: "before the adoption"
            case .adopted: "at the adoption"
            case .applied: "after the adoption"
            }
        }

        /// Whether the moment has come, or has passed.
        func isNow(_ before: Set<String>, _ directory: String, _ server: TestServer) -> Bool {
            let names = Set((try? FileManager.default.contentsOfDirectory(atPath: directory)) ?? []).subtracting(before)
            return switch self {
            case .receiving: names.contains { $0.hasPrefix("tmp") || $0.contains(".snap") }
            case .received: names.contains { $0.contains(".snap") }
            case .applying: names.contains { $0.hasSuffix(".snap") }
            case .adopted: names.contains { $0.hasSuffix(".snap") } && !names.contains { $0.hasSuffix(".snap.db") }
            case .applied: server.log.contains("applied snapshot")
            }
        }
    }

    /// Those at which a process is killed, in this order.
    private static let moments: [Moment] =
        isSoak ? (0..<6).flatMap { _ in Moment.allCases } : [.receiving, .applying, .adopted]

    @Test func killedWithASnapshotFromMartlet() async throws {
        guard let martlet = Programs.martlet(for: "snapshots to a member that is killed") else { return }
        try await killRepeatedly(leading: martlet, martlet)
    }

    @Test func killedWithASnapshotFromEtcd() async throws {
        guard let martlet = Programs.martlet(for: "snapshots to a member that is killed"),
            let etcd = Programs.etcd35(for: "sending snapshots")
        else { return }
        try await killRepeatedly(leading: etcd, martlet)
    }

    private func killRepeatedly(leading leader: ServerProgram, _ martlet: ServerProgram) async throws {
        var beforeTheEnd = 0
        for (round, moment) in Self.moments.enumerated() {
            let isEarly = try await kill(moment, round, leading: leader, martlet)
            beforeTheEnd += isEarly ? 1 : 0
            #expect(isEarly || moment != .receiving, "the proxy has not held the snapshot back")
        }
        print(
            "snapshots from \(leader): killed \(Self.moments.count) times, \(beforeTheEnd) of them before the snapshot "
                + "was in use")
        let held = Self.moments.count { $0 == .receiving }
        if Self.isSoak { #expect(beforeTheEnd > held, "every kill after the reception came too late") }
    }

    /// Each time in a cluster of its own: for 30 s after a snapshot has arrived the leader, be it etcd or Martlet,
    /// keeps its log whole, and nobody would need another one.
    /// - Returns: whether the process was killed before the snapshot was in use.
    private func kill(
        _ moment: Moment, _ round: Int, leading leader: ServerProgram, _ martlet: ServerProgram
    ) async throws -> Bool {
        var isEarly = false
        // The proxy holds back the rest of the first snapshot, so that a late kill still falls into the reception.
        let port = LoopbackPorts.next()
        let proxy =
            moment == .receiving
            ? try await CuttingProxy.start(to: port, cuts: 1, after: 1 << 20, wait: TimeAmount(patience)) : nil
        try await ClusterUnderTest.with([leader, leader, martlet], arguments: ["--snapshot-count", "500"]) { members in
            for i in 0..<2 { members[i].arguments += SnapshotCutTests.steadyLeader }
            guard let proxy else { return }
            members[2].peerPort = proxy.port
            members[2].arguments += ["--listen-peer-urls", "http://127.0.0.1:\(port)"]
            let list = members.map { "\($0.name)=\($0.peerURL)" }.joined(separator: ",")
            for i in members.indices { members[i].initialCluster = list }
        } _: { cluster in
            if try await cluster.leader() == 2 { try await cluster.moveLeadership(to: 0) }
            await cluster.crash(2)
            try await outrunAbsentMember(cluster)
            let server = try await startAndKill(cluster.members[2], at: moment)
            #expect(server.log.contains("receiving database snapshot"), "\(moment), round \(round): none was needed")
            isEarly = !server.log.contains("applied snapshot")
            try await cluster.restart(2)
            try await cluster.put("round", "\(round)", at: 2)
            try await cluster.expectEqualHashes("killed \(moment), round \(round)")
            _ = try await becomesTrue { try leftovers(cluster.members[2]).isEmpty }
            let left = try leftovers(cluster.members[2])
            #expect(left.isEmpty, "killed \(moment), round \(round): \(left) stay behind")
        }
        await proxy?.stop()
        return isEarly
    }

    /// Writes until the leader has dropped the entries that a member which has just gone down needs next.
    private func outrunAbsentMember(_ cluster: ClusterUnderTest) async throws {
        let leader = try await cluster.leader()
        let server = try #require(cluster.members[leader].server)
        // etcd keeps the last 5,000 entries for slow followers.
        let index = try await cluster.status(of: leader).raftIndex + 5001
        try await cluster.fill(5000, bytes: 800, at: leader)
        try await cluster.wait("a snapshot beyond index \(index)") {
            try await cluster.fill(100, bytes: 800, at: leader)
            let saved = server.log.matches(of: /"snapshot-index":"?(\d+)/)
            return saved.contains { (UInt64($0.output.1) ?? 0) > index }
        }
    }

    private func startAndKill(_ member: ClusterUnderTest.Member, at moment: Moment) async throws -> TestServer {
        let directory = "\(member.options.dataDirectory)/member/snap"
        let before = Set(try FileManager.default.contentsOfDirectory(atPath: directory))
        let server = try TestServer(member.program, member.options)
        // The pauses of `becomesTrue` grow longer than these moments last.
        let deadline = ContinuousClock.now + patience
        while !moment.isNow(before, directory, server), ContinuousClock.now < deadline {
            try await Task.sleep(for: .microseconds(300))
        }
        #expect(ContinuousClock.now < deadline, "\(moment) never came:\n\(server.log.suffix(2000))")
        await server.crash()
        return server
    }

    /// Parts of snapshots that nobody needs any more.
    private func leftovers(_ member: ClusterUnderTest.Member) throws -> [String] {
        try FileManager.default.contentsOfDirectory(atPath: "\(member.options.dataDirectory)/member/snap").filter {
            $0.hasPrefix("tmp")
        }
    }
}
