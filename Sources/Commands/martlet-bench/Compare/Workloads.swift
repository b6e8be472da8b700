internal import MartletEtcdProto
internal import MartletHTTP2

/// One measured value of one server in one round.
struct Sample: Sendable {
    let name: String
    let unit: String
    let value: Double
    var better: Better = .less

    /// Whether a lower or a higher value is better; `neither` for a figure that only explains another figure.
    enum Better: String, Encodable { case less, more, neither }
}

/// A named benchmark: the cluster that it needs, and a function that runs the load and returns samples.
struct Workload: Sendable {
    /// The configuration of the cluster that a workload runs on.
    struct Setting: Sendable, Equatable {
        var members: Int = 1
        /// The artificial delay added to each sync, in milliseconds.
        var syncDelay: Int = 0
        /// Whether the cluster is filled with ``Size/keys`` pods before the workload starts.
        var isFilled: Bool = false
        /// Whether the cluster uses mutual TLS with clients and between the members.
        var isSecure: Bool = false
        /// Whether consecutive workloads with this setting use one cluster.
        var isShared: Bool = true
        /// Additional command line flags for the members.
        var flags: [String] = []
    }

    struct Size: Sendable {
        let keys: Int
        let valueBytes: Int
        let seconds: Double
        /// The number of Kubernetes nodes to simulate. A workload that searches for the highest sustainable number
        /// starts its search here.
        var nodes: Double?
        var streamsLists: Bool = false
    }

    let name: String
    let setting: Setting
    /// Whether the workload can run only if ``Size/nodes`` is given.
    var needsNodes: Bool = false
    let run: @Sendable (RunningCluster, Size) async throws -> [Sample]

    /// Returns whether the workload's name contains `part`, in which `x` may stand for `×`.
    func isNamed(_ part: String) -> Bool { name.contains(part.replacing(" x ", with: " × ")) }

    static let pods: Resource = Resource("pods")

    static func fill(_ cluster: RunningCluster, _ size: Size) async throws {
        let puts: Puts = Puts(resource: pods, keys: size.keys, bytes: size.valueBytes)
        try await cluster.run([Traffic(puts, connections: 10, .closedLoop(streams: 50))], until: .requests(size.keys))
        // Wait until the members have committed these puts to their backends, or the first measurement would include
        // the cost of that commit.
        try await Task.sleep(for: cluster.commitDelay)
    }

    /// All workloads, in the order in which they run. Reads come before writes, which change the sizes of the values.
    static let all: [Workload] = [
        Capacity.betweenCompactions.workload,
        Capacity.throughCompaction.workload,
        Capacity.confirmation,
        Everyday(rate: 0).workload,
        Everyday(rate: 10).workload,
        Everyday(rate: 100).workload,
        Everyday(rate: 0, isSecure: true).workload,
        Everyday(rate: 10, isSecure: true).workload,
        Everyday(rate: 100, isSecure: true).workload,
        closedLoop("serializable range", 10, 10) { Reads(resource: pods, keys: $0.keys, isSerializable: true) },
        closedLoop("linearizable range", 10, 10) { Reads(resource: pods, keys: $0.keys) },
        closedLoop("first page of 500 keys", 4, 1) { Pages(resource: pods, keys: $0.keys, isFirst: true) },
        closedLoop("any page of 500 keys", 4, 1) { Pages(resource: pods, keys: $0.keys) },
        Workload(name: "puts beside lists", setting: Setting(isFilled: true), run: putsBesideLists),
        closedLoop("put 256 B", 10, 10, smallPuts),
        closedLoop("put 256 B", 1, 1, smallPuts),
        closedLoop("compare and put 4 KiB", 10, 10) { _ in updates("secrets", 4 << 10) },
        closedLoop("compare and put 64 KiB", 4, 4) { _ in updates("configmaps", 64 << 10) },
        resumption("10,000 key watches resume") { .init(key: pods.key($0), revision: 2) },
        resumption("10,000 prefix watches resume") {
            .init(key: pods.namespace(of: $0), end: pods.namespace(of: $0) + [0xff], revision: 2)
        },
        closedLoop("three members, put 256 B", 10, 10, on: Setting(members: 3), smallPuts),
        KubernetesMix.workload,
        closedLoop("2 ms syncs, put 256 B", 1, 1, on: Setting(syncDelay: 2), smallPuts),
        closedLoop("2 ms syncs, put 256 B", 10, 10, on: Setting(syncDelay: 2), smallPuts),
        Recovery.failover,
        Recovery.reconnection(isSecure: false),
        Recovery.reconnection(isSecure: true),
        Recovery.start(isCold: false),
        Recovery.start(isCold: true),
        Recovery.newMember,
    ]

