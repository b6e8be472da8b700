internal import Foundation
internal import MartletHTTP2
internal import NIOCore

/// A workload that searches for the largest number of Kubernetes nodes whose ``KubernetesMix`` three members sustain. A
/// load is sustained if no call fails, 99 % of the renewals take less than 100 ms, and no watch lags by a second.
struct Capacity: Sendable {
    static let unit: String = "nodes"
    private static let renewalMilliseconds: Int = 100
    /// The search ends when the lowest failing load is at most this factor above the highest sustained load.
    private static let precision: Double = 1.1
    private static let fewestNodes: Double = 200

    static let betweenCompactions: Capacity = Capacity(name: "capacity between compactions", seconds: 30)
    static let throughCompaction: Capacity = Capacity(
        name: "capacity through a compaction", seconds: 40, compactions: .init(interval: 20, history: 5))

    /// A single long run of simulated Kubernetes load, with the API server's compaction schedule. It runs past the
    /// second compaction, which is the first one that removes much.
    static let confirmation: Workload = Workload(
        name: "eleven minutes with mutual TLS",
        setting: Workload.Setting(members: 3, isFilled: true, isSecure: true, isShared: false), needsNodes: true
    ) { cluster, size in
        guard let nodes = size.nodes else { throw LoadFailure(description: "--nodes is missing") }
        let mix: KubernetesMix = KubernetesMix(
            nodes: nodes, seconds: 660, compactions: .init(interval: 300, history: 300))
        let began: ContinuousClock.Instant = .now
        var figures: [(unit: String, value: Double)] = [(unit, nodes)]
        do {
            let outcome: KubernetesMix.Outcome = try await mix.run(on: cluster, size)
            figures += [
                ("ms latency, 99 %", Double(outcome.renewals.latencies.microseconds(at: 0.99)) / 1000),
                ("ms latency, 99.9 %", Double(outcome.renewals.latencies.microseconds(at: 0.999)) / 1000),
                ("ms that a watch is behind", outcome.watchLag / .milliseconds(1)),
                ("cores of the members", outcome.cores),
            ]
        } catch let status as GRPCStatus {
            figures.append(("s until \"\(status.message)\"", (.now - began) / .seconds(1)))
        }
        return figures.map {
            Sample(name: "eleven minutes with mutual TLS", unit: $0.unit, value: $0.value, better: .neither)
        }
    }

    let name: String
    let seconds: Double
    var compactions: KubernetesMix.Compactions?

    var workload: Workload { Workload(name: name, setting: KubernetesMix.setting, run: search) }

    @Sendable
    private func search(_ cluster: RunningCluster, _ size: Workload.Size) async throws -> [Sample] {
        var best: (nodes: Double, outcome: KubernetesMix.Outcome)?
        var tooMany: Double?
        var nodes: Double = max(Self.fewestNodes, size.nodes ?? 10_000)
        // `step` is the factor between one tried node count and the next. It starts small if `--nodes` is given,
        // because that count is probably near the capacity. It grows until one count has passed and another has failed.
        var step: Double = size.nodes == nil ? 2 : Self.precision
        while true {
            if let outcome = try await trial(nodes, on: cluster, size) {
                best = (nodes, outcome)
            } else {
                tooMany = nodes
            }
            if let best, let tooMany {
                if tooMany < best.nodes * (Self.precision + 0.001) { break }
                nodes = sqrt(best.nodes * tooMany)
            } else {
                nodes = best == nil ? nodes / step : nodes * step
                step = min(2, step * step)
                if nodes < Self.fewestNodes { break }
            }
            try await cluster.members.startOver()
            try await cluster.waitForLeader()
            try await Workload.fill(cluster, size)
        }
        return [
            Sample(name: name, unit: Self.unit, value: best?.nodes ?? 0, better: .more),
            Sample(name: name, unit: "nodes that are too many", value: tooMany ?? 0, better: .neither),
            Sample(name: name, unit: "cores of the members", value: best?.outcome.cores ?? 0, better: .neither),
            Sample(
                name: name, unit: "cores of the generator", value: best?.outcome.generatorCores ?? 0, better: .neither),
        ]
    }

    /// Simulates the Kubernetes load of this many nodes. Returns the measurements, or nil if the cluster does not
    /// sustain the load.
    private func trial(
        _ nodes: Double, on cluster: RunningCluster, _ size: Workload.Size
    ) async throws -> KubernetesMix.Outcome? {
        func report(_ text: String) { FileHandle.standardError.write(Data("\(Int(nodes)) nodes: \(text)\n".utf8)) }
        let mix: KubernetesMix = KubernetesMix(
            nodes: nodes, seconds: seconds, compactions: compactions,
            renewalLimit: .milliseconds(Int64(Self.renewalMilliseconds)))
        // Only overload and gRPC errors count as a failed trial. Other errors, such as a wrong response, end the run.
        do {
            let outcome: KubernetesMix.Outcome = try await mix.run(on: cluster, size)
            let latency: Int = outcome.renewals.latencies.microseconds(at: 0.99) / 1000
            report("\(latency) ms, watches \(Int(outcome.watchLag / .milliseconds(1))) ms behind")
            return latency < Self.renewalMilliseconds && outcome.watchLag < .seconds(1) ? outcome : nil
        } catch let overload as Traffic.Overload {
            report("too many slow renewals after \(Int(overload.seconds)) s")
        } catch let status as GRPCStatus {
            report(status.message)
        }
        return nil
    }
}
