internal import MartletEtcdProto
internal import MartletHTTP2
internal import NIOCore

/// Simulates the load of three Kubernetes API servers for a given number of nodes: renewals of node leases, updates of
/// objects, reads, lists, and watches with previous values. Each API server uses its own member, with a connection and
/// a watch for each kind of object. Requests come at random times.
struct KubernetesMix {
    struct Outcome {
        let renewals: Traffic.Outcome
        /// The longest delay between the scheduled time of a write and the arrival of its event at a watch.
        let watchLag: Duration
        /// The CPU seconds that the members used for each second of the load.
        let cores: Double
        /// The CPU seconds that the load generator used for each second of the load.
        let generatorCores: Double
    }

    /// A compaction schedule: every `interval` seconds, a compaction keeps only the last `history` seconds. `history`
    /// must not exceed `interval`.
    struct Compactions: Sendable {
        let interval: Double
        let history: Double
    }

    static let setting: Workload.Setting = Workload.Setting(members: 3, isFilled: true, isShared: false)

    static let workload: Workload = Workload(name: "three members, Kubernetes' mix", setting: setting) {
        cluster, size in
        let name: String = "three members, Kubernetes' mix"
        let outcome: Outcome = try await KubernetesMix(nodes: 5000, seconds: 4 * size.seconds).run(on: cluster, size)
        let peak: Int = try cluster.usage().map(\.peakBytes).max() ?? 0
        return [
            Sample(name: name, unit: "cores", value: outcome.cores), Workload.tail(name, outcome.renewals),
            Sample(name: name, unit: "MiB at the peak", value: Double(peak) / 1_048_576),
        ]
    }

    let nodes: Double
    let seconds: Double
    var compactions: Compactions?
    /// The latency limit for renewals of node leases. The run ends with a ``Traffic/Overload`` once it is certain that
    /// 1 % of all renewals will have taken this long.
    var renewalLimit: TimeAmount?

    /// Runs the load and returns its measurements. The cluster must already hold the pods, and nothing else.
    func run(on cluster: RunningCluster, _ size: Workload.Size) async throws -> Outcome {
        let leases = Resource("leases")
        let objects = Resource("deployments")
        let pods = Workload.pods
        let renewals: any RequestSource = try await Self.created(
            Updates(resource: leases, keys: Int(nodes), bytes: 500...500), in: cluster)
        let updates: any RequestSource = try await Self.created(
            Updates(resource: objects, keys: Int(nodes * 0.06), bytes: 1024...20480), in: cluster)
        _ = try await cluster.settledDeviceUsage()
        let next: Int64 = try await cluster.call(.range([1])).revision + 1
        let slowLimit: Traffic.SlowLimit? = renewalLimit.map { .init(latency: $0, count: Int(nodes * seconds / 1000)) }
        let streams: StreamedLists = StreamedLists(resource: pods, keys: size.keys)
        // Lists are read either with `RangeStream` or in pages. The request rate of the streamed form is scaled so that
        // both forms read the same number of keys per second.
        let lists: Traffic =
            size.streamsLists
            ? Traffic(streams, .random(nodes * 0.001 * Double(Pages.size) / Double(streams.size), seed: 4))
            : Traffic(Pages(resource: pods, keys: size.keys), .random(nodes * 0.001, seed: 4))
        // The index next to each kind of traffic selects the connections that it uses: 0 for leases, 1 for deployments
        // and 2 for pods.
        let traffic: [(Traffic, Int)] = [
            (Traffic(renewals, .random(nodes * 0.1, seed: 1), slowLimit: slowLimit), 0),
            (Traffic(updates, .random(nodes * 0.04, seed: 2)), 1),
            (Traffic(Reads(resource: pods, keys: size.keys), .random(nodes * 0.06, seed: 3)), 2),
            (lists, 2),
        ]
        let members: Int = cluster.ports.count
        let watched: [(Resource, Traffic?)] = [(leases, traffic[0].0), (objects, traffic[1].0), (pods, nil)]
        let subjects: [Watchers.Subject] = watched.flatMap { resource, changes in
            let subject: Watchers.Subject = Watchers.Subject(
                key: resource.prefix, end: resource.end, revision: next, hasPrevious: true,
                dueTimes: changes?.pace.dueTimes)
            return repeatElement(subject, count: members)
        }
        let before: Double = ProcessUsage(of: nil)?.processorSeconds ?? 0
        let (used, result): (Double, (Traffic.Outcome, Duration)) = try await cluster.processorTime {
            try await cluster.withConnectionToEach(sets: watched.count) { connections in
                let watchers: Watchers = Watchers(subjects, on: connections)
                let runs: [EventLoopFuture<Traffic.Outcome>] = traffic.map { each, kind in
                    each.run(
                        on: Array(connections[(kind * members)...].prefix(members)), until: .after(seconds: seconds))
                }
                async let compacted: Void = compact(on: connections[2 * members])
                let outcomes: [Traffic.Outcome] = try await EventLoopFuture.whenAllSucceed(runs, on: cluster.loop).get()
                try await compacted
                try await watchers.wait(for: members * (outcomes[0].requests + outcomes[1].requests))
                return (outcomes[0], watchers.longestLag)
            }
        }
        let own: Double = (ProcessUsage(of: nil)?.processorSeconds ?? 0) - before
        return Outcome(renewals: result.0, watchLag: result.1, cores: used / seconds, generatorCores: own / seconds)
    }

    private func compact(on connection: GRPCClientConnection) async throws {
        guard let compactions else { return }
        func call(_ request: Request) async throws -> WireMessage {
            try WireMessage(try await connection.call(path: request.path, message: request.message).get())
        }
        let began: ContinuousClock.Instant = .now
        for due in stride(from: compactions.interval, to: seconds, by: compactions.interval) {
            try await Task.sleep(until: began + .seconds(due - compactions.history))
            let revision: Int64 = try await call(.range([1])).revision
            try await Task.sleep(until: began + .seconds(due))
            _ = try await call(.compact(at: revision))
        }
    }

    /// Creates all objects, so that each measured change has a previous value.
    private static func created(_ updates: Updates, in cluster: RunningCluster) async throws -> any RequestSource {
        let creations: Traffic = Traffic(updates, .closedLoop(streams: 200))
        return try await cluster.run([creations], until: .requests(updates.keys))[0].source ?? updates
    }
}
