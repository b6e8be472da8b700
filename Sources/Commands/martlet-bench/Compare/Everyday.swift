internal import Foundation
internal import MartletEtcdProto
internal import MartletHTTP2
internal import NIOCore

/// A workload that runs three members at the low request rates of most Kubernetes clusters. At these rates nothing is
/// batched, so each request pays for its own disk sync and thread wake-ups.
///
/// Requests come at random times, to all members in turn. Seven writes in ten renew a lease object of 0.5 KiB, and the
/// others update an object of 1 to 20 KiB. There are as many reads as writes. Each member also serves two watches that
/// ask for previous values.
struct Everyday: Sendable {
    private static let keys: Int = 5000

    /// The number of writes per second. Reads come at the same rate.
    let rate: Int
    var isSecure: Bool = false

    private var name: String {
        "everyday, " + (rate == 0 ? "idle" : "\(rate) writes and \(rate) reads") + (isSecure ? ", mutual TLS" : "")
    }

    var workload: Workload { Workload(name: name, setting: Workload.Setting(members: 3, isSecure: isSecure), run: run) }

    @Sendable
    private func run(_ cluster: RunningCluster, _ size: Workload.Size) async throws -> [Sample] {
        if try await cluster.call(.range([1])).revision == 1 {
            try await Workload.fill(cluster, Workload.Size(keys: Self.keys, valueBytes: 2000, seconds: 0))
        }
        let leases = Resource("leases-\(rate)")
        let objects = Resource("deployments-\(rate)")
        let perSecond: Double = Double(rate)
        let traffic: [Traffic] = [
            Traffic(Updates(resource: leases, keys: rate, bytes: 500...500), .random(0.7 * perSecond, seed: 1)),
            Traffic(
                Updates(resource: objects, keys: rate, bytes: 1024...20480, favoursSmall: true),
                .random(0.3 * perSecond, seed: 2)),
            Traffic(Reads(resource: Workload.pods, keys: Self.keys), .random(perSecond, seed: 3)),
        ]
        let next: Int64 = try await cluster.call(.range([1])).revision + 1
        // A run with writes must last long enough for Martlet to write its backend file, which it does up to 30 s
        // apart.
        let seconds: Double = rate == 0 ? 5 * size.seconds : max(32, 10 * size.seconds)
        return try await cluster.withConnectionToEach { connections in
            let subjects: [Watchers.Subject] = [leases, objects].flatMap {
                repeatElement(.init(key: $0.prefix, end: $0.end, revision: next, hasPrevious: true), count: 3)
            }
            let watchers: Watchers = Watchers(subjects, on: connections)
            let device: DeviceUsage? = try await cluster.settledDeviceUsage()
            let before: [ProcessUsage] = try cluster.usage()
            let runs: [EventLoopFuture<Traffic.Outcome>] =
                rate == 0 ? [] : traffic.map { $0.run(on: connections, until: .after(seconds: seconds)) }
            try await Task.sleep(for: .seconds(seconds))
            var outcomes: [Traffic.Outcome] = []
            for run in runs { outcomes.append(try await run.get()) }
            try await watchers.wait(for: 3 * outcomes.prefix(2).reduce(0) { $0 + $1.requests })
            let after: [ProcessUsage] = try cluster.usage()
            func eachSecond(_ figure: (ProcessUsage) -> Double) -> Double {
                zip(before, after).reduce(0) { $0 + figure($1.1) - figure($1.0) } / seconds
            }
            var figures: [(unit: String, value: Double)] = [
                ("ms a second of processor", eachSecond { $0.processorSeconds * 1000 }),
                ("wake-ups a second", eachSecond { Double($0.wakeUps) }),
            ]
            guard rate > 0 else { return figures.map { Sample(name: name, unit: $0.unit, value: $0.value) } }
            if let device, let end = try await cluster.settledDeviceUsage() {
                figures.append(("KiB a second to the disk", Double(end.bytes - device.bytes) / 1024 / seconds))
                figures.append(("writes a second at the device", Double(end.writes - device.writes) / seconds))
            }
            figures.append(("ms latency, 99 %", Double(outcomes[0].latencies.microseconds(at: 0.99)) / 1000))
            figures.append(("MiB without files", Double(after.map(\.anonymousBytes).max() ?? 0) / 1_048_576))
            return figures.map { Sample(name: name, unit: $0.unit, value: $0.value) }
        }
    }
}
