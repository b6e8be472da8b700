package import MartletEtcdProto
package import MartletMVCC

// The checks that make a revocation take effect. Only the member that receives a request makes them, and never when it
// applies an entry, so that it stays equal to an etcd in its cluster.
extension AuthStore {
    /// Checks that a login is no older than the last change of its own user. etcd lets some calls pass at any revision.
    package func checkLogin(_ identity: ClientIdentity) throws(EtcdError) {
        guard isEnabled, identity.revision < revision, !identity.user.isEmpty else { return }
        guard identity.revision >= lastChange(ofUser: identity.user) else { throw .oldAuthRevision }
    }

    /// Whether a client that was permitted to read these ranges as `identity` may go on.
    /// - Parameter identity: anonymous if authentication was off then.
    package mutating func stillPermitsReads(_ identity: ClientIdentity, of ranges: @autoclosure () -> [KeyRange])
        -> Bool
    {
        guard isEnabled else { return true }
        guard identity != .anonymous, renewed(identity).revision >= revision else { return ranges().isEmpty }
        guard lastChange(ofRightsOf: identity.user) > identity.revision else { return true }
        return ranges().allSatisfy(rights(of: identity.user).mayRead)
    }

    /// Refuses a grant that is to narrow a permission, and would leave the wider one in the role.
    package func checkEffect(of request: AuthRequest) throws(EtcdError) {
        guard case .grantPermission(let name, let wanted?) = request, let role = role(name) else { return }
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
