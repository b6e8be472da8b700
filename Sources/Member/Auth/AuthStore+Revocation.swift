package import MartletEtcdProto
package import MartletMVCC

// These checks make a revocation of rights take effect. They run only on the member that receives a request, and never
// while an entry is applied, so that the member's state stays equal to that of an etcd in the same cluster.
extension AuthStore {
    /// Checks that the client's user has not changed since the client logged in. etcd lets some calls pass at any auth
    /// revision.
    package func checkLogin(_ identity: ClientIdentity) throws(EtcdError) {
        guard isEnabled, identity.revision < revision, !identity.user.isEmpty else { return }
        guard identity.revision >= lastChange(ofUser: identity.user) else { throw .oldAuthRevision }
    }

    /// Whether a client that was permitted to read these ranges as `identity` may still read them.
    /// - Parameter identity: the client's identity at the first check, which is anonymous if authentication was off.
    package mutating func stillPermitsReads(_ identity: ClientIdentity, of ranges: @autoclosure () -> [KeyRange])
        -> Bool
    {
        guard isEnabled else { return true }
        guard identity != .anonymous, renewed(identity).revision >= revision else { return ranges().isEmpty }
        guard lastChange(ofRightsOf: identity.user) > identity.revision else { return true }
        return ranges().allSatisfy(rights(of: identity.user).mayRead)
    }

    /// Refuses a change that would succeed without having the effect that its client asks for.
    package func checkEffect(of request: AuthRequest) throws(EtcdError) {
        switch request {
        case .grantPermission(let name, let wanted?):
            if let role = role(name) { try checkNarrowing(to: wanted, in: role) }
        case .changePassword(let name, let secret):
            // Applying the change would discard the password.
            if user(name)?.hasNoPassword == true, secret != AuthRequest.Secret() { throw .userTakesNoPassword }
        default: break
        }
    }

    /// Refuses a grant that is meant to narrow a permission, but would leave the wider permission in the role.
    private func checkNarrowing(to wanted: Permission, in role: RoleRecord) throws(EtcdError) {
        let replaced: Int? = role.permissionReplaced(by: wanted)
        for position in role.positions(of: wanted.key) where position != replaced {
            let held = role.permissions[position]
            guard held.rangeEnd == wanted.rangeEnd else { continue }
            if held.kind.allowsReads && !wanted.kind.allowsReads || held.kind.allowsWrites && !wanted.kind.allowsWrites
            {
                throw .permissionNotNarrowed
            }
        }
    }
}
