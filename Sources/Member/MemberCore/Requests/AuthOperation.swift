public import MartletAuth
public import MartletEtcdProto
internal import MartletMVCC

/// Requests of the Auth service to a member.
public enum AuthOperation: Sendable {
    public typealias Change = InternalRequest.Kind

    /// A change of users, roles or the switch: the API's message of that kind, encoded as etcd encodes it, without
    /// plaintext passwords. The response is that kind's message.
    case change(Change, [UInt8])
    /// `AuthStatusResponse`.
    case status
    /// `AuthUserListResponse`.
    case users
    /// `AuthUserGetResponse`.
    case user([UInt8])
    /// `AuthRoleListResponse`.
    case roles
    /// `AuthRoleGetResponse`.
    case role([UInt8])
    /// Checks that the client is an administrator, before the server does expensive work for it. The response is empty.
    case administrator
    /// The same by this member's state, so that it needs no quorum.
    case localAdministrator
    /// The name of the client's user, by this member's state; empty while authentication is off.
    case userName
    /// The client's ``ClientIdentity``, encoded, if its credentials are current; anonymous while authentication is off.
    case identity
    /// The data to check a user's password against, for the server itself: an encoded ``Account``.
    case account([UInt8])
    /// A token for a user whose password was correct. The response is `AuthenticateResponse`.
    case authenticate(AuthenticateCommand)
}

/// The data that the server checks a login against. It never leaves the process.
public struct Account: Sendable, Equatable {
    /// bcrypt text; empty when no password is accepted.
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
    /// - Throws: the reason why this client may not send the request.
    func authorize(_ identity: ClientIdentity, in auth: inout AuthStore) throws(EtcdError) {
        assert(auth.isEnabled, "without authentication every client has all rights")
        switch self {
        case .change, .users, .roles, .administrator, .localAdministrator: try auth.checkAdministrator(identity)
        case .user(let name):
            if !name.isEmpty, name == identity.user { return }
            try auth.checkAdministrator(identity)
        case .role(let name):
            if auth.user(identity.user)?.roles.contains(name) ?? false { return }
            try auth.checkAdministrator(identity)
        case .identity: try auth.checkIdentity(identity)
        case .status, .account, .authenticate, .userName: break
        }
    }

    /// Appends the response to a read, without a header.
    func answer(from auth: AuthStore, to out: inout [UInt8]) throws(EtcdError) {
        switch self {
        case .change, .authenticate: preconditionFailure("a change is not answered without a log entry")
        case .administrator, .localAdministrator, .userName, .identity: break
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
        case .administrator, .localAdministrator, .userName, .identity, .account: false
        default: true
        }
    }
}
