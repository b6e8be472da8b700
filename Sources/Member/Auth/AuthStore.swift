internal import Base
public import MartletBackend
internal import MartletEtcdProto
public import MartletMVCC

/// Computes the stored form, bcrypt text, of a clear-text password in an old log entry.
/// - Parameters:
///   - password: clear text; may be empty.
///   - salt: 16 bytes.
/// - Returns: nil if it cannot be hashed.
public typealias PasswordHash = @Sendable (_ password: [UInt8], _ salt: [UInt8]) -> [UInt8]?

/// Users, roles, and whether authentication is enabled: the buckets `auth`, `authUsers` and `authRoles` in memory. A
/// change is written to the backend together with its entry.
///
/// Invariants: (1) memory and backend hold the same records; (2) the revision never falls, and rises by one with each
/// change of a user or a role and when authentication is switched off.
public struct AuthStore: Sendable {
    public private(set) var isEnabled = false
    /// The auth revision, which counts the changes from 1. A request that was checked at an older revision is refused.
    public private(set) var revision: UInt64 = 0
    private var users: [[UInt8]: UserRecord] = [:]
    private var roles: [[UInt8]: RoleRecord] = [:]
    /// The names of the users who have each role.
    private var holders: [[UInt8]: Set<[UInt8]>] = [:]
    /// The permissions of each user, computed on first use.
    private var rights: [[UInt8]: Rights] = [:]
    /// The revision at which each user was added or last got a new password. A user is absent if that happened before
    /// this store was loaded.
    private var passwordRevisions: [[UInt8]: UInt64] = [:]
    /// The auth revision at which each user last changed, keyed by name; `roleRevisions` is the same for roles. A name
    /// is absent if its last change happened before this store was loaded.
    private var userRevisions: [[UInt8]: UInt64] = [:]
    private var roleRevisions: [[UInt8]: UInt64] = [:]
    /// The auth revision when this store was loaded, which is an upper bound for the revision of any earlier change.
    private var startRevision: UInt64 = 0
    /// Whether authentication has been enabled at any time since the member started.
    package private(set) var hasBeenEnabled: Bool = false
    /// Whether the backend has the key `authEnabled`, which is first written when authentication is first enabled.
    package private(set) var hasStoredSwitch: Bool = false
    /// The valid simple tokens, which exist only in memory.
    public internal(set) var tokens = SimpleTokens()

    public static let rootUser = Array("root".utf8)
    public static let rootRole = Array("root".utf8)
    private static let enabledKey = Array("authEnabled".utf8)
    private static let revisionKey = Array("authRevision".utf8)

    /// Reads the users and roles of a backend; writes the first revision to a new one, as etcd does. O(users + roles).
    public init(_ backend: BufferedBackend) throws(StoreError) {
        do throws(BackendError) { try read(backend) } catch { throw .backend(error) }
        if revision == 0 { raiseRevision(backend) }
        startRevision = revision
        hasBeenEnabled = isEnabled
    }

    private mutating func read(_ backend: BufferedBackend) throws(BackendError) {
        for row in try backend.items(in: .authUsers) {
            let user = try Self.decode(row, "authUsers") { bytes throws(WireError) in try UserRecord(decoding: bytes) }
            try Self.check(user.name, of: row, "authUsers")
            setUser(row.key, to: user)
        }
        for row in try backend.items(in: .authRoles) {
            let role = try Self.decode(row, "authRoles") { bytes throws(WireError) in try RoleRecord(decoding: bytes) }
            try Self.check(role.name, of: row, "authRoles")
            roles[row.key] = role
        }
        for row in try backend.items(in: .auth) {
            if row.key == Self.enabledKey {
                isEnabled = row.value == [1]
                hasStoredSwitch = true
            }
            if row.key == Self.revisionKey {
                guard row.value.count == 8 else {
                    throw .malformedRow(bucket: "auth", key: row.key, reason: "not 8 bytes")
                }
                revision = UInt64(bigEndianBytes: row.value)
                guard revision < 1 << 62 else {
                    throw .malformedRow(bucket: "auth", key: row.key, reason: "revision \(revision)")
                }
            }
        }
    }

    private static func decode<Record>(
        _ row: (key: [UInt8], value: [UInt8]), _ bucket: String, _ body: ([UInt8]) throws(WireError) -> Record
    ) throws(BackendError) -> Record {
        do throws(WireError) { return try body(row.value) } catch {
            throw .malformedRow(bucket: bucket, key: row.key, reason: "\(error)")
        }
    }

    /// Checks that a record is stored under its own name, because later changes write it under that name.
    private static func check(
        _ name: [UInt8], of row: (key: [UInt8], value: [UInt8]), _ bucket: String
    ) throws(BackendError) {
        guard name == row.key else {
            throw .malformedRow(bucket: bucket, key: row.key, reason: "holds the record of another name")
        }
    }

    /// Takes over the tokens of `former`, the store that this one replaces. A token is dropped if its user has since
    /// been deleted or got another password, or if authentication is now disabled.
    public mutating func inheritTokens(of former: AuthStore) {
        // Authentication may have been enabled and disabled again by log entries that `former` never applied.
        hasBeenEnabled = hasBeenEnabled || former.hasBeenEnabled || hasStoredSwitch && !former.hasStoredSwitch
        for (name, user) in users {
            passwordRevisions[name] =
                user.password == former.users[name]?.password ? former.passwordRevisions[name] : revision
            if user == former.users[name] { userRevisions[name] = former.lastChange(ofUser: name) }
        }
        guard isEnabled else { return }
        var kept = former.tokens
        kept.removeAll { name in users[name].map { $0.password == former.users[name]?.password } ?? false }
        tokens = kept
    }

