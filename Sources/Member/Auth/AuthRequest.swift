public import MartletEtcdProto

/// A change of users and roles, decoded from a log entry. Each case matches a request message of etcd's Auth API.
public enum AuthRequest: Sendable, Equatable {
    case enable
    case disable
    case addUser(name: [UInt8], Secret, hasNoPassword: Bool)
    case deleteUser([UInt8])
    case changePassword(name: [UInt8], Secret)
    case grantRole(user: [UInt8], role: [UInt8])
    case revokeRole(user: [UInt8], role: [UInt8])
    case addRole([UInt8])
    case deleteRole([UInt8])
    case grantPermission(role: [UInt8], Permission?)
    case revokePermission(role: [UInt8], key: [UInt8], rangeEnd: [UInt8])

    /// A password in a log entry. Members since 3.5 log its bcrypt text in Base64; older ones logged the clear text.
    public struct Secret: Sendable, Equatable {
        public var clear: [UInt8] = []
        public var hashed: [UInt8] = []

        public init(clear: [UInt8] = [], hashed: [UInt8] = []) {
            self.clear = clear
            self.hashed = hashed
        }
    }

    /// Whether the request carries no password hash where one is needed, so that applying it requires bcrypt.
    public var holdsClearPassword: Bool {
        switch self {
        case .addUser(_, let secret, let hasNoPassword): !hasNoPassword && secret.hashed.isEmpty
        case .changePassword(_, let secret): secret.hashed.isEmpty
        default: false
        }
    }

    /// Refuses to grant a permission for a range that contains no key. Members would disagree about such a grant,
    /// because etcd before 3.6 stores it and later versions do not.
    public func checkBeforeProposal() throws(EtcdError) {
        if case .grantPermission(_, let permission?) = self, !permission.holdsKeys { throw .invalidAuthManagement }
    }

    /// The kind of message.
    public enum Kind: Sendable {
        case enable
        case disable
        case addUser
        case deleteUser
        case changePassword
        case grantRole
        case revokeRole
        case addRole
        case deleteRole
        case grantPermission
        case revokePermission

        /// Converts the kind of a log entry's request. Fails for requests that do not change users or roles.
        public init?(_ kind: InternalRequest.Kind) {
            switch kind {
            case .authEnable: self = .enable
            case .authDisable: self = .disable
            case .authUserAdd: self = .addUser
            case .authUserDelete: self = .deleteUser
            case .authUserChangePassword: self = .changePassword
            case .authUserGrantRole: self = .grantRole
            case .authUserRevokeRole: self = .revokeRole
            case .authRoleAdd: self = .addRole
            case .authRoleDelete: self = .deleteRole
            case .authRoleGrantPermission: self = .grantPermission
            case .authRoleRevokePermission: self = .revokePermission
            default: return nil
            }
        }
    }

    /// Decodes the message at `range` of `bytes`.
    public init(_ kind: Kind, _ bytes: [UInt8], at range: Range<Int>) throws(WireError) {
        let message = try WireMessage(bytes, in: range, skipsOtherTypes: true)
        let name = try message.byteString(1)
        switch kind {
        case .enable: self = .enable
        case .disable: self = .disable
        case .addUser:
            let secret = Secret(clear: try message.byteString(2), hashed: try message.byteString(4))
            self = .addUser(name: name, secret, hasNoPassword: try message.message(3)?.bool(1) ?? false)
        case .deleteUser: self = .deleteUser(name)
        case .changePassword:
            let secret = Secret(clear: try message.byteString(2), hashed: try message.byteString(3))
            self = .changePassword(name: name, secret)
        case .grantRole: self = .grantRole(user: name, role: try message.byteString(2))
        case .revokeRole: self = .revokeRole(user: name, role: try message.byteString(2))
        case .addRole: self = .addRole(name)
        case .deleteRole: self = .deleteRole(name)
        case .grantPermission: self = .grantPermission(role: name, try message.message(2).map(Permission.init))
        case .revokePermission:
            self = .revokePermission(
                role: name, key: try message.byteString(2), rangeEnd: try message.byteString(3))
        }
    }
}

/// A login in the log: `InternalAuthenticateRequest`. The member that received the request has checked the password,
/// which is never logged.
public struct AuthenticateCommand: Sendable, Equatable {
    public var user: [UInt8]
    /// The random part of the simple token.
    public var tokenPrefix: String

    public init(user: [UInt8], tokenPrefix: String) {
        self.user = user
        self.tokenPrefix = tokenPrefix
    }

    public init(_ bytes: [UInt8], at range: Range<Int>) throws(WireError) {
        let message = try WireMessage(bytes, in: range)
        self.init(user: try message.byteString(1), tokenPrefix: try message.text(3))
    }

    public var encoded: [UInt8] {
        var out: [UInt8] = []
        if !user.isEmpty { Wire.appendBytesField(1, user, to: &out) }
        if !tokenPrefix.isEmpty { Wire.appendBytesField(3, tokenPrefix.utf8, to: &out) }
        return out
    }
}
