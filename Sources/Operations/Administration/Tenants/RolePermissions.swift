internal import FoundationEssentials
internal import MartletClient
internal import MartletEtcdProto
internal import MartletTenancy
internal import SwiftProtobuf

/// The permissions of a role, and how they relate to the tenants' prefixes. They are kept exactly as they are stored,
/// because a revocation must name the same bytes.
struct RolePermissions: Sendable {
    let name: String
    /// The permissions that give some access to some key.
    let all: [Authpb_Permission]

    init(name: String, _ permissions: [Authpb_Permission]) {
        self.name = name
        all = permissions.filter { [.read, .write, .readwrite].contains($0.permType) && !$0.isEmpty }
    }

    /// Reads a role, or returns nil if there is none of that name.
    static func read(_ name: String, at client: EtcdClient) async throws -> RolePermissions? {
        let request: Etcdserverpb_AuthRoleGetRequest = .with { $0.role = name }
        let response: Etcdserverpb_AuthRoleGetResponse? = try await TenantAccess.unless(.roleNotFound) {
            try await client.call("Auth/RoleGet", request, as: .retryable)
        }
        return response.map { RolePermissions(name: name, $0.perm) }
    }

    /// Reads several roles at a time, and returns those that exist, in the order of their names in `names`.
    static func read(all names: [String], at client: EtcdClient) async throws -> [RolePermissions] {
        let found: [[UInt8]: RolePermissions?] = try await AccessRules.read(names) { try await read($0, at: client) }
        return names.compactMap { found[Array($0.utf8)].flatMap(\.self) }
    }

    /// Returns whether one permission lets the role read and write a tenant's whole prefix.
    func covers(_ tenant: Tenant) -> Bool { all.contains { $0.includes(Authpb_Permission(.readwrite, on: tenant)) } }

    func reaches(_ tenant: Tenant) -> Bool { all.contains { $0.part(inside: tenant) != nil } }

    func reaches(outside tenant: Tenant) -> Bool { all.contains { !$0.parts(outside: tenant).isEmpty } }

    /// Returns the tenants other than `owner` under whose prefixes the role has a right.
    func tenantsReached(in table: TenantTable, besides owner: Tenant) -> [Tenant] {
        reaches(outside: owner) ? table.tenants.filter { $0.name != owner.name && reaches($0) } : []
    }

    /// Returns the change that takes a tenant's prefix from the role, and leaves its rights to all other keys.
    func narrowing(without tenant: Tenant) -> RoleNarrowing {
        RoleNarrowing(of: self, awayFrom: [tenant]) { $0.parts(outside: tenant) }
    }

    /// Returns the change that cuts each permission which reaches one of `others` down to the prefix of `owner`.
    func narrowing(to owner: Tenant, awayFrom others: [Tenant]) -> RoleNarrowing {
        RoleNarrowing(of: self, awayFrom: others) { $0.part(inside: owner).map { [$0] } ?? [] }
    }
}

extension Authpb_Permission {
    /// Creates a permission for the keys from `start` that come before `end`, which is nil for no end.
    fileprivate init(_ type: TypeEnum, from start: Data, to end: Data?) {
        self.init()
        permType = type
        // No key is empty, and newer releases of etcd refuse a permission that begins with the empty key.
        key = start.isEmpty ? Data([0]) : start
        rangeEnd = end ?? Data([0])
    }

    fileprivate init(_ type: TypeEnum, on tenant: Tenant) {
        self.init(type, from: Data(tenant.prefix), to: Data(tenant.prefixEnd))
    }

    /// The first key after the permission's keys, or nil if they have no end.
    private var end: Data? { rangeEnd.isEmpty ? key + Data([0]) : rangeEnd == Data([0]) ? nil : rangeEnd }

    /// Whether the permission is for no key.
    fileprivate var isEmpty: Bool { !ends(after: key) }

    private func ends(after other: Data) -> Bool { end.map { other.lexicographicallyPrecedes($0) } ?? true }

    /// Returns whether this permission allows everything that `other` does.
    func includes(_ other: Authpb_Permission) -> Bool {
        (permType == .readwrite || permType == other.permType) && !other.key.lexicographicallyPrecedes(key)
            && end.map { other.ends(after: $0) } != true
    }

    /// Returns the permission for those of its keys that lie under a tenant's prefix, or nil if none does.
    func part(inside tenant: Tenant) -> Authpb_Permission? {
        let whole = Authpb_Permission(permType, on: tenant)
        guard key.lexicographicallyPrecedes(whole.rangeEnd), ends(after: whole.key) else { return nil }
        var part: Authpb_Permission = self
        if key.lexicographicallyPrecedes(whole.key) { part.key = whole.key }
        if ends(after: whole.rangeEnd) { part.rangeEnd = whole.rangeEnd }
        return part
    }

    /// Returns the permissions for those of its keys that lie before and after a tenant's prefix.
    fileprivate func parts(outside tenant: Tenant) -> [Authpb_Permission] {
        guard part(inside: tenant) != nil else { return [self] }
        let whole = Authpb_Permission(permType, on: tenant)
        let before = Authpb_Permission(permType, from: key, to: whole.key)
        let after = Authpb_Permission(permType, from: whole.rangeEnd, to: end)
        return (before.key.lexicographicallyPrecedes(whole.key) ? [before] : [])
            + (ends(after: whole.rangeEnd) ? [after] : [])
    }
}
