/// What three API servers bring with 5,000 nodes, or a multiple of it: renewals of node leases, updates of objects,
/// reads, lists, watches with previous values, and compactions.
struct KubernetesMix {
    struct Outcome {
        let renewals: Traffic.Outcome
        /// The longest time from when a change was due until a watch had it.
        let watchLag: Duration
        /// The members' processor seconds for each second of the load.
        let cores: Double
        /// The same for the load generator.
        let generatorCores: Double
    }

    static let nodes: Double = 5000
    static let setting: Workload.Setting = Workload.Setting(members: 3, isFilled: true, isShared: false)
    private static let apiServers: Int = 3

    static let workload: Workload = Workload(name: "three members, Kubernetes' mix", setting: setting) {
        cluster, size in
        let name: String = "three members, Kubernetes' mix"
        let outcome: Outcome = try await KubernetesMix().run(on: cluster, size, seconds: 4 * size.seconds)
        let peak: Int = try cluster.usage().map(\.peakBytes).max() ?? 0
        return [
            Sample(name: name, unit: "cores", value: outcome.cores), Workload.tail(name, outcome.renewals),
            Sample(name: name, unit: "MiB at the peak", value: Double(peak) / 1_048_576),
        ]
    }

    var multiple: Double = 1
    /// The objects that it creates. They must not exist.
    let leases: Resource = Resource("leases")
    let objects: Resource = Resource("deployments")

    func run(on cluster: RunningCluster, _ size: Workload.Size, seconds: Double) async throws -> Outcome {
        let pods: Resource = Workload.pods
        let (renewalRate, updateRate): (Double, Double) = (500 * multiple, 200 * multiple)
        let renewals: any RequestSource = try await Self.created(
            Updates(resource: leases, keys: Int(Self.nodes * multiple), bytes: 500...500), in: cluster)
        let updates: any RequestSource = try await Self.created(
            Updates(resource: objects, keys: Int(300 * multiple), bytes: 1024...20480), in: cluster)
        try await Task.sleep(for: .seconds(1))
        let next: Int64 = try await cluster.call(.range([1])).revision + 1
        let traffic: [Traffic] = [
            Traffic(renewals, .openLoop(perSecond: renewalRate)), Traffic(updates, .openLoop(perSecond: updateRate)),
            Traffic(Reads(resource: pods, keys: size.keys), .openLoop(perSecond: 300 * multiple)),
            Traffic(Pages(resource: pods, keys: size.keys), .openLoop(perSecond: 5 * multiple)),
            Traffic(Compactions(lowest: next), .openLoop(perSecond: 0.5)),
        ]
        let subjects: [Watchers.Subject] = [(leases, renewalRate), (objects, updateRate), (pods, nil)].flatMap {
            (resource: Resource, rate: Double?) in
            let subject: Watchers.Subject = Watchers.Subject(
                key: resource.prefix, end: resource.end, revision: next, hasPrevious: true, eventsPerSecond: rate)
            return repeatElement(subject, count: Self.apiServers)
        }
        let before: Double = ProcessUsage(of: nil)?.processorSeconds ?? 0
        let (used, result): (Double, (Traffic.Outcome, Duration)) = try await cluster.processorTime {
            try await cluster.withConnections(Self.apiServers) { connections in
                let watchers: Watchers = Watchers(subjects, on: connections)
                let outcomes: [Traffic.Outcome] = try await cluster.run(traffic, until: .after(seconds: seconds))
                try await watchers.wait(for: Self.apiServers * (outcomes[0].requests + outcomes[1].requests))
                return (outcomes[0], watchers.longestLag)
            }
        }
        let own: Double = (ProcessUsage(of: nil)?.processorSeconds ?? 0) - before
        return Outcome(renewals: result.0, watchLag: result.1, cores: used / seconds, generatorCores: own / seconds)
    }

    /// Creates all objects, so that each measured change has a previous value.
    private static func created(_ updates: Updates, in cluster: RunningCluster) async throws -> any RequestSource {
        let creations: Traffic = Traffic(updates, .closedLoop(streams: 200))
        return try await cluster.run([creations], until: .requests(updates.keys))[0].source ?? updates
    }
}