    /// A copy of the store without its tokens, for another thread. If the copy shared the tokens, each use of a token
    /// would copy the whole table.
    package var withoutTokens: AuthStore {
        var copy: AuthStore = self
        copy.tokens = SimpleTokens()
        return copy
    }

    /// Returns the latest auth revision at which a user may have been added or deleted, or at which the user's password
    /// or list of roles may have changed.
    func lastChange(ofUser name: [UInt8]) -> UInt64 {
        users[name] == nil ? revision : userRevisions[name] ?? startRevision
    }

    /// Returns the latest revision at which a user, or any of the user's roles, may have changed.
    func lastChange(ofRightsOf name: [UInt8]) -> UInt64 {
        (users[name]?.roles ?? []).reduce(lastChange(ofUser: name)) { max($0, roleRevisions[$1] ?? startRevision) }
    }

    /// Returns `identity` with the current auth revision, to recheck a request that has already passed once. Only the
    /// user's current rights then count. Returns `identity` unchanged if the user has been deleted or has another
    /// password.
    package func renewed(_ identity: ClientIdentity) -> ClientIdentity {
        guard identity.revision < revision, users[identity.user] != nil,
            identity.revision >= passwordRevisions[identity.user] ?? 0
        else { return identity }
        return ClientIdentity(user: identity.user, revision: revision)
    }

    // MARK: Looking up

    public func user(_ name: [UInt8]) -> UserRecord? { users[name] }
    public func role(_ name: [UInt8]) -> RoleRecord? { roles[name] }
    /// All users, ascending by name. O(n log n).
    public var allUsers: [UserRecord] { users.values.sorted { precedes($0.name, $1.name) } }
    /// All roles, ascending by name. O(n log n).
    public var allRoles: [RoleRecord] { roles.values.sorted { precedes($0.name, $1.name) } }

    /// The permissions of a user: all with the role `root`, none if there is no such user.
    mutating func rights(of name: [UInt8]) -> Rights {
        if let known = rights[name] { return known }
        guard let user = users[name] else { return Rights() }
        let made = Rights(
            isRoot: user.roles.contains(Self.rootRole), permissions: user.roles.flatMap { roles[$0]?.permissions ?? [] }
        )
        rights[name] = made
        return made
    }

    /// The users who have a role, ascending by name. O(h log h) for h of them.
    func holders(of role: [UInt8]) -> [UserRecord] {
        holders[role, default: []].sorted(by: precedes).compactMap { users[$0] }
    }

    // MARK: Writing, for the changes

    private mutating func setUser(_ name: [UInt8], to user: UserRecord?) {
        for role in users[name]?.roles ?? [] {
            holders[role]?.remove(name)
            if holders[role]?.isEmpty == true { holders[role] = nil }
        }
        users[name] = user
        for role in user?.roles ?? [] { holders[role, default: []].insert(name) }
    }

    mutating func store(_ user: UserRecord, in backend: BufferedBackend) {
        if users[user.name]?.password != user.password { passwordRevisions[user.name] = revision + 1 }
        userRevisions[user.name] = revision + 1
        setUser(user.name, to: user)
        backend.put(user.name, user.encoded, in: .authUsers)
    }

    mutating func store(_ role: RoleRecord, in backend: BufferedBackend) {
        roleRevisions[role.name] = revision + 1
        roles[role.name] = role
        backend.put(role.name, in: .authRoles, estimatedBytes: role.estimatedBytes) { role.encoded }
    }

    /// Changes an existing role without copying or encoding its permissions, of which it may have thousands.
    mutating func updateRole(_ name: [UInt8], in backend: BufferedBackend, _ change: (inout RoleRecord) -> Void) {
        guard var role = roles.removeValue(forKey: name) else { preconditionFailure("a missing role is changed") }
        // Drop any uncommitted put of the role first: it shares the array of permissions, which the change would then
        // have to copy.
        backend.delete(name, in: .authRoles)
        change(&role)
        store(role, in: backend)
    }

    mutating func removeUser(_ name: [UInt8], from backend: BufferedBackend) {
        setUser(name, to: nil)
        passwordRevisions[name] = nil
        userRevisions[name] = nil
        backend.delete(name, in: .authUsers)
    }

    mutating func removeRole(_ name: [UInt8], from backend: BufferedBackend) {
        roles[name] = nil
        roleRevisions[name] = nil
        backend.delete(name, in: .authRoles)
    }

    mutating func setEnabled(_ enabled: Bool, in backend: BufferedBackend) {
        isEnabled = enabled
        hasStoredSwitch = true
        if enabled { hasBeenEnabled = true }
        backend.put(Self.enabledKey, [enabled ? 1 : 0], in: .auth)
        rights.removeAll()
    }

    mutating func raiseRevision(_ backend: BufferedBackend) {
        revision += 1
        rights.removeAll()
        backend.put(Self.revisionKey, revision.bigEndianBytes, in: .auth)
    }
}
