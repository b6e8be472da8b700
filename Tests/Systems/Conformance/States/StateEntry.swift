import ClusterSimulation
import Foundation
import MartletClient
import MartletEtcdProto
import MartletPlatformLinux
import NIOCore
import SwiftProtobuf
import TestSupport
import Testing

/// Brings the first member into a state, and waits for a sign of that.
struct StateEntry {
    private static let held: String = "deadline exceeded"

    let faulty: FaultyCluster
    let disk: SmallFileSystem?
    let token: String?
    /// At the other members.
    let writer: EtcdClient
    let directory: String

    private var cluster: ClusterUnderTest { faulty.cluster }
    private var options: TestServer.Options { cluster.members[0].options }
    private var isLedByEtcd: Bool { cluster.members[1].program.name != "martlet" }
    private var sick: TestServer { get throws { try #require(cluster.members[0].server) } }

    /// - Parameter body: runs while the state lasts.
    func enter(_ state: WalkedState, then body: () async throws -> Void) async throws {
        let stall: TracedStall = TracedStall(directory: directory)
        switch state {
        case .stopping: await cluster.stop(0)
        case .removed: try await remove()
        case .electing: await cluster.crash(1)
        case .cutOff:
            try await faulty.isolate(0)
            try await awaitRead(toFailWith: "no leader", requiresLeader: true)
        case .returning:
            await cluster.crash(0)
            try await faulty.isolate(0)
            try cluster.launch(0) { _ in }
            try await awaitRead(toFailWith: Self.held)
        case .founding:
            try await wipe()
            try cluster.launch(0) { $0.initialCluster = "\($0.name)=\($0.peerURL),absent=http://127.0.0.1:1" }
            try await awaitRead(toFailWith: Self.held)
        case .learner: try await rejoinAsLearner()
        case .installing: try await installSnapshot()
        case .quarantined:
            await cluster.stop(0)
            try AlteredStore.changeNewestValue(in: options.dataDirectory + "/member/snap/db", on: LinuxDisk())
            try cluster.launch(0) { _ in }
            try await awaitRead(toFailWith: "in quarantine")
        case .logStalled where cluster.members[0].program.name != "martlet":
            try await stall.begin([try sick], delay: TracedStall.forever)
            try await awaitRead(toFailWith: Self.held) { try await write() }
        case .logStalled:
            try #require(faulty.stall).begin(options)
            try await write()
            try await cluster.wait("a stalled WAL") {
                await failure(of: "Maintenance/Alarm", Etcdserverpb_AlarmRequest()).contains("the WAL of this member")
            }
        case .diskStalled:
            try #require(faulty.stall).begin(options)
            // 48 MiB must wait for the disk.
            for _ in 0..<33 { try await write(bytes: 1_500_000) }
            try await awaitRead(toFailWith: "the disk of this member") { try await write(bytes: 1_000_000) }
        case .diskFull:
            try await cluster.wait("a full disk") {
                try disk?.fill()
                try await write(bytes: 100_000)
                // It commits the backend.
                _ = await failure(of: "Maintenance/Hash", Etcdserverpb_HashRequest())
                return try sick.log.contains("the disk is full")
            }
        }
        try await body()
        withExtendedLifetime(stall) {}
    }

    private func write(bytes: Int = 0) async throws {
        _ = try? await writer.put("other", ByteString(bytes: Data(count: bytes)))
    }

    /// Returns when both other members have applied the change. An election may lose the request, or only its answer.
    private func changeMembers(toCount count: Int, by change: () async throws -> Void) async throws {
        let request: Etcdserverpb_MemberListRequest = .with { $0.linearizable = true }
        try await cluster.wait("\(count) members") {
            try? await change()
            for i in 1...2 {
                let list: Etcdserverpb_MemberListResponse? = try? await cluster.ask(i, "Cluster/MemberList", request)
                if list?.members.count != count { return false }
            }
            return true
        }
    }

    private func remove() async throws {
        try await changeMembers(toCount: 2) { try await writer.removeMember(cluster.members[0].id) }
        _ = try #require(await sick.waitForEnd())
    }

    private func wipe() async throws {
        await cluster.crash(0)
        try FileManager.default.removeItem(atPath: options.dataDirectory)
    }

    private func rejoinAsLearner() async throws {
        try await wipe()
        try await changeMembers(toCount: 2) { try await writer.removeMember(cluster.members[0].id) }
        try await changeMembers(toCount: 3) { try await writer.addMember(peerURLs: [options.peerURL], asLearner: true) }
        try cluster.launch(0) { $0.joins = true }
        guard cluster.members[0].program.name == "martlet" else {
            return try await awaitRead(toFailWith: "for learner")
        }
        try await cluster.wait("a learner that has caught up") {
            let status: Etcdserverpb_StatusResponse? = try? await cluster.status(of: 0)
            return status?.isLearner == true && status?.errors == []
        }
    }

    /// The state cannot be kept: the clients wait at the member while it passes.
    private func installSnapshot() async throws {
        try sick.pause()
        try await faulty.isolate(0)
        // etcd 3.5 keeps 5,000 entries for its followers, whatever its flags say.
        let count: Int = isLedByEtcd ? 5_200 : 120
        await withDiscardingTaskGroup { [writer] group in
            for _ in 0..<40 {
                group.addTask {
                    var puts: Int = 0
                    while puts < count / 40, await becomesTrue({ (try? await writer.put("other", "")) != nil }) {
                        puts += 1
                    }
                }
            }
        }
        await cluster.crash(0)
        try await faulty.network.heal()
        try cluster.launch(0) { _ in }
        try await cluster.wait("a snapshot") { try sick.log.contains("applied snapshot") }
    }

    private func awaitRead(
        toFailWith text: String, requiresLeader: Bool = false, after step: () async throws -> Void = {}
    ) async throws {
        let range: Etcdserverpb_RangeRequest = .with { $0.key = Data("whole".utf8) }
        try await cluster.wait("a read that fails with `\(text)`") {
            try await step()
            return await failure(of: "KV/Range", range, requiresLeader: requiresLeader).contains(text)
        }
    }

    /// Empty after a success, and without a connection.
    private func failure(of method: String, _ request: some Message, requiresLeader: Bool = false) async -> String {
        guard let client = try? await UnaryClient.connect(to: options) else { return "" }
        let metadata: [(name: String, value: String)] =
            (token.map { [("token", $0)] } ?? []) + (requiresLeader ? [("hasleader", "true")] : [])
        let answer: Answer? = try? await client.call(
            "/etcdserverpb.\(method)", request.serializedBytes(), metadata: metadata, timeout: .seconds(1))
        await client.close()
        return if case .failure(_, let text)? = answer { text } else { "" }
    }
}
