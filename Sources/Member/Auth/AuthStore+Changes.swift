internal import Base
public import MartletBackend
public import MartletEtcdProto

/// The rules for changes of users and roles that differ between releases of etcd.
public struct AuthRules: Sendable, Equatable {
    /// Whether a log entry without a password leaves its user unable to log in by password, as it does since etcd 3.5.
    /// Before 3.5 such an entry set the empty password.
    public var emptyPasswordIsNone: Bool
    /// Whether a permission for a range that contains no key is refused, as it is since etcd 3.6.
    public var refusesEmptyRanges: Bool

    public init(emptyPasswordIsNone: Bool = true, refusesEmptyRanges: Bool = true) {
        self.emptyPasswordIsNone = emptyPasswordIsNone
        self.refusesEmptyRanges = refusesEmptyRanges
    }
}

// These methods change users and roles, and refuse requests by etcd's rules. A refused request changes nothing.
extension AuthStore {
    /// Applies a change from the log.
    /// - Parameters:
    ///   - rules: the rules of the cluster version, so that all members apply the same.
    ///   - salt: 16 bytes, used if the entry holds a password in clear; the same on every member.
    ///   - hash: computes the stored form of such a password.
    public mutating func apply(
        _ request: AuthRequest, storingIn backend: BufferedBackend, rules: AuthRules = AuthRules(),
        salt: @autoclosure () -> [UInt8], hash: PasswordHash
    ) throws(EtcdError) {
        switch request {
        case .enable: try enable(backend)
        case .disable:
            guard isEnabled else { return }
            tokens.removeAll()
            setEnabled(false, in: backend)
            raiseRevision(backend)
        case .addUser(let name, let secret, let hasNoPassword):
            guard !name.isEmpty else { throw .userEmpty }
            guard user(name) == nil else { throw .userExists }
            let password = hasNoPassword ? [] : try stored(secret, rules, salt(), hash)
            store(UserRecord(name: name, password: password, hasNoPassword: hasNoPassword), in: backend)
            raiseRevision(backend)
        case .deleteUser(let name):
            if isEnabled, name == Self.rootUser { throw .invalidAuthManagement }
            guard user(name) != nil else { throw .userNotFound }
            removeUser(name, from: backend)
            tokens.removeAll(of: name)
            raiseRevision(backend)
        case .changePassword(let name, let secret):
            guard var user = user(name) else { throw .userNotFound }
            user.password = user.hasNoPassword ? [] : try stored(secret, rules, salt(), hash)
            store(user, in: backend)
            tokens.removeAll(of: name)
            raiseRevision(backend)
        case .grantRole(let name, let role): try grant(role, to: name, backend)
        case .revokeRole(let name, let role):
            if isEnabled, name == Self.rootUser, role == Self.rootRole { throw .invalidAuthManagement }
            guard var user = user(name) else { throw .userNotFound }
            guard let position = user.roles.firstIndex(of: role) else { throw .roleNotGranted }
            user.roles.remove(at: position)
            store(user, in: backend)
            raiseRevision(backend)
        case .addRole(let name):
            guard !name.isEmpty else { throw .roleEmpty }
            guard role(name) == nil else { throw .roleExists }
            store(RoleRecord(name: name), in: backend)
            raiseRevision(backend)
        case .deleteRole(let name): try deleteRole(name, backend)
        case .grantPermission(let role, let permission): try grant(permission, to: role, rules, backend)
        case .revokePermission(let name, let key, let rangeEnd):
            guard let isGranted = role(name)?.hasPermission(key: key, rangeEnd: rangeEnd) else { throw .roleNotFound }
            guard isGranted else { throw .permissionNotGranted }
            updateRole(name, in: backend) { $0.revoke(key: key, rangeEnd: rangeEnd) }
            raiseRevision(backend)
        }
    }

    private mutating func enable(_ backend: BufferedBackend) throws(EtcdError) {
        guard !isEnabled else { return }
        guard let root = user(Self.rootUser) else { throw .rootUserMissing }
        guard root.roles.contains(Self.rootRole) else { throw .rootRoleMissing }
        setEnabled(true, in: backend)
    }

    /// The stored form of a password: the hash in the entry, or the hash of the clear text in an entry of a version
    /// before 3.5.
    /// - Throws: `noPasswordUser` for an invalid password, as in etcd.
    private func stored(
        _ secret: AuthRequest.Secret, _ rules: AuthRules, _ salt: [UInt8], _ hash: PasswordHash
    ) throws(EtcdError) -> [UInt8] {
        if secret.hashed.isEmpty {
            if secret.clear.isEmpty, rules.emptyPasswordIsNone { return [] }
            guard let password = hash(secret.clear, salt) else { throw .noPasswordUser }
            return password
        }
        guard let password = Base64.decodeWholeGroups(secret.hashed) else { throw .noPasswordUser }
        return password
    }

    private mutating func grant(_ role: [UInt8], to name: [UInt8], _ backend: BufferedBackend) throws(EtcdError) {
        guard var user = user(name) else { throw .userNotFound }
        // The role `root` works without a record of its own.
        if role != Self.rootRole, self.role(role) == nil { throw .roleNotFound }
        if user.roles.contains(role) { return }
        user.roles.append(role)
        user.roles.sort(by: precedes)
        store(user, in: backend)
        raiseRevision(backend)
    }

    private mutating func deleteRole(_ name: [UInt8], _ backend: BufferedBackend) throws(EtcdError) {
        if isEnabled, name == Self.rootRole { throw .invalidAuthManagement }
        guard role(name) != nil else { throw .roleNotFound }
        removeRole(name, from: backend)
        for var user in holders(of: name) {
            guard let position = user.roles.firstIndex(of: name) else { continue }
            user.roles.remove(at: position)
            store(user, in: backend)
        }
        raiseRevision(backend)
    }

    private mutating func grant(
        _ permission: Permission?, to name: [UInt8], _ rules: AuthRules, _ backend: BufferedBackend
    ) throws(EtcdError) {
        guard let permission else { throw .permissionNotGiven }
        if rules.refusesEmptyRanges, !permission.holdsKeys { throw .invalidAuthManagement }
        guard role(name) != nil else { throw .roleNotFound }
        updateRole(name, in: backend) { $0.grant(permission) }
        raiseRevision(backend)
    }

    /// Applies a login whose password was verified by the member that received the request.
    /// - Parameters:
    ///   - tokenPrefix: random letters from that member; empty if the cluster uses signed tokens.
    ///   - index: the index of the login's log entry.
    ///   - form: the form of the token that is returned. Both forms are accepted afterwards.
    /// - Returns: the simple token, which every member accepts from now on.
    public mutating func authenticate(
        _ name: [UInt8], tokenPrefix: String, index: UInt64, form: SimpleTokens.Form = .ownIndex
    ) throws(EtcdError) -> String {
        guard isEnabled else { throw .authNotEnabled }
        guard let user = user(name), !user.hasNoPassword else { throw .authFailed }
        if tokenPrefix.isEmpty { return "" }
        return tokens.assign(prefix: tokenPrefix, index: index, to: name, form: form)
    }
}
