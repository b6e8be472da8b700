internal import MartletClient
internal import MartletEtcdProto
internal import MartletTenancy

/// The user and the role that have a tenant's name, as they are now. They may be older than the tenant and serve other
/// purposes, so adding and removing a tenant look at them first. With authentication, reading them needs root.
struct TenantAccess: Sendable {
    private let tenant: Tenant
    private let client: EtcdClient
    /// The permissions of the role, or nil if there is no such role.
    let role: RolePermissions?
    /// The roles of the user, or nil if there is no such user.
    private let roles: [String]?

    init(of tenant: Tenant, at client: EtcdClient) async throws {
        self.tenant = tenant
        self.client = client
        role = try await RolePermissions.read(tenant.name, at: client)
        roles = try await Self.unless(.userNotFound) { try await client.roles(of: tenant.name) }
    }

    var hasRole: Bool { role != nil }
    var hasUser: Bool { roles != nil }
    var userHasRole: Bool { roles?.contains(tenant.name) ?? false }
    var otherRolesOfUser: [String] { roles?.filter { $0 != tenant.name } ?? [] }
    /// Whether one permission of the role lets it read and write the whole prefix.
    var roleCoversPrefix: Bool { role?.covers(tenant) ?? false }
    var roleReachesOutside: Bool { role?.reaches(outside: tenant) ?? false }

    /// Returns the names of the other users who have the role, in order. This reads every user.
    func otherUsersOfRole() async throws -> [String] {
        guard hasRole else { return [] }
        return try await Self.select(try await client.users().filter { $0 != tenant.name }) { user in
            try await Self.unless(.userNotFound) { try await client.roles(of: user) }?.contains(tenant.name) ?? false
        }
    }

    /// Returns the other roles with a right under the prefix, in order and without root's. This reads every role.
    func otherRolesOnPrefix() async throws -> [RolePermissions] {
        let names: [String] = try await client.roles().filter { $0 != tenant.name && $0 != "root" }
        return try await RolePermissions.read(all: names, at: client).filter { $0.reaches(tenant) }
    }

    /// Returns the result of `call`, or nil if the cluster answers it with `answer`.
    @discardableResult static func unless<Value>(_ answer: EtcdError, _ call: () async throws -> Value) async throws
        -> Value?
    {
        do { return try await call() } catch let error as ClientError where error.answer == answer { return nil }
    }

    private static func select(_ names: [String], where test: @escaping @Sendable (String) async throws -> Bool)
        async throws -> [String]
    {
        let results: [[UInt8]: Bool] = try await AccessRules.read(names, test)
        return names.filter { results[Array($0.utf8)] == true }
    }
}
