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

    /// Plans the addition.
    /// - Throws: ``AdministrationError`` if the tenant conflicts with another, or if adopting the role of its name
    ///   would give the tenant's user rights outside the prefix, or another user rights under it.
    package init(_ tenant: Tenant, at client: EtcdClient) async throws {
        self.tenant = tenant
        self.client = client
        let definitions: TenantDefinitions = try await TenantDefinitions(at: client)
        _ = try definitions.lacks(tenant)
        access = try await TenantAccess(of: tenant, at: client)
        try await refuseToSpreadRights()
        warnings = try await findWarnings(definitions.table)
    }

    package var needsUser: Bool { !access.hasUser }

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
                    + "another name, or first give the role the prefix with `role grant-permission`")
        }
    }

    private func findWarnings(_ table: TenantTable) async throws -> [String] {
        var warnings: [String] = []
        if access.roleReachesOutside { warnings.append("The role \(tenant.name) also has rights outside the prefix.") }
        if case let roles = access.otherRolesOfUser, !roles.isEmpty {
            warnings.append("The user \(tenant.name) also has other roles: \(roles.joined(separator: ", ")).")
        }
        if case let roles = try await access.otherRolesOnPrefix(besides: table), !roles.isEmpty {
            warnings.append("Other roles also have rights under the prefix: \(roles.joined(separator: ", ")).")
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
        // The definition comes first, so that the loser of a race for a prefix gets no right to the winner's keys.
        if try await TenantDefinitions.add(tenant, at: client) { steps.append(.definition) }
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
