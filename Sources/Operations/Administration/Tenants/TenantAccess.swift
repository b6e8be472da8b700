internal import FoundationEssentials
internal import MartletClient
internal import MartletEtcdProto
internal import MartletTenancy

/// The user and the role that have a tenant's name, as they are now. They may be older than the tenant and serve other
/// purposes, so adding and removing a tenant look at them first. With authentication, reading them needs root.
struct TenantAccess: Sendable {
    private let tenant: Tenant
    private let client: EtcdClient
    /// The permissions of the role, or nil if there is no such role.
    private let permissions: [Permission]?
    /// The roles of the user, or nil if there is no such user.
    private let roles: [String]?

    init(of tenant: Tenant, at client: EtcdClient) async throws {
        self.tenant = tenant
        self.client = client
        permissions = try await Self.unless(.roleNotFound) { try await client.permissions(of: tenant.name) }
        roles = try await Self.unless(.userNotFound) { try await client.roles(of: tenant.name) }
    }

    var hasRole: Bool { permissions != nil }
    var hasUser: Bool { roles != nil }
    var userHasRole: Bool { roles?.contains(tenant.name) ?? false }
    var otherRolesOfUser: [String] { roles?.filter { $0 != tenant.name } ?? [] }
    /// Whether one permission of the role lets it read and write the whole prefix.
    var roleCoversPrefix: Bool { permissions?.contains { $0.access == .readWrite && $0.covers(tenant) } ?? false }
    var roleReachesOutside: Bool { permissions?.contains { !$0.lies(within: tenant) } ?? false }

    /// Returns the names of the other users who have the role, in order. This reads every user.
    func otherUsersOfRole() async throws -> [String] {
        guard hasRole else { return [] }
        return try await Self.select(try await client.users().filter { $0 != tenant.name }) { user in
            try await Self.unless(.userNotFound) { try await client.roles(of: user) }?.contains(tenant.name) ?? false
        }
    }

    /// Returns the names of the roles with a right under the prefix, in order. Root's role and those of the tenants in
    /// `table` are not read, so that the cost does not grow with the number of tenants.
    func otherRolesOnPrefix(besides table: TenantTable) async throws -> [String] {
        let others: [String] = try await client.roles().filter { $0 != tenant.name && $0 != "root" && table[$0] == nil }
        return try await Self.select(others) { role in
            let permissions: [Permission]? = try await Self.unless(.roleNotFound) {
                try await client.permissions(of: role)
            }
            return permissions?.contains { $0.overlaps(tenant) } ?? false
        }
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

extension Permission {
    /// The permission's first key, and the first key after it, which is nil if it has no end.
    private var interval: (start: [UInt8], end: [UInt8]?) {
        let (key, end): (Data, Data) = keys.bounds()
        return (Array(key), end.isEmpty ? Array(key) + [0] : end == Data([0]) ? nil : Array(end))
    }

    fileprivate func covers(_ tenant: Tenant) -> Bool {
        !tenant.prefix.lexicographicallyPrecedes(interval.start)
            && interval.end?.lexicographicallyPrecedes(tenant.prefixEnd) != true
    }

    fileprivate func lies(within tenant: Tenant) -> Bool {
        interval.start.starts(with: tenant.prefix)
            && interval.end.map(tenant.prefixEnd.lexicographicallyPrecedes) == false
    }

    fileprivate func overlaps(_ tenant: Tenant) -> Bool {
        interval.start.lexicographicallyPrecedes(tenant.prefixEnd)
            && interval.end.map(tenant.prefix.lexicographicallyPrecedes) != false
    }
}
