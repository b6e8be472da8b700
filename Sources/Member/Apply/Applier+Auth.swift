internal import Base
internal import MartletAuth
internal import MartletEtcdProto
internal import MartletMVCC
internal import MartletMembership
internal import RaftCore

// Applies requests for users, roles and permissions. An entry is checked against the permissions that hold at its
// position in the log.
extension Applier {
    /// Checks that the entry's user has the permissions that the request requires.
    func authorize(
        _ request: InternalRequest, _ kind: InternalRequest.Kind, in bytes: [UInt8], at range: Range<Int>
    ) throws(StoreError) {
        let identity = ClientIdentity(user: Array(bytes[request.user]), revision: request.authRevision)
        let leased = store.areKeys(ofLease:within:)
        do throws(EtcdError) {
            switch kind {
            case .put:
                try auth.check(
                    decoded { () throws(WireError) in try PutCommand(bytes, at: range) }, in: bytes, identity,
                    leased: leased)
            case .range:
                try auth.check(
                    decoded { () throws(WireError) in try RangeCommand(bytes, at: range) }, in: bytes, identity)
            case .deleteRange:
                try auth.check(
                    decoded { () throws(WireError) in try DeleteRangeCommand(bytes, at: range) }, in: bytes, identity)
            case .txn:
                try auth.check(
                    decoded { () throws(WireError) in try TxnCommand(bytes, at: range) }, in: bytes, identity,
                    leased: leased)
            case .leaseRevoke:
                let id = try decoded { () throws(WireError) in try leaseID(in: bytes, at: range) }
                try auth.check(keysOf: id, identity, leased: leased)
            case .authEnable, .authDisable, .authUserAdd, .authUserDelete, .authUserChangePassword,
                .authUserGrantRole, .authUserRevokeRole, .authUserList, .authRoleAdd, .authRoleDelete,
                .authRoleGrantPermission, .authRoleRevokePermission, .authRoleList:
                try auth.checkAdministrator(identity)
            case .compaction, .leaseGrant, .leaseCheckpoint, .alarm, .authenticate, .authStatus, .authUserGet,
                .authRoleGet, .clusterVersionSet, .clusterMemberAttributesSet, .downgradeInfoSet,
                .downgradeVersionTest:
                break
            }
        } catch {
            throw .rejected(error)
        }
    }

    private func decoded<Command>(_ body: () throws(WireError) -> Command) throws(EtcdError) -> Command {
        do throws(WireError) { return try body() } catch { throw EtcdError(.internal, "malformed request: \(error)") }
    }

    /// Applies a change of users and roles.
    ///
    /// A clear-text password is salted with the cluster ID and the entry's index. That salt is unique, and is the same
    /// on every member, so the members' files stay equal.
    func changeAuth(_ kind: AuthRequest.Kind, _ entry: Entry, at range: Range<Int>) throws(StoreError) {
        let request = try decoding { () throws(WireError) in try AuthRequest(kind, entry.data, at: range) }
        do throws(EtcdError) {
            try auth.apply(
                request, storingIn: backend, rules: authRules,
                salt: cluster.id.rawValue.bigEndianBytes + entry.index.rawValue.bigEndianBytes,
                hash: hashPassword ?? { _, _ in nil })
        } catch {
            throw .rejected(error)
        }
    }

    /// The rules for changes of users and roles under the current cluster version.
    private var authRules: AuthRules {
        guard let version = cluster.version else { return AuthRules() }
        return AuthRules(
            emptyPasswordIsNone: version >= SemanticVersion(major: 3, minor: 5),
            refusesEmptyRanges: version >= SemanticVersion(major: 3, minor: 6))
    }

    /// Creates the token of a user who has logged in at any member (`InternalAuthenticateRequest`), and responds with
    /// `AuthenticateResponse`.
    func authenticate(
        _ entry: Entry, at range: Range<Int>, header: ResponseHeader, into out: inout [UInt8]
    ) throws(StoreError) {
        let request = try decoding { () throws(WireError) in try AuthenticateCommand(entry.data, at: range) }
        let token: String
        do throws(EtcdError) {
            token = try auth.authenticate(
                request.user, tokenPrefix: request.tokenPrefix, index: entry.index.rawValue, form: tokenForm)
        } catch {
            throw .rejected(error)
        }
        appendHeader(header, to: &out)
        if !token.isEmpty { Wire.appendBytesField(2, token.utf8, to: &out) }
    }
}
