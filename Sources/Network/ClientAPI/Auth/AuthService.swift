internal import FoundationEssentials
internal import Logging
internal import MartletAuth
internal import MartletEtcdProto
internal import MartletMemberCore
internal import SwiftProtobuf

/// The calls of `etcdserverpb.Auth` that need more than one request to the member, because passwords are hashed and
/// checked in between.
struct AuthService {
    private static let tokenLetters = Array("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ")
    private static let tokenLength = 16

    let member: LocalMember
    let tokens: Authentication.Tokens
    let passwords: PasswordWorkers
    let logger: Logger

    /// Checks a user's password against the stored hash, which is read linearizably, and issues a token.
    func authenticate(_ message: [UInt8]) async throws -> [UInt8] {
        let request = try AuthRequests.decode(Etcdserverpb_AuthenticateRequest.self, message)
        while true {
            let account: Account
            do { account = try await check(request) } catch {
                // Only wrong credentials are logged. Other failures, such as a timeout, say nothing about them.
                if let reason = error as? EtcdError, reason == .authFailed || reason == .noPasswordUser {
                    logger.warning("invalid authentication was requested", metadata: ["user": "\(request.name)"])
                }
                throw error
            }
            var response = Etcdserverpb_AuthenticateResponse()
            switch tokens {
            case .signed(let tokens):
                response.token = try tokens.sign(
                    user: request.name, revision: account.revision, password: account.password)
            case .simple:
                let prefix = String((0..<Self.tokenLength).compactMap { _ in Self.tokenLetters.randomElement() })
                let command = AuthenticateCommand(user: Array(request.name.utf8), tokenPrefix: prefix)
                response = try await Etcdserverpb_AuthenticateResponse(
                    serializedBytes: member.auth(.authenticate(command)))
            }
            // The user's password may have been changed while it was being checked. So repeat the login if the auth
            // revision has moved.
            let status = try await Etcdserverpb_AuthStatusResponse(serializedBytes: member.auth(.status))
            response.header = status.header
            if status.authRevision == account.revision { return try response.serializedBytes() }
        }
    }

    /// Returns the user's account if the request has the right password, and throws otherwise.
    private func check(_ request: Etcdserverpb_AuthenticateRequest) async throws -> Account {
        let account = try Account(await member.auth(.account(Array(request.name.utf8))))
        guard try await passwords.isRight(Array(request.password.utf8), account.password) else {
            throw EtcdError.authFailed
        }
        return account
    }

    /// Hashes a new user's password and adds the user. The member removes the clear-text password before it proposes
    /// the request, unless its cluster needs the clear text.
    func addUser(_ message: [UInt8]) async throws -> [UInt8] {
        var request = try AuthRequests.decode(Etcdserverpb_AuthUserAddRequest.self, message)
        if request.options.noPassword { request.password = "" }
        request.hashedPassword = request.options.noPassword ? "" : try await hash(request.password)
        return try await member.auth(.change(.authUserAdd, request.serializedBytes()))
    }

    /// Hashes and sets a user's new password. As in etcd, an empty password leaves the user without one, unless the
    /// client sends a hash.
    func changePassword(_ message: [UInt8]) async throws -> [UInt8] {
        var request = try AuthRequests.decode(Etcdserverpb_AuthUserChangePasswordRequest.self, message)
        if !request.password.isEmpty {
            request.hashedPassword = try await hash(request.password)
        }
        return try await member.auth(.change(.authUserChangePassword, request.serializedBytes()))
    }

    /// Returns the bcrypt hash of a password in Base64, which is the form stored in the raft log.
    private func hash(_ password: String) async throws -> String {
        // Hashing is expensive, so first check that the caller is an administrator.
        _ = try await member.auth(.administrator)
        return Data(try await passwords.hash(Array(password.utf8))).base64EncodedString()
    }
}

/// Decodes the requests of `etcdserverpb.Auth` into operations for the member.
enum AuthRequests {
    /// Returns the member's operation for an auth call that needs only one request to the member.
    static func operation(_ method: Method, _ message: [UInt8]) throws -> AuthOperation {
        switch method {
        case .authEnable: .change(.authEnable, try canonical(Etcdserverpb_AuthEnableRequest.self, message))
        case .authDisable: .change(.authDisable, try canonical(Etcdserverpb_AuthDisableRequest.self, message))
        case .userDelete: .change(.authUserDelete, try canonical(Etcdserverpb_AuthUserDeleteRequest.self, message))
        case .userGrantRole:
            .change(.authUserGrantRole, try canonical(Etcdserverpb_AuthUserGrantRoleRequest.self, message))
        case .userRevokeRole:
            .change(.authUserRevokeRole, try canonical(Etcdserverpb_AuthUserRevokeRoleRequest.self, message))
        case .roleAdd: .change(.authRoleAdd, try canonical(Etcdserverpb_AuthRoleAddRequest.self, message))
        case .roleDelete: .change(.authRoleDelete, try canonical(Etcdserverpb_AuthRoleDeleteRequest.self, message))
        case .roleGrantPermission:
            .change(.authRoleGrantPermission, try canonical(Etcdserverpb_AuthRoleGrantPermissionRequest.self, message))
        case .roleRevokePermission:
            .change(
                .authRoleRevokePermission, try canonical(Etcdserverpb_AuthRoleRevokePermissionRequest.self, message))
        case .authStatus: try empty(Etcdserverpb_AuthStatusRequest.self, message, .status)
        case .userList: try empty(Etcdserverpb_AuthUserListRequest.self, message, .users)
        case .roleList: try empty(Etcdserverpb_AuthRoleListRequest.self, message, .roles)
        case .userGet: .user(Array(try decode(Etcdserverpb_AuthUserGetRequest.self, message).name.utf8))
        case .roleGet: .role(Array(try decode(Etcdserverpb_AuthRoleGetRequest.self, message).role.utf8))
        default: preconditionFailure("\(method) needs more than one request about users")
        }
    }

    /// Decodes a request and drops its unknown fields, so that the raft log gets the same fields as with etcd.
    static func decode<Request: Message>(_ type: Request.Type, _ message: [UInt8]) throws -> Request {
        var options = BinaryDecodingOptions()
        options.discardUnknownFields = true
        return try Request(serializedBytes: message, options: options)
    }

    private static func canonical<Request: Message>(_ type: Request.Type, _ message: [UInt8]) throws -> [UInt8] {
        try decode(type, message).serializedBytes()
    }

    private static func empty<Request: Message>(
        _ type: Request.Type, _ message: [UInt8], _ operation: AuthOperation
    ) throws -> AuthOperation {
        _ = try decode(type, message)
        return operation
    }
}
