internal import MartletEtcdProto

// In the benchmarks, one name serves as a user's name, its password and the name of its role.
extension RunningCluster {
    static let rootName: [UInt8] = Array("root".utf8)

    /// Adds a user and grants it the role of its name.
    func addUser(_ name: [UInt8]) async throws {
        _ = try await call(Request("Auth/UserAdd", .bytes(1, name), .bytes(2, name)))
        _ = try await call(Request("Auth/UserGrantRole", .bytes(1, name), .bytes(2, name)))
    }

    /// Adds the root user, turns authentication on, and returns root's token.
    func enableAuthentication() async throws -> String {
        try await addUser(Self.rootName)
        _ = try await call(Request("Auth/AuthEnable"))
        return try await logIn(Self.rootName)
    }

    /// Returns a token of a user.
    func logIn(_ name: [UInt8]) async throws -> String {
        try await call(Request("Auth/Authenticate", .bytes(1, name), .bytes(2, name))).text(2)
    }
}

extension Request {
    /// Builds the request that lets a role read and write a range of keys.
    static func permit(_ key: [UInt8], to end: [UInt8], for role: [UInt8]) -> Request {
        let permission: [UInt8] = Field.encoded([.number(1, 2), .bytes(2, key), .bytes(3, end)])
        return Request("Auth/RoleGrantPermission", .bytes(1, role), .bytes(2, permission))
    }

    func with(token: String) -> Request { Request(path: path, message: message, token: token) }
}
