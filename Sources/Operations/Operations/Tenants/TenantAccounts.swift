internal import Base
internal import MartletAuth
internal import MartletBackend
internal import MartletBolt
internal import MartletMVCC
internal import MartletTenancy

/// The users and roles that go with a tenant to a cluster of its own. Create it to choose them from the shared
/// cluster's database, and then call `write`.
///
/// - A role is the tenant's if it has the tenant's name, or if all its permissions lie under the tenant's prefix.
/// - A user is the tenant's if it has the tenant's name, or if all its roles are the tenant's.
/// - Nothing with the name of root or of another tenant is the tenant's.
struct TenantAccounts {
    /// The tenant's users, ascending by name, with only the tenant's roles.
    private(set) var users: [UserRecord] = []
    /// The ways in which the tenant's clients have less access than in the shared cluster.
    private(set) var warnings: [String] = []
    /// The role with the tenant's name and the other roles of `users`, with permissions only under the prefix.
    private var roles: [RoleRecord] = []
    /// The shared cluster's auth revision.
    private let revision: UInt64

    init(of tenant: Tenant, among table: TenantTable, in version: ReadTransaction) throws {
        let auth: Bucket? = try version.bucket(BackendBucket.auth.nameBytes)
        revision = max(1, UInt64(bigEndianBytes: try auth?.get(StoredRecord.authenticationRevision) ?? []))
        if try auth?.get(StoredRecord.authenticationSwitch) != [1] {
            warnings.append("authentication was off in the backup, and is on now: the tenant's clients must log in")
        }
        let name: [UInt8] = Array(tenant.name.utf8)
        let foreign: Set<[UInt8]> = Set(table.tenants.map { Array($0.name.utf8) } + [AuthStore.rootUser])
            .subtracting([name])

        var candidates: [RoleRecord] = []
        try Self.forEach(in: .authRoles, of: version) { value in
            let role: RoleRecord = try RoleRecord(decoding: value)
            let isInside: Bool = !role.permissions.isEmpty && role.permissions.allSatisfy { $0.isInside(tenant) }
            if role.name == name || isInside && !foreign.contains(role.name) { candidates.append(role) }
        }
        let own: Set<[UInt8]> = Set(candidates.map(\.name))
        try Self.forEach(in: .authUsers, of: version) { value in
            add(try UserRecord(decoding: value), to: name, ownRoles: own, foreignNames: foreign)
        }
        let held: Set<[UInt8]> = Set(users.flatMap(\.roles))
        for role in candidates where role.name == name || held.contains(role.name) { add(role, to: tenant) }
        if held.isEmpty { warnings.append("the tenant has no user with a role, so only root can use its keys") }
    }

    /// Stores the users and roles together with a new root, and turns authentication on.
    /// - Parameter rootPassword: a bcrypt hash.
    func write(in transaction: WriteTransaction, rootPassword: [UInt8]) throws {
        let root: UserRecord = UserRecord(name: AuthStore.rootUser, password: rootPassword, roles: [AuthStore.rootRole])
        for user in users + [root] {
            try transaction.put(user.name, user.encoded, in: BackendBucket.authUsers.nameBytes)
        }
        for role in roles + [RoleRecord(name: AuthStore.rootRole)] {
            try transaction.put(role.name, role.encoded, in: BackendBucket.authRoles.nameBytes)
        }
        let auth: [UInt8] = BackendBucket.auth.nameBytes
        try transaction.put(StoredRecord.authenticationSwitch, [1], in: auth)
        // The auth revision rises as at any change of users, so that the tokens of the former root are outdated.
        try transaction.put(StoredRecord.authenticationRevision, (revision + 1).bigEndianBytes, in: auth)
    }

    /// Keeps `user` if it belongs to the tenant called `name`.
    private mutating func add(
        _ user: UserRecord, to name: [UInt8], ownRoles: Set<[UInt8]>, foreignNames: Set<[UInt8]>
    ) {
        var kept: UserRecord = user
        kept.roles = user.roles.filter(ownRoles.contains)
        let lost: [[UInt8]] = user.roles.filter { !ownRoles.contains($0) }
        if user.name == name {
            users.append(kept)
            guard !lost.isEmpty else { return }
            warnings.append("user \(Self.list([name])) loses the roles that are not the tenant's: \(Self.list(lost))")
        } else if kept.roles.isEmpty || user.name == AuthStore.rootUser {
            return
        } else if lost.isEmpty, !foreignNames.contains(user.name) {
            users.append(kept)
        } else {
            warnings.append("user \(Self.list([user.name])) is left out, since it does not belong to this tenant alone")
        }
    }

    /// Keeps `role` with the parts of its permissions that lie under the tenant's prefix.
    private mutating func add(_ role: RoleRecord, to tenant: Tenant) {
        if !role.permissions.allSatisfy({ $0.isInside(tenant) }) {
            warnings.append("role \(Self.list([role.name])) loses its permissions outside the tenant's prefix")
        }
        // Several ranges can be cut to the same one. They are joined, because a later grant changes only the first.
        var kinds: [[[UInt8]]: Permission.Kind] = [:]
        for part in role.permissions.compactMap({ $0.part(in: tenant) })
        where [.read, .write, .readWrite].contains(part.kind) {
            let bounds: [[UInt8]] = [part.key, part.rangeEnd]
            kinds[bounds] = kinds[bounds, default: part.kind] == part.kind ? part.kind : .readWrite
        }
        let permissions: [Permission] = kinds.sorted { $0.key.lexicographicallyPrecedes($1.key, by: precedes) }
            .map { Permission(kind: $0.value, key: $0.key[0], rangeEnd: $0.key[1]) }
        roles.append(RoleRecord(name: role.name, permissions: permissions))
    }

    private static func forEach(
        in bucket: BackendBucket, of version: ReadTransaction, _ body: (_ value: [UInt8]) throws -> Void
    ) throws {
        guard var cursor = try version.bucket(bucket.nameBytes)?.cursor() else { return }
        var hasItem: Bool = try cursor.first()
        while hasItem {
            try body(cursor.value)
            hasItem = try cursor.next()
        }
    }

    /// Quotes names for a message, and escapes their control characters.
    private static func list(_ names: [[UInt8]]) -> String {
        names.map { String(decoding: $0, as: UTF8.self).debugDescription }.joined(separator: ", ")
    }
}

extension Permission {
    /// Returns the permission for those of its keys that are the tenant's, or nil if none is.
    fileprivate func part(in tenant: Tenant) -> Permission? {
        if rangeEnd.isEmpty { return key.starts(with: tenant.prefix) ? self : nil }
        let range: KeyRange = KeyRange(key: key, rangeEnd: rangeEnd)
        let start: [UInt8] = precedes(range.start, tenant.prefix) ? tenant.prefix : range.start
        let end: [UInt8] = range.end.flatMap { precedes($0, tenant.prefixEnd) ? $0 : nil } ?? tenant.prefixEnd
        return precedes(start, end) ? Permission(kind: kind, key: start, rangeEnd: end) : nil
    }

    fileprivate func isInside(_ tenant: Tenant) -> Bool { part(in: tenant) == self }
}
