public import MartletAuth
public import MartletEtcdProto
internal import MartletMVCC

/// Requests of the Auth service to a member.
public enum AuthOperation: Sendable {
    public typealias Change = InternalRequest.Kind

    /// Changes users or roles, or turns authentication on or off. The payload is the API's request of that kind,
    /// encoded as etcd encodes it, without plaintext passwords. The response is the API's response of that kind.
    case change(Change, [UInt8])
    /// Reads whether authentication is on. The response is an `AuthStatusResponse`.
    case status
    /// Lists the users. The response is an `AuthUserListResponse`.
    case users
    /// Reads the user with this name. The response is an `AuthUserGetResponse`.
    case user([UInt8])
    /// Lists the roles. The response is an `AuthRoleListResponse`.
    case roles
    /// Reads the role with this name. The response is an `AuthRoleGetResponse`.
    case role([UInt8])
    /// Checks that the client is an administrator, before the server does expensive work for it. The response is empty.
    case administrator
    /// Checks that the client is an administrator according to this member's own state, which needs no quorum.
    case localAdministrator
    /// Checks that the client may write this key according to this member's own state. The response is empty.
    case writer([UInt8])
    /// Returns the encoded ``RootSetup``. Clients never see it.
    case rootSetup
    /// Returns the name of the client's user according to this member's state, or nothing while authentication is off.
    case userName
    /// Returns the client's encoded ``ClientIdentity`` if its credentials are current. The identity is anonymous while
    /// authentication is off.
    case identity
    /// Returns the encoded ``VisibleTenants`` of the client from this member's own state, which needs no quorum.
    case visibleTenants
    /// Returns the encoded ``Account`` against which the server checks a user's password. Clients never see it.
    case account([UInt8])
    /// Issues a token for a user whose password was correct. The response is an `AuthenticateResponse`.
    case authenticate(AuthenticateCommand)
}

/// The data that the server checks a login against. It never leaves the process.
public struct Account: Sendable, Equatable {
    /// The bcrypt hash of the password, as text. It is empty if no password is accepted.
    public var password: [UInt8]
    /// The revision of users and roles at which the password was read.
    public var revision: UInt64

    init(password: [UInt8], revision: UInt64) {
        self.password = password
        self.revision = revision
    }

    public init(_ bytes: [UInt8]) throws(WireError) {
        let message = try WireMessage(bytes)
        self.init(password: try message.byteString(1), revision: try message.unsigned(2))
    }

    func append(to out: inout [UInt8]) {
        Wire.appendBytesField(1, password, to: &out)
        Wire.appendVarintField(2, revision, to: &out)
    }
}

extension ClientIdentity {
    /// Reads the response to ``AuthOperation/identity``, which never leaves the process.
    package init(encoded bytes: [UInt8]) throws(WireError) {
        let message: WireMessage = try WireMessage(bytes)
        self.init(user: try message.byteString(1), revision: try message.unsigned(2))
    }

    package var encoded: [UInt8] {
        var out: [UInt8] = []
        Wire.appendBytesField(1, user, to: &out)
        Wire.appendVarintField(2, revision, to: &out)
        return out
    }
}

extension AuthOperation {
    /// Checks that a client may perform this operation.
    /// - Throws: The error for the client if it may not.
    func authorize(_ identity: ClientIdentity, in auth: inout AuthStore) throws(EtcdError) {
        assert(auth.isEnabled, "without authentication every client has all rights")
        switch self {
        case .change, .users, .roles, .administrator, .localAdministrator, .rootSetup:
            try auth.checkAdministrator(identity)
        case .writer(let key): try auth.checkWrite(identity, KeyRange(key: key, rangeEnd: []))
        case .user(let name):
            if !name.isEmpty, name == identity.user { return }
            try auth.checkAdministrator(identity)
        case .role(let name):
            if auth.user(identity.user)?.roles.contains(name) ?? false { return }
            try auth.checkAdministrator(identity)
        case .identity, .visibleTenants: try auth.checkIdentity(identity)
        case .status, .account, .authenticate, .userName: break
        }
    }

    /// Appends the response to a read, without a header.
    func answer(from auth: AuthStore, to out: inout [UInt8]) throws(EtcdError) {
        switch self {
        case .change, .authenticate: preconditionFailure("a change is not answered without a log entry")
        case .administrator, .localAdministrator, .writer, .userName, .identity, .visibleTenants: break
        case .rootSetup: RootSetup(auth).append(to: &out)
        case .status:
            if auth.isEnabled { Wire.appendVarintField(2, 1, to: &out) }
            Wire.appendVarintField(3, auth.revision, to: &out)
        case .users:
            for user in auth.allUsers { Wire.appendBytesField(2, user.name, to: &out) }
        case .user(let name):
            guard let user = auth.user(name) else { throw .userNotFound }
            for role in user.roles { Wire.appendBytesField(2, role, to: &out) }
        case .roles:
            for role in auth.allRoles { Wire.appendBytesField(2, role.name, to: &out) }
        case .role(let name):
            guard let role = auth.role(name) else { throw .roleNotFound }
            let permissions = name == AuthStore.rootRole ? [.everything] : role.permissions
            for permission in permissions { Wire.appendBytesField(2, permission.encoded, to: &out) }
        case .account(let name):
            guard auth.isEnabled else { throw .authNotEnabled }
            guard let user = auth.user(name) else { throw .authFailed }
            guard !user.hasNoPassword else { throw .noPasswordUser }
            Account(password: user.password, revision: auth.revision).append(to: &out)
        }
    }

    /// Whether the response to a client starts with the member's header.
    var hasHeader: Bool {
        switch self {
        case .administrator, .localAdministrator, .writer, .rootSetup, .userName, .identity, .visibleTenants, .account:
            false
        default: true
        }
    }
}
