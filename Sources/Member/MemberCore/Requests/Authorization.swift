internal import Base
internal import MartletApply
internal import MartletAuth
internal import MartletEtcdProto
internal import MartletMVCC
internal import MartletWatch
internal import Platform

/// The client of a waiting request, kept so that its rights can be checked again later.
struct Caller: Sendable {
    var credentials: ClientCredentials
    /// The client's identity at the last check. It is anonymous if authentication was off then.
    var identity: ClientIdentity
}

extension ClientRequest {
    /// The request's client, or nil if the request comes from another member, which needs no rights.
    var caller: Caller? { isFromPeer ? nil : Caller(credentials: credentials, identity: identity) }
}

// These methods check the permissions of clients while authentication is on.
extension MemberContext {
    /// The response to a client that has no right to create a watch.
    func watchRefusal(_ error: EtcdError) -> FeedResponse {
        .refused(error.textInGo, current: applier.store.currentRevision)
    }

    func checkAuthChange(_ kind: AuthOperation.Change, _ message: [UInt8]) throws(EtcdError) {
        guard let change = AuthRequest.Kind(kind) else { preconditionFailure("\(kind) changes no users and roles") }
        let request = try decode { () throws(WireError) in try AuthRequest(change, message, at: message.indices) }
        try request.checkBeforeProposal()
        try applier.auth.checkEffect(of: request)
    }

    func answer(_ operation: AuthOperation, to address: RequestToken) {
        responses.answer(address) { out throws(EtcdError) in
            if operation.hasHeader { currentHeader.append(to: &out) }
            try operation.answer(from: applier.auth, to: &out)
        }
    }

    /// Identifies a client again if users or roles have changed, as etcd does after the read index.
    func identify(_ caller: Caller) throws(EtcdError) -> ClientIdentity {
        guard applier.auth.isEnabled, caller.identity.revision != applier.auth.revision else { return caller.identity }
        let recognition: ClientRecognition = try applier.auth.recognize(
            caller.credentials, at: now, applied: appliedIndex.rawValue, timeToLive: configuration.tokenTimeToLive)
        guard case .known(let identity) = recognition else { throw .invalidAuthToken }
        return identity
    }

    /// Returns the client's identity at the current auth revision. Changes to other users do not make it outdated, even
    /// if the client has a signed token.
    func renewedIdentity(of caller: Caller) throws(EtcdError) -> ClientIdentity {
        caller.identity != .anonymous ? applier.auth.renewed(caller.identity) : try identify(caller)
    }

    func checkKeys(of lease: LeaseID, onlyReads: Bool = false, _ identity: ClientIdentity) throws(EtcdError) {
        try applier.auth.check(
            keysOf: lease, onlyReads: onlyReads, identity, leased: applier.store.areKeys(ofLease:within:))
    }

    /// Checks a request against the current rights. A request that goes through raft is checked again when it is
    /// applied, but not against the tenants' history floors, which are no part of the apply rules.
    func authorize(_ body: ClientRequest.Body, _ identity: ClientIdentity) throws(EtcdError) {
        guard applier.auth.isEnabled else { return }
        if identity.revision < applier.auth.revision, body.needsUser { try applier.auth.checkLogin(identity) }
        switch body {
        case .range(let bytes), .rangeStream(let bytes):
            let command = try decode { () throws(WireError) in try RangeCommand(bytes) }
            try applier.auth.check(command, in: bytes, identity)
            try checkHistoryFloor(command, in: bytes, identity)
        case .put(let bytes):
            let command = try decode { () throws(WireError) in try PutCommand(bytes) }
            try applier.auth.check(command, in: bytes, identity, leased: applier.store.areKeys(ofLease:within:))
        case .deleteRange(let bytes):
            let command = try decode { () throws(WireError) in try DeleteRangeCommand(bytes) }
            try applier.auth.check(command, in: bytes, identity)
        case .txn(let bytes, _):
            let command = try decode { () throws(WireError) in try TxnCommand(bytes) }
            try applier.auth.check(command, in: bytes, identity, leased: applier.store.areKeys(ofLease:within:))
            // Both branches count, because the branch of a write is not known until its entry is applied.
            for case .range(let range) in command.operations { try checkHistoryFloor(range, in: bytes, identity) }
        case .alarm(let bytes):
            if try decode({ () throws(WireError) in try AlarmCommand(bytes) }).action == .get {
                try applier.auth.checkUser(identity)
            } else {
                try applier.auth.checkAdministrator(identity)
            }
        case .compaction, .hash, .hashKV, .snapshot, .defragment, .memberAdd, .memberRemove, .memberUpdate,
            .memberPromote, .moveLeader, .downgrade:
            try applier.auth.checkAdministrator(identity)
        case .leaseGrant: try applier.auth.checkUser(identity)
        case .leaseRevoke(let id):
            try applier.auth.checkUser(identity)
            try checkKeys(of: id, identity)
        // The permissions for the leases' keys are checked later, by `LeaseLists`.
        case .leases: try applier.auth.checkUser(identity)
        case .lease(let lease):
            // A forwarded request was already checked by the member that received it from the client.
            if lease.isForwarded { return }
            try applier.auth.checkUser(identity)
            switch lease.kind {
            case .keepAlive: try checkKeys(of: lease.lease, identity)
            case .timeToLive(keys: true): try checkKeys(of: lease.lease, onlyReads: true, identity)
            case .timeToLive(keys: false): break
            }
        case .status, .memberList: try applier.auth.checkUser(identity)
        case .auth(let operation): try operation.authorize(identity, in: &applier.auth)
        // Health probes are public. A watch is checked when it is created, and a streamed range with its first message.
        case .probe, .watch, .rangePart, .cancel, .withdraw: break
        }
    }
}

extension ClientRequest.Body {
    /// Whether only an administrator may send this request. Reads of users and roles are not included.
    var isAdministrative: Bool {
        switch self {
        case .compaction, .hash, .hashKV, .snapshot, .defragment, .memberAdd, .memberRemove, .memberUpdate,
            .memberPromote, .moveLeader, .auth(.change):
            true
        case .alarm: isChange
        default: false
        }
    }

    /// Whether the request needs a logged-in user. It is false if a client without credentials may send it too.
    fileprivate var needsUser: Bool {
        switch self {
        case .probe, .rangePart, .auth(.status), .auth(.account), .auth(.authenticate), .auth(.userName): false
        case .lease(let lease): !lease.isForwarded
        default: true
        }
    }
}
