internal import MartletEtcdProto

// These benchmarks measure how the cost grows with the number of users and permissions.
extension GrowthCase {
    /// Adds users with a role each while authentication is on, lists them, and deletes them with their roles.
    static let users: GrowthCase = GrowthCase(
        name: "users", usualSize: 300,
        fill: { cluster, size in
            let root: String = try await cluster.enableAuthentication()
            let withoutPassword: [UInt8] = Request.Field.encoded([.number(1, 1)])
            let steps: [@Sendable (Int) -> Request] = [
                { Request("Auth/RoleAdd", .bytes(1, name($0))) },
                { permit(pods.key($0), to: name($0)) },
                { Request("Auth/UserAdd", .bytes(1, name($0)), .bytes(3, withoutPassword)) },
                { Request("Auth/UserGrantRole", .bytes(1, name($0)), .bytes(2, name($0))) },
            ]
            // The requests go one at a time, because etcd refuses a request if users or roles change while it is in
            // flight.
            for step in steps { try await cluster.call(times: size, atOnce: 1) { step($0).with(token: root) } }
        },
        use: { cluster, size in
            let root: String = try await cluster.logIn(RunningCluster.rootName)
            let list: Request = Request("Auth/UserList").with(token: root)
            try expect(try await cluster.call(list).contents(2).count, size + 1, "users")
            for method in ["Auth/RoleDelete", "Auth/UserDelete"] {
                try await cluster.call(times: size, atOnce: 1) {
                    Request(method, .bytes(1, name($0))).with(token: root)
                }
            }
        },
        commands: { [.command("--user=root:root user list", leastOutputBytes: 8 * $0)] })

    /// Grants ranges to one role, whose user then writes to each of them.
    static let rangesOfRole: GrowthCase = GrowthCase(
        name: "ranges of a role", usualSize: 500,
        fill: { cluster, size in
            _ = try await cluster.call(Request("Auth/RoleAdd", .bytes(1, name(0))))
            // Multiplying by a large prime shuffles the order of the keys.
            try await cluster.call(times: size, atOnce: 1) { permit(pods.key($0 * 1_000_003 % size), to: name(0)) }
        },
        use: { cluster, size in
            try await cluster.addUser(name(0))
            _ = try await cluster.enableAuthentication()
            let token: String = try await cluster.logIn(name(0))
            try await cluster.call(times: size) { Request.put(pods.key($0), smallValue[...]).with(token: token) }
        },
        json: { [.json("auth/role/get", #"{"role":"\#(text(name(0)))"}"#, leastOutputBytes: 30 * $0)] },
        commands: { [.command("role get \(text(name(0)))", leastOutputBytes: 30 * $0)] })

    private static func name(_ number: Int) -> [UInt8] { Array("team".utf8) + decimalKey(number, size: 8) }

    /// Lets a role read and write the keys that begin with `key`.
    private static func permit(_ key: [UInt8], to role: [UInt8]) -> Request {
        .permit(key, to: key + [0xff], for: role)
    }
}
