internal import MartletApply
internal import MartletAuth
internal import MartletEtcdProto
internal import MartletMVCC
internal import MartletWatch

// The rights of clients while authentication is on.
extension MemberContext {
    /// The response to a client that has no right to create a watch.
    func watchRefusal(_ error: EtcdError) -> FeedResponse {
        .refused(error.textInGo, current: applier.store.currentRevision)
    }

    func checkAuthChange(_ kind: AuthOperation.Change, _ message: [UInt8]) throws(EtcdError) {
        guard let change = AuthRequest.Kind(kind) else { preconditionFailure("\(kind) changes no users and roles") }
        try decode { () throws(WireError) in try AuthRequest(change, message, at: message.indices) }
            .checkBeforeProposal()
    }

    func answer(_ operation: AuthOperation, to address: RequestToken) {
        responses.answer(address) { out throws(EtcdError) in
            if operation.hasHeader { currentHeader.append(to: &out) }
            try operation.answer(from: applier.auth, to: &out)
        }
    }

    /// Checks a read again that has waited, because rights may have changed. Those for a range depend on users and
    /// roles alone, so their revision shows it.
    func authorizeAgain(_ read: LinearizableReads.Read) throws(EtcdError) {
        if case .range = read.body, applier.auth.isEnabled, read.authorizedAt == applier.auth.revision { return }
        try authorize(read.body, read.identity)
    }

    /// Checks a request against the rights as they are now. What goes through raft is checked once more at its place in
    /// the log.
    func authorize(_ body: ClientRequest.Body, _ identity: ClientIdentity) throws(EtcdError) {
        guard applier.auth.isEnabled else { return }
        switch body {
        case .range(let bytes), .rangeStream(let bytes):
            let command = try decode { () throws(WireError) in try RangeCommand(bytes) }
            try applier.auth.check(command, in: bytes, identity)
        case .put(let bytes):
            let command = try decode { () throws(WireError) in try PutCommand(bytes) }
            try applier.auth.check(command, in: bytes, identity, leased: applier.store.areKeys(ofLease:within:))
        case .deleteRange(let bytes):
            let command = try decode { () throws(WireError) in try DeleteRangeCommand(bytes) }
            try applier.auth.check(command, in: bytes, identity)
        case .txn(let bytes, _):
            let command = try decode { () throws(WireError) in try TxnCommand(bytes) }
            try applier.auth.check(command, in: bytes, identity, leased: applier.store.areKeys(ofLease:within:))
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
            try applier.auth.check(applier.store.keys(ofLease: id), identity)
        case .leases:
            try applier.auth.checkUser(identity)
            for lease in applier.store.leaseRecords {
                try applier.auth.checkRead(ofKeys: applier.store.keys(ofLease: lease.id), identity)
            }
        case .lease(let lease):
            // The member that received the client's request has checked it.
            if lease.isForwarded { return }
            try applier.auth.checkUser(identity)
            let store = applier.store
            switch lease.kind {
            case .keepAlive: try applier.auth.check(store.keys(ofLease: lease.lease), identity)
            case .timeToLive(keys: true): try applier.auth.checkRead(ofKeys: store.keys(ofLease: lease.lease), identity)
            case .timeToLive(keys: false): break
            }
        case .status, .memberList: try applier.auth.checkUser(identity)
        case .auth(let operation): try operation.authorize(identity, in: &applier.auth)
        // Health is public. The rights for a watch are checked when it is created, those for a stream with its first
        // message.
        case .probe, .watch, .rangePart, .cancel: break
        }
    }
}
