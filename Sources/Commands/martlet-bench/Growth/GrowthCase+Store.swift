internal import MartletEtcdProto

// These benchmarks measure how the cost grows with the amount of data in the store.
extension GrowthCase {
    /// Puts keys, lists them, and deletes them at once.
    static let keys: GrowthCase = GrowthCase(
        name: "keys", usualSize: 30_000,
        fill: { cluster, size in try await cluster.call(times: size) { .put(pods.key($0), smallValue[...]) } },
        use: { cluster, size in
            try expect(try await cluster.call(.range(pods.prefix, to: pods.end)).contents(2).count, size, "keys")
            try expect(Int(try await cluster.call(.delete(pods.prefix, to: pods.end)).signed(2)), size, "deletions")
        },
        json: { size in
            [
                .json("kv/range", "{\(allPodsInJSON)}", leastOutputBytes: size * smallValue.count),
                .json("kv/deleterange", "{\(allPodsInJSON)}"),
            ]
        },
        commands: { size in
            [
                .command("get --prefix \(text(pods.prefix))", leastOutputBytes: size * smallValue.count),
                .command("del --prefix \(text(pods.prefix))"),
            ]
        })

    /// Puts values of a growing size, and reads them back.
    static let valueSize: GrowthCase = GrowthCase(
        name: "bytes of a value", usualSize: 100_000,
        use: { cluster, size in
            let value: [UInt8] = Array(repeating: UInt8(ascii: "v"), count: size)
            try await cluster.call(times: 200, atOnce: 4) { .put(pods.key($0), value[...]) }
            try await cluster.call(times: 200, atOnce: 4) { .range(pods.key($0)) }
        },
        json: { size in
            let value: String = base64(Array(repeating: UInt8(ascii: "v"), count: size))
            return (0..<20).flatMap { number -> [ToolCall] in
                let key: String = base64(pods.key(number))
                return [
                    .json("kv/put", #"{"key":"\#(key)","value":"\#(value)"}"#),
                    .json("kv/range", #"{"key":"\#(key)"}"#, leastOutputBytes: size),
                ]
            }
        },
        commands: { size in
            (0..<5).flatMap { number -> [ToolCall] in
                [
                    .command("put key\(number)", input: String(repeating: "v", count: size)),
                    .command("get key\(number)", leastOutputBytes: size),
                ]
            }
        })

    /// Rewrites ten keys, reads and watches all their revisions, and compacts them.
    static let history: GrowthCase = GrowthCase(
        name: "history", usualSize: 20_000,
        fill: { cluster, size in try await cluster.call(times: size) { .put(pods.key($0 % 10), smallValue[...]) } },
        use: { cluster, size in
            try await cluster.call(times: size) { .range(pods.key($0 % 10), at: Int64(2 + $0)) }
            try await cluster.withConnections(1) { connections in
                let all: Watchers.Subject = .init(key: pods.prefix, end: pods.end, revision: 2, hasPrevious: true)
                try await Watchers([all], on: connections).wait(for: size)
            }
            _ = try await cluster.call(.compact(at: Int64(size), isPhysical: true))
        },
        json: { [.json("kv/compaction", #"{"revision":\#($0),"physical":true}"#)] },
        commands: { [.command("compaction --physical \($0)")] })

    /// Runs transactions that compare and put a growing number of keys.
    static let transaction: GrowthCase = GrowthCase(
        name: "operations of a transaction", usualSize: 1000,
        use: { cluster, size in
            let fields: [Request.Field] = (0..<size).flatMap { number -> [Request.Field] in
                // The comparison requires the key's version to be greater than -1, which always holds.
                var compare: [UInt8] = Request.Field.encoded([.number(1, 1), .bytes(3, pods.key(number))])
                Wire.appendVarintField(4, .max, to: &compare)
                let put: [UInt8] = Request.put(pods.key(number), smallValue.prefix(16)).message
                return [.bytes(1, compare), .bytes(2, Request.Field.encoded([.bytes(2, put)]))]
            }
            let request: Request = Request(path: "/etcdserverpb.KV/Txn", message: Request.Field.encoded(fields))
            for _ in 0..<20 { try expect(try await cluster.call(request).contents(3).count, size, "responses") }
        },
        json: { size in
            let puts: [String] = (0..<size).map { #"{"request_put":{"key":"\#(base64(pods.key($0)))"}}"# }
            let body: String = #"{"success":[\#(puts.joined(separator: ","))]}"#
            return Array(repeating: .json("kv/txn", body, leastOutputBytes: 10 * size), count: 20)
        },
        commands: { size in
            let puts: String = (0..<size).map { "put \(text(pods.key($0))) v\n" }.joined()
            return Array(repeating: .command("txn", input: "\n\(puts)\n\n", leastOutputBytes: 3 * size), count: 5)
        })

    /// Grants leases with a key each, lists them, and revokes them one by one.
    static let leases: GrowthCase = GrowthCase(
        name: "leases", usualSize: 10_000,
        fill: { cluster, size in
            try await cluster.call(times: size) { grant(lease: $0 + 1) }
            try await cluster.call(times: size) { Request("KV/Put", .bytes(1, pods.key($0)), .number(3, $0 + 1)) }
        },
        use: { cluster, size in
            try expect(try await cluster.call(Request("Lease/LeaseLeases")).contents(2).count, size, "leases")
            try await cluster.call(times: size) { Request("Lease/LeaseTimeToLive", .number(1, $0 + 1)) }
            try await cluster.call(times: size) { Request("Lease/LeaseRevoke", .number(1, $0 + 1)) }
        },
        json: { [.json("lease/leases", "{}", leastOutputBytes: 10 * $0)] },
        commands: { [.command("lease list", leastOutputBytes: 16 * $0)] })

    /// Attaches keys to a lease, lists them, and revokes it.
    static let keysOfLease: GrowthCase = GrowthCase(
        name: "keys of a lease", usualSize: 30_000,
        fill: { cluster, size in
            _ = try await cluster.call(grant(lease: 1))
            try await cluster.call(times: size) { Request("KV/Put", .bytes(1, pods.key($0)), .number(3, 1)) }
        },
        use: { cluster, size in
            let list: Request = Request("Lease/LeaseTimeToLive", .number(1, 1), .number(2, 1))
            try expect(try await cluster.call(list).contents(5).count, size, "keys")
            _ = try await cluster.call(Request("Lease/LeaseRevoke", .number(1, 1)))
        },
        json: { size in
            [
                .json("lease/timetolive", #"{"ID":1,"keys":true}"#, leastOutputBytes: 30 * size),
                .json("lease/revoke", #"{"ID":1}"#),
            ]
        },
        commands: { [.command("lease timetolive --keys 1", leastOutputBytes: 30 * $0), .command("lease revoke 1")] })

    /// Builds a request that grants a lease with this ID, and with a time to live that outlasts any trial.
    static func grant(lease: Int) -> Request { Request("Lease/LeaseGrant", .number(1, 100_000), .number(2, lease)) }
}
