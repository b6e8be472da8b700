internal import MartletEtcdProto
internal import SwiftProtobuf

/// The access that a role has to a range of keys. The keys are absolute: the client's namespace is not applied.
public struct Permission: Sendable, Hashable {
    /// The kinds of access.
    public enum Access: Sendable { case read, write, readWrite }

    /// The kind of access that the permission allows.
    public let access: Access
    /// The keys that the permission covers.
    public let keys: KeyRange

    /// Creates a permission that can be granted to a role.
    public init(_ access: Access, _ keys: KeyRange) {
        self.access = access
        self.keys = keys
    }
}

// While authentication is on, the calls that manage users and roles need the role `root`.
extension EtcdClient {
    /// The names of all users.
    public func users() async throws -> [String] {
        let response: Etcdserverpb_AuthUserListResponse = try await call(
            "Auth/UserList", Etcdserverpb_AuthUserListRequest(), as: .retryable)
        return response.users
    }

    /// Adds a user without roles.
    /// - Parameter password: nil for a user who authenticates only with a certificate.
    public func addUser(_ name: String, password: String?) async throws {
        var request = Etcdserverpb_AuthUserAddRequest()
        request.name = name
        request.password = password ?? ""
        request.options.noPassword = password == nil
        try await change("UserAdd", request)
    }

    /// Deletes a user.
    public func deleteUser(_ name: String) async throws {
        try await change("UserDelete", Etcdserverpb_AuthUserDeleteRequest.with { $0.name = name })
    }

    /// Sets a user's password, which invalidates that user's tokens.
    public func changePassword(of user: String, to password: String) async throws {
        let request = Etcdserverpb_AuthUserChangePasswordRequest.with {
            $0.name = user
            $0.password = password
        }
        try await change("UserChangePassword", request)
    }

    /// The roles that a user has.
    public func roles(of user: String) async throws -> [String] {
        let response: Etcdserverpb_AuthUserGetResponse = try await call(
            "Auth/UserGet", Etcdserverpb_AuthUserGetRequest.with { $0.name = user }, as: .retryable)
        return response.roles
    }

    /// Gives a user a role.
    public func grantRole(_ role: String, to user: String) async throws {
        try await change(
            "UserGrantRole",
            Etcdserverpb_AuthUserGrantRoleRequest.with {
                $0.user = user
                $0.role = role
            })
    }

    /// Takes a role from a user.
    public func revokeRole(_ role: String, from user: String) async throws {
        let request = Etcdserverpb_AuthUserRevokeRoleRequest.with {
            $0.name = user
            $0.role = role
        }
        try await change("UserRevokeRole", request)
    }

    /// The names of all roles.
    public func roles() async throws -> [String] {
        let response: Etcdserverpb_AuthRoleListResponse = try await call(
            "Auth/RoleList", Etcdserverpb_AuthRoleListRequest(), as: .retryable)
        return response.roles
    }

    /// Adds a role without permissions.
    public func addRole(_ name: String) async throws {
        try await change("RoleAdd", Etcdserverpb_AuthRoleAddRequest.with { $0.name = name })
    }

    /// Deletes a role, and takes it from its users.
    public func deleteRole(_ name: String) async throws {
        try await change("RoleDelete", Etcdserverpb_AuthRoleDeleteRequest.with { $0.role = name })
    }

    /// The permissions that a role has.
    public func permissions(of role: String) async throws -> [Permission] {
        let response: Etcdserverpb_AuthRoleGetResponse = try await call(
            "Auth/RoleGet", Etcdserverpb_AuthRoleGetRequest.with { $0.role = role }, as: .retryable)
        return response.perm.map { granted in
            Permission(
                granted.permType == .read ? .read : granted.permType == .write ? .write : .readWrite,
                KeyRange(key: granted.key, end: granted.rangeEnd))
        }
    }

    /// Grants a permission to a role, replacing any permission that the role has for exactly the same keys.
    public func grantPermission(_ permission: Permission, to role: String) async throws {
        var request = Etcdserverpb_AuthRoleGrantPermissionRequest()
        request.name = role
        (request.perm.key, request.perm.rangeEnd) = permission.keys.bounds()
        request.perm.permType = permission.access == .read ? .read : permission.access == .write ? .write : .readwrite
        try await change("RoleGrantPermission", request)
    }

    /// Revokes a role's permission for exactly these keys.
    public func revokePermission(for keys: KeyRange, from role: String) async throws {
        var request = Etcdserverpb_AuthRoleRevokePermissionRequest()
        request.role = role
        (request.key, request.rangeEnd) = keys.bounds()
        try await change("RoleRevokePermission", request)
    }

    /// Turns authentication on. The user `root` must exist and have the role `root`.
    public func enableAuthentication() async throws {
        try await change("AuthEnable", Etcdserverpb_AuthEnableRequest())
    }

    /// Turns authentication off.
    public func disableAuthentication() async throws {
        try await change("AuthDisable", Etcdserverpb_AuthDisableRequest())
    }

    /// Makes a write call of the Auth service. One response type fits all these calls, because each returns only a
    /// header.
    private func change(_ method: String, _ request: some Message) async throws {
        let _: Etcdserverpb_AuthEnableResponse = try await call("Auth/" + method, request, as: .change)
    }
}
