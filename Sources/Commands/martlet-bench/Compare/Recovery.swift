internal import Foundation
internal import MartletEtcdProto
internal import MartletHTTP2
internal import MartletPlatformLinux
internal import NIOCore

/// The workloads that measure how long clients wait after a member fails, and how long it takes to restart or replace
/// the member.
enum Recovery {
    private static let failoverName: String = "failover, the leader's process dies"

    /// The longest time without an acknowledged put after the leader is killed; the median of three kills.
    static let failover: Workload = Workload(
        name: failoverName, setting: Workload.Setting(members: 3, isShared: false)
    ) { cluster, _ in
        var pauses: [Double] = []
        for _ in 0..<3 {
            let victim: Int = cluster.leader
            let run: EventLoopFuture<OutageRun.Result> = OutageRun.measure(
                cluster.ports.map { ("127.0.0.1", $0) }, loop: cluster.loop, interval: 5, seconds: 15, gap: 150)
            // The delay is random so that the kill is not synchronized with raft's heartbeats.
            try await Task.sleep(for: .milliseconds(.random(in: 300..<400)))
            try await cluster.members.end(victim, by: SIGKILL)
            pauses.append(Double(try await run.get().longest))
            try cluster.members.start(victim)
            try await cluster.waitForLeader()
            try await Task.sleep(for: .seconds(1))
        }
        return [Sample(name: failoverName, unit: "ms without a put", value: pauses.sorted()[1])]
    }

    static func reconnection(isSecure: Bool) -> Workload {
        let name: String = "3,000 clients connect" + (isSecure ? ", mutual TLS" : "")
        return Workload(name: name, setting: Workload.Setting(isSecure: isSecure, isShared: false)) { cluster, _ in
            OpenFileLimit.raise()
            let crowd: Crowd = Crowd(
                address: try SocketAddress(ipAddress: "127.0.0.1", port: cluster.ports[0]),
                secure: cluster.client.secure, limit: .seconds(60), loop: cluster.loop)
            let last: TimeAmount = try await crowd.connect(3000).max() ?? .zero
            return [Sample(name: name, unit: "ms until all are answered", value: Double(last.nanoseconds) / 1e6)]
        }
    }

    /// Returns a workload that measures the restart of a member that holds data.
    /// - Parameter isCold: whether the member's files are evicted from the page cache first.
    static func start(isCold: Bool) -> Workload {
        let name: String = isCold ? "cold start" : "warm start"
        return Workload(name: name, setting: Workload.Setting(isFilled: true, isShared: false)) { cluster, size in
            try await cluster.members.end(0, by: SIGTERM)
            if isCold { try await cluster.members.evictFiles() }
            let elapsed: Duration = try await ContinuousClock().measure {
                try cluster.members.start(0)
                try await cluster.members.waitUntilServing(0, seconds: 1800)
            }
            try await checkKeys(in: cluster, size)
            return [Sample(name: name, unit: "s elapsed", value: elapsed / .seconds(1))]
        }
    }

    /// Measures how long a new learner takes to receive its raft snapshot. The measurement does not wait until the
    /// learner serves clients. etcd must first publish the learner's attributes, and each failed attempt at that can
    /// take 7 s.
    static let newMember: Workload = Workload(
        name: "new member", setting: Workload.Setting(isFilled: true, isShared: false)
    ) { cluster, _ in
        var add: [UInt8] = []
        Wire.appendBytesField(1, Array(cluster.members.peerURL(of: 1).utf8), to: &add)
        Wire.appendVarintField(2, 1, to: &add)
        _ = try await cluster.call(Request(path: "/etcdserverpb.Cluster/MemberAdd", message: add))
        _ = try await cluster.settledDeviceUsage()
        let before: Int = try cluster.usage()[0].anonymousBytes
        var peak: Int = before
        let elapsed: Duration = try await ContinuousClock().measure {
            try cluster.members.start(1)
            try await cluster.members.wait(for: "applied snapshot", of: 1, seconds: 1800) {
                peak = max(peak, try cluster.usage()[0].anonymousBytes)
            }
        }
        return [
            Sample(name: "new member", unit: "s until it has the snapshot", value: elapsed / .seconds(1)),
            Sample(
                name: "new member", unit: "MiB more at the sender", value: Double(peak - before) / 1_048_576,
                better: .neither),
        ]
    }

    private static func checkKeys(in cluster: RunningCluster, _ size: Workload.Size) async throws {
        let response: WireMessage = try await cluster.call(
            .range(Workload.pods.prefix, to: Workload.pods.end, limit: 1))
        guard try response.signed(4) == Int64(size.keys) else { throw LoadFailure(description: "keys are missing") }
    }
}