    @Sendable
    private static func smallPuts(_ size: Size) -> any RequestSource {
        Puts(resource: pods, keys: size.keys, bytes: 256, isRandom: true)
    }

    private static func updates(_ name: String, _ bytes: Int) -> any RequestSource {
        Updates(resource: Resource(name), keys: 1000, bytes: bytes...bytes)
    }

    private static func closedLoop(
        _ title: String, _ connections: Int, _ streams: Int, on setting: Setting = Setting(isFilled: true),
        _ source: @escaping @Sendable (Size) -> any RequestSource
    ) -> Workload {
        let name: String = "\(title), \(connections) × \(streams)"
        return Workload(name: name, setting: setting) { cluster, size in
            let traffic: Traffic = Traffic(source(size), connections: connections, .closedLoop(streams: streams))
            let (seconds, outcome): (Double, Traffic.Outcome) = try await cluster.processorTime {
                try await cluster.run([traffic], until: .after(seconds: size.seconds))[0]
            }
            let count: Double = Double(outcome.requests)
            let elapsed: Sample = Sample(name: name, unit: "µs elapsed", value: outcome.seconds * 1e6 / count)
            // CPU time is not reported with delayed syncs, because strace adds to the server's CPU time.
            if setting.syncDelay > 0 { return [elapsed] }
            return [Sample(name: name, unit: "µs of processor", value: seconds * 1e6 / count), elapsed]
        }
    }

    @Sendable
    private static func putsBesideLists(_ cluster: RunningCluster, _ size: Size) async throws -> [Sample] {
        let puts: Puts = Puts(resource: pods, keys: size.keys, bytes: size.valueBytes, isRandom: true)
        let pages: Pages = Pages(resource: pods, keys: size.keys, isPinned: true)
        let outcomes: [Traffic.Outcome] = try await cluster.run(
            [Traffic(puts, .openLoop(perSecond: 500)), Traffic(pages, connections: 4, .closedLoop(streams: 1))],
            until: .after(seconds: 2 * size.seconds))
        return [tail("puts beside lists", outcomes[0])]
    }

    static func tail(_ name: String, _ outcome: Traffic.Outcome) -> Sample {
        Sample(name: name, unit: "ms latency, 99 %", value: Double(outcome.latencies.microseconds(at: 0.99)) / 1000)
    }

    /// Returns a workload in which watches start 100,000 events in the past, as they would after a disconnection.
    private static func resumption(_ name: String, _ subject: @escaping @Sendable (Int) -> Watchers.Subject) -> Workload
    {
        Workload(name: name, setting: Setting()) { cluster, _ in
            let keys = 10_000
            let events = 100_000
            if try await cluster.call(.range([1])).revision == 1 {
                let puts: Puts = Puts(resource: pods, keys: keys, bytes: 256)
                try await cluster.run(
                    [Traffic(puts, connections: 10, .closedLoop(streams: 50))], until: .requests(events))
            }
            let subjects: [Watchers.Subject] = (0..<keys).map(subject)
            let keysOfEach: Int = subjects[0].end.isEmpty ? 1 : 10
            let (seconds, elapsed): (Double, Duration) = try await cluster.processorTime {
                try await cluster.withConnections(100) { connections in
                    try await ContinuousClock().measure {
                        try await Watchers(subjects, on: connections).wait(for: events * keysOfEach)
                    }
                }
            }
            return [
                Sample(name: name, unit: "s of processor", value: seconds),
                Sample(name: name, unit: "s elapsed", value: elapsed / .seconds(1)),
            ]
        }
    }
}
