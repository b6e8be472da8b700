package import MartletClient
internal import MartletEtcdProto
package import MartletTenancy
internal import SwiftProtobuf

/// Adds a tenant with its role and its user. The initializer checks what exists and changes nothing. The caller then
/// gets a password if `needsUser`, and calls `apply`. Each step is skipped if it is done, so a repeated addition is
/// harmless and completes an interrupted one.
package struct TenantAddition: Sendable {
    /// A change that ``apply(password:)`` has made.
    package enum Step: String, Sendable {
        case definition, role, permission, user, grant
    }

    /// The ways in which the tenant will not be isolated, as sentences for the operator. They contain users' text.
    package private(set) var warnings: [String] = []
    private let tenant: Tenant
    private let access: TenantAccess
    private let client: EtcdClient
    /// Whether the tenant gets a history floor. It gets none if users already read the prefix through its role.
    private var hidesHistory: Bool = true

    /// Plans the addition.
    /// - Parameter allowsOpenPrefix: whether a new tenant's prefix may end in a letter or a digit.
    /// - Throws: ``AdministrationError`` if the tenant conflicts with another, if another tenant's role has rights
    ///   under the prefix, or if adopting the role of its name would give the tenant's user rights outside the prefix,
    ///   or another user rights under it.
    package init(_ tenant: Tenant, allowsOpenPrefix: Bool = false, at client: EtcdClient) async throws {
        self.tenant = tenant
        self.client = client
        let definitions: TenantDefinitions = try await TenantDefinitions(at: client)
        let isNew: Bool = try definitions.lacks(tenant)
        if isNew, !allowsOpenPrefix { try Self.requireSeparator(after: tenant.prefixText) }
        access = try await TenantAccess(of: tenant, at: client)
        try await refuseToSpreadRights()
        if access.roleCoversPrefix {
            hidesHistory = access.userHasRole ? false : try await access.otherUsersOfRole().isEmpty
        }
        let isComplete: Bool = !isNew && access.roleCoversPrefix && access.userHasRole
        warnings = try await checkOtherRoles(definitions.table, isComplete: isComplete)
        warnings += try await findWarnings(definitions.table)
        if isNew, !hidesHistory {
            warnings.append(
                "The role \(tenant.name) already has the prefix and users, so it keeps the prefix's history. If that "
                    + "was another team's, run `compaction`.")
        }
    }

    package var needsUser: Bool { !access.hasUser }

    private static func requireSeparator(after prefix: String) throws {
        guard let last = prefix.last, last.isLetter || last.isNumber else { return }
        throw AdministrationError(
            "the prefix \(prefix.debugDescription) ends in a letter or a digit, so the tenant would also get keys such "
                + "as \((prefix + "-other/key").debugDescription); end it with a separator, as in "
                + "\((prefix + "/").debugDescription), or confirm it with --allow-open-prefix")
    }

    private func refuseToSpreadRights() async throws {
        let name: String = tenant.name
        if access.roleReachesOutside, !access.userHasRole {
            throw AdministrationError(
                "the role \(name) exists with rights outside the prefix, which the user \(name) would get; choose "
                    + "another name, or first give the user that role with `user grant-role`")
        }
        if !access.roleCoversPrefix, let user = try await access.otherUsersOfRole().first {
            throw AdministrationError(
                "the role \(name) exists, and its user \(user.debugDescription) would get the tenant's keys; choose "
                    + "another name, or take the role from its users with `user revoke-role`, or give it the prefix "
                    + "and all its history with `role grant-permission`")
        }
    }

    /// Refuses a prefix under which another tenant's role has rights, and returns warnings about the other roles there.
    /// - Parameter isComplete: whether the addition changes nothing. A refusal would then protect no key.
    private func checkOtherRoles(_ table: TenantTable, isComplete: Bool) async throws -> [String] {
        let roles: [RolePermissions] = try await access.otherRolesOnPrefix()
        let ofNoTenant: [String] = roles.map(\.name).filter { table[$0] == nil }
        var warnings: [String] = []
        if !ofNoTenant.isEmpty {
            warnings.append("Other roles also have rights under the prefix: \(ofNoTenant.joined(separator: ", ")).")
        }
        let commands: [String] = roles.compactMap { role in
            table[role.name].map { role.narrowing(to: $0, awayFrom: [tenant]).command }
        }
        if commands.isEmpty { return warnings }
        let names: String = roles.map(\.name).filter { table[$0] != nil }.joined(separator: ", ")
        let command: String = commands.joined(separator: " && ")
        guard isComplete else {
            throw AdministrationError(
                "other tenants' roles have rights under the prefix: \(names); first narrow them:\n  \(command)")
        }
        return warnings + ["Other tenants' roles have rights under the prefix: \(names). To narrow them: \(command)"]
    }

    private func findWarnings(_ table: TenantTable) async throws -> [String] {
        var warnings: [String] = []
        if access.roleReachesOutside { warnings.append("The role \(tenant.name) also has rights outside the prefix.") }
        if let role = access.role, case let others = role.tenantsReached(in: table, besides: tenant), !others.isEmpty {
            warnings.append(
                "That includes the keys of other tenants: \(others.map(\.name).joined(separator: ", ")). To narrow "
                    + "the role: \(role.narrowing(to: tenant, awayFrom: others).command)")
        }
        if case let roles = access.otherRolesOfUser, !roles.isEmpty {
            warnings.append("The user \(tenant.name) also has other roles: \(roles.joined(separator: ", ")).")
        }
        // etcd 3.4 lacks this call.
        let status: Etcdserverpb_AuthStatusResponse? = try await TenantAccess.unless(.anyUnknownMethod) {
            try await client.call("Auth/AuthStatus", Etcdserverpb_AuthStatusRequest(), as: .retryable)
        }
        if status?.enabled == false {
            warnings.append(
                "Authentication is off. The limits hold, but every client can use the tenant's keys and change its "
                    + "definition until you run `auth enable`.")
        }
        return warnings
    }

    /// Makes the changes that are missing, and returns them.
    /// - Parameter password: the password of a new user; nil for one whom a certificate names.
    package func apply(password: String?) async throws -> [Step] {
        let name: String = tenant.name
        var steps: [Step] = []
        // The definition comes first, so that the loser of a race for a prefix gets no right to the winner's keys,
        // and every member that knows the role's new right also knows the history floor.
        if try await TenantDefinitions.add(tenant, hidesHistory: hidesHistory, at: client) { steps.append(.definition) }
        // The role or the user may exist by now, because the same addition may run twice at once.
        if !access.hasRole, try await TenantAccess.unless(.roleExists, { try await client.addRole(name) }) != nil {
            steps.append(.role)
        }
        if !access.roleCoversPrefix {
            let keys: KeyRange = .prefix(ByteString(bytes: tenant.prefix))
            try await client.grantPermission(Permission(.readWrite, keys), to: name)
            steps.append(.permission)
        }
        if needsUser,
            try await TenantAccess.unless(.userExists, { try await client.addUser(name, password: password) }) != nil
        {
            steps.append(.user)
        }
        if !access.userHasRole {
            try await client.grantRole(name, to: name)
            steps.append(.grant)
        }
        return steps
    }
}
