internal import FoundationEssentials
package import MartletClient
internal import MartletEtcdProto
package import MartletTenancy
internal import SwiftProtobuf

/// Removes a tenant, or a definition that does not count. The initializer makes the plan, and `apply` carries it out.
/// The definition goes last, so an interrupted removal can be repeated.
package struct TenantRemoval: Sendable {
    /// What a removal does with the user or the role that has the tenant's name.
    package enum Fate: Sendable, Equatable {
        case absent
        case delete
        /// The reason is a clause for the operator, which may contain users' text.
        case keep(reason: String)
    }

    /// The key of the definition.
    package let key: [UInt8]
    /// The tenant, or nil if the definition does not count. Such a definition owns no user, role or key.
    package let tenant: Tenant?
    package let reasonToIgnore: String?
    package private(set) var user: Fate = .absent
    package private(set) var role: Fate = .absent
    /// Whether the role stays, and loses its rights under the prefix.
    package var narrowsRole: Bool { narrowing != nil }
    /// The number of keys under the tenant's prefix while the plan is made.
    package private(set) var keyCount: Int = 0
    package let deletesKeys: Bool
    private let keepsUser: Bool
    private var narrowing: RoleNarrowing?
    private let modRevision: Int64
    private let client: EtcdClient

    /// Plans the removal, and changes nothing.
    /// - Parameters:
    ///   - name: the bytes after ``Tenant/definitionsPrefix``, which need not be a valid name.
    ///   - keepsUser: whether the user and the role stay with all their rights, even if they serve the tenant alone.
    package init(of name: [UInt8], deletesKeys: Bool, keepsUser: Bool, at client: EtcdClient) async throws {
        self.deletesKeys = deletesKeys
        self.keepsUser = keepsUser
        self.client = client
        key = Tenant.definitionsPrefix + name
        let text: String = String(decoding: name, as: UTF8.self)
        let definitions: TenantDefinitions = try await TenantDefinitions(at: client)
        guard key != PeerRestriction.key, let row = definitions.row(at: key) else {
            throw AdministrationError("there is no tenant \(text.debugDescription)")
        }
        modRevision = row.modRevision
        reasonToIgnore = definitions.reasonToIgnore(key)
        tenant = reasonToIgnore == nil ? definitions.table[text] : nil
        guard let tenant else {
            guard deletesKeys else { return }
            throw AdministrationError("the definition is ignored, so no keys are its own; leave out --delete-keys")
        }
        keyCount = try await client.page(.prefix(ByteString(bytes: tenant.prefix)), limit: 0).count
        try await decideFates(try await TenantAccess(of: tenant, at: client), of: tenant)
    }

    private mutating func decideFates(_ access: TenantAccess, of tenant: Tenant) async throws {
        func fate(usedBy others: [String], _ reason: String) -> Fate {
            if keepsUser { return .keep(reason: "as asked") }
            if access.roleReachesOutside { return .keep(reason: "the role has rights outside the prefix") }
            return others.isEmpty ? .delete : .keep(reason: "\(reason): \(others.joined(separator: ", "))")
        }
        if access.hasUser { user = fate(usedBy: access.otherRolesOfUser, "it has other roles") }
        if access.hasRole { role = fate(usedBy: try await access.otherUsersOfRole(), "other users have it") }
        // Otherwise the users of a role that stays could use the keys of the prefix's next tenant.
        if !keepsUser, role != .delete, let permissions = access.role, permissions.reaches(tenant) {
            narrowing = permissions.narrowing(without: tenant)
        }
    }

    /// Deletes what the plan names.
    /// - Throws: ``AdministrationError`` if the plan no longer holds, as after a late confirmation.
    package func apply() async throws {
        let changed: AdministrationError = AdministrationError(
            "the tenant, its user or its role has changed meanwhile; run the command again")
        let now: TenantRemoval = try await TenantRemoval(
            of: Array(key.dropFirst(Tenant.definitionsPrefix.count)), deletesKeys: deletesKeys, keepsUser: keepsUser,
            at: client)
        guard now.modRevision == modRevision, now.tenant == tenant, now.user == user, now.role == role,
            now.narrowsRole == narrowsRole
        else { throw changed }
        var request: Etcdserverpb_TxnRequest = Etcdserverpb_TxnRequest()
        request.compare = [.modRevision(of: Data(key), is: modRevision)]
        request.success = [.with { $0.requestDeleteRange.key = Data(key) }]
        if let tenant {
            // The access ends first, so that the tenant's clients write no key after the others are deleted.
            if user == .delete { try await client.deleteUser(tenant.name) }
            if role == .delete { try await client.deleteRole(tenant.name) }
            try await now.narrowing?.apply(at: client)
            if deletesKeys {
                request.success.append(
                    .with {
                        $0.requestDeleteRange.key = Data(tenant.prefix)
                        $0.requestDeleteRange.rangeEnd = Data(tenant.prefixEnd)
                    })
            }
        }
        guard try await client.commitPatiently(request, checking: Data(key)).succeeded else { throw changed }
    }
}
