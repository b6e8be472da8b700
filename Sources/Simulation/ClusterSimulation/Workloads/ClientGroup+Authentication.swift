internal import MartletAuth
internal import MartletEtcdProto
internal import MartletMemberCore
internal import SwiftProtobuf

extension ClientGroup {
    /// Adds `root` and a user with a role that has no permissions, and turns authentication on.
    /// - Parameter done: called when authentication is on, unless the group stops first.
    func enableAuthentication(user: String, role: String, _ done: @escaping () -> Void) {
        let pairs: [(user: String, role: String)] = [("root", "root"), (user, role)]
        let users: [ClientRequest.Body] = pairs.map { pair in
            Requests.change(
                .authUserAdd,
                Etcdserverpb_AuthUserAddRequest.with {
                    $0.name = pair.user
                    $0.options.noPassword = true
                })
        }
        let roles: [ClientRequest.Body] = pairs.map { pair in
            Requests.change(.authRoleAdd, Etcdserverpb_AuthRoleAddRequest.with { $0.name = pair.role })
        }
        let grants: [ClientRequest.Body] = pairs.map { pair in
            Requests.change(
                .authUserGrantRole,
                Etcdserverpb_AuthUserGrantRoleRequest.with {
                    $0.user = pair.user
                    $0.role = pair.role
                })
        }
        perform(users + roles + grants + [Requests.change(.authEnable, Etcdserverpb_AuthEnableRequest())], done)
    }

    /// Sends the requests one after the other, and retries each until it succeeds. "User exists" and "role exists"
    /// count as success, because an earlier attempt may have been applied.
    /// - Parameter done: called after the last request, unless the group stops first.
    func perform(_ steps: [ClientRequest.Body], _ done: @escaping () -> Void) {
        guard let next = steps.first else { return done() }
        call(next, timeout: .seconds(2)) { [unowned self] result in
            switch result {
            case .success, .failure(.refused(.userExists)), .failure(.refused(.roleExists)):
                perform(Array(steps.dropFirst()), done)
            case .failure: wait(.milliseconds(100)) { [unowned self] in if !isStopped { perform(steps, done) } }
            }
        }
    }
}

extension Requests {
    static func change(_ kind: AuthOperation.Change, _ message: some Message) -> ClientRequest.Body {
        .auth(.change(kind, encoded(message)))
    }
}
