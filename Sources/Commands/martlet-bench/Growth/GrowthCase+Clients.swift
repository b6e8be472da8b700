internal import MartletEtcdProto
internal import MartletHTTP2
internal import NIOCore

// These benchmarks measure how the cost grows with the number of concurrent clients.
extension GrowthCase {
    /// Returns a benchmark in which many watches resume from different past revisions. Each watch matches one key. The
    /// history has three events per watch, of which the watch receives one. It then receives one new event.
    static func watches(ofPrefixes: Bool) -> GrowthCase {
        GrowthCase(
            name: ofPrefixes ? "watches of prefixes" : "watches of keys", usualSize: 10_000,
            fill: { cluster, size in
                let others: Resource = Resource("events")
                try await cluster.call(times: 2 * size) { .put(others.key($0), smallValue[...]) }
                try await cluster.call(times: size) { .put(pods.key($0), smallValue[...]) }
            },
            use: { cluster, size in
                let subjects: [Watchers.Subject] = (0..<size).map { number in
                    Watchers.Subject(
                        key: pods.key(number), end: ofPrefixes ? pods.key(number) + [0xff] : [],
                        revision: Int64(2 + number * 1_000_003 % (2 * size)))
                }
                try await cluster.withConnections(10) { connections in
                    try await followChanges(Watchers(subjects, on: connections), count: size, cluster)
                }
            })
    }

    /// Opens many connections, each with a watch of its own key.
    static let connections: GrowthCase = GrowthCase(
        name: "connections", usualSize: 500, fill: keys.fill,
        use: { cluster, size in
            try await cluster.withConnections(size) { connections in
                try await followChanges(Watchers(firstKeys(size), on: connections), count: size, cluster)
            }
        })

    /// Opens many streams on one connection, each with a watch of its own key.
    static let streams: GrowthCase = GrowthCase(
        name: "streams of a connection", usualSize: 2000, fill: keys.fill,
        use: { cluster, size in
            try await cluster.withConnections(1) { connections in
                let repeated: [GRPCClientConnection] = Array(repeating: connections[0], count: size)
                try await followChanges(Watchers(firstKeys(size), on: repeated), count: size, cluster)
            }
        })

    /// Makes many waiters request one lock at once. Each waiter releases the lock as soon as it gets it.
    static let waiters: GrowthCase = GrowthCase(
        name: "waiters for a lock", usualSize: 500,
        fill: { cluster, size in try await cluster.call(times: size) { grant(lease: $0 + 1) } },
        use: { cluster, size in
            try await cluster.withConnections(1) { connections in
                let connection: GRPCClientConnection = connections[0]
                let turns: [EventLoopFuture<[UInt8]>] = (1...size).map { lease in
                    let lock: [UInt8] = Request.Field.encoded([.bytes(1, Array("lock".utf8)), .number(2, lease)])
                    return connection.call(path: "/v3lockpb.Lock/Lock", message: lock)
                        .flatMapThrowing { Request.Field.encoded([.bytes(1, try WireMessage($0).byteString(2))]) }
                        .flatMap { connection.call(path: "/v3lockpb.Lock/Unlock", message: $0) }
                }
                try await EventLoopFuture.andAllSucceed(turns, on: connection.eventLoop).get()
            }
        })

    private static func firstKeys(_ count: Int) -> [Watchers.Subject] {
        (0..<count).map { Watchers.Subject(key: pods.key($0), revision: 2) }
    }

    /// Waits until `count` watches have each received one past event. Then puts each watched key again, and waits for
    /// the new events.
    private static func followChanges(_ watchers: Watchers, count: Int, _ cluster: RunningCluster) async throws {
        try await watchers.wait(for: count)
        try await cluster.call(times: count) { .put(pods.key($0), smallValue[...]) }
        try await watchers.wait(for: 2 * count)
    }
}
