internal import Foundation
internal import MartletEtcdProto
internal import MartletHTTP2

/// The highest multiple of Kubernetes' mix that three members carry: no call fails, 99 % of the renewals take less than
/// 100 ms, and no watch is a second behind.
enum Capacity {
    /// A multiple that is carried, and what it takes.
    private struct Level {
        var multiple: Double = 0
        var cores: Double = 0
        var generatorCores: Double = 0
    }

    private static let name: String = "capacity for Kubernetes' mix"
    /// The search ends when a multiple that is not carried is at most so much higher than one that is.
    private static let precision: Double = 1.1
    private static let lowest: Double = 1 / 16

    static let workload: Workload = Workload(name: name, setting: KubernetesMix.setting) { cluster, size in
        var best: Level = Level()
        var tooMuch: Double = .infinity
        var multiple: Double = 1
        while multiple >= lowest, tooMuch > best.multiple * precision {
            // One pause of the machine is enough to fail a trial, so a multiple has two.
            var level: Level? = try await trial(multiple, on: cluster, size)
            if level == nil { level = try await trial(multiple, on: cluster, size) }
            if let level { best = level } else { tooMuch = multiple }
            multiple =
                tooMuch.isInfinite ? 2 * multiple : best.multiple == 0 ? multiple / 2 : sqrt(best.multiple * tooMuch)
        }
        return [
            Sample(name: name, unit: "nodes", value: best.multiple * KubernetesMix.nodes, better: .more),
            Sample(name: name, unit: "cores of the members", value: best.cores, better: .neither),
            Sample(name: name, unit: "cores of the load generator", value: best.generatorCores, better: .neither),
        ]
    }

    /// - Returns: nil if the cluster does not carry it.
    private static func trial(
        _ multiple: Double, on cluster: RunningCluster, _ size: Workload.Size
    ) async throws -> Level? {
        // An overload may have moved the leadership.
        try await cluster.waitForLeader()
        let mix: KubernetesMix = KubernetesMix(multiple: multiple)
        // Long enough for two compactions.
        let seconds: Double = max(7, 4 * size.seconds)
        var outcome: KubernetesMix.Outcome?
        var failure: String = ""
        // A wrong response is no GRPCStatus, and ends the run.
        do { outcome = try await mix.run(on: cluster, size, seconds: seconds) } catch let status as GRPCStatus {
            failure = status.message
        }
        try await clear([mix.leases, mix.objects], in: cluster)
        let latency: Int? = outcome?.renewals.latencies.microseconds(at: 0.99)
        let report: String =
            outcome.map { "\((latency ?? 0) / 1000) ms, watches \(Int($0.watchLag / .milliseconds(1))) ms behind" }
            ?? failure
        FileHandle.standardError.write(Data("\(Int(multiple * KubernetesMix.nodes)) nodes: \(report)\n".utf8))
        guard let outcome, let latency, latency < 100_000, outcome.watchLag < .seconds(1) else { return nil }
        return Level(multiple: multiple, cores: outcome.cores, generatorCores: outcome.generatorCores)
    }

    /// Removes what a trial has written, with its history, once the cluster has caught up.
    private static func clear(_ resources: [Resource], in cluster: RunningCluster) async throws {
        for attempt in 1... {
            do {
                var (deleted, revision): (Int64, Int64) = (0, 0)
                for resource in resources {
                    let response: WireMessage = try await cluster.call(.delete(resource.prefix, to: resource.end))
                    (deleted, revision) = (deleted + (try response.signed(2)), try response.revision)
                }
                // Calls of an overloaded trial may still arrive.
                if deleted > 0 { continue }
                _ = try await cluster.call(.compact(at: revision, isPhysical: true))
                return try await Task.sleep(for: .seconds(1))
            } catch let status as GRPCStatus {
                if status.message.hasSuffix("has been compacted") { return }
                guard attempt < 20 else { throw status }
                try await Task.sleep(for: .seconds(1))
            }
        }
    }
}
