internal import Base
internal import MartletApply
internal import MartletAuth
internal import MartletEtcdProto
internal import MartletWatch
internal import Platform

// A component calls one of these methods when the wait of a request in its queue is over.
extension MemberContext {
    /// Takes a request out of the table so that it can continue, and checks its rights again if its stage demands that.
    /// - Parameters:
    ///   - checksRights: False for a read that continues at the revision at which its rights were last checked.
    ///   - denial: The error for a client whose rights do not suffice, in place of the check's own error.
    /// - Returns: The request, which the caller must answer or insert again. It is nil if the request has ended before,
    ///   or is refused now because it is cancelled, late or no longer permitted.
    func resume(_ id: PendingID, checksRights: Bool = true, denial: EtcdError? = nil) -> PendingRequest? {
        guard var request = pending.remove(id) else { return nil }
        let rules = request.stage.rules
        if request.cancellation != .ignored, pending.takeCancellation(of: request.address) {
            refuse(request, .canceled)
            return nil
        }
        if rules.precedesWork, request.deadline <= now {
            refuse(request, .timeout)
            return nil
        }
        do throws(EtcdError) { try authorizeAgain(&request, checksRights ? rules.rights : .notNeeded) } catch {
            refuse(request, denial ?? error)
            return nil
        }
        return request
    }

    /// The value of ``PendingRequest/authorizedAt`` for a request whose rights have just been checked.
    var authorizedNow: UInt64 { applier.auth.isEnabled ? applier.auth.revision : 0 }

    /// Checks a request's rights again, because its response will show a newer state than they were checked against.
    /// It also updates the identity of the request's caller.
    private func authorizeAgain(_ request: inout PendingRequest, _ check: StageRules.RightsCheck) throws(EtcdError) {
        guard check != .notNeeded, applier.auth.isEnabled, let body = request.body, let caller = request.caller else {
            return
        }
        // The right to read keys depends only on users and roles. Other rights may also depend on the keys of a lease.
        if body.readsKeys, request.authorizedAt == applier.auth.revision { return }
        let identity: ClientIdentity
        if check == .user {
            identity = try renewedIdentity(of: caller)
        } else if body.isChange, !body.isAdministrative {
            // As in etcd, a write to keys or leases keeps the auth revision that its client had when it arrived.
            identity = caller.identity
        } else {
            identity = try identify(caller)
        }
        try authorize(body, identity)
        request.caller?.identity = identity
    }

    /// Fails a waiting request, or does nothing if it has ended. The caller removes the ID from its own queue.
    func refuse(_ id: PendingID, _ error: EtcdError) {
        if let request = pending.remove(id) { refuse(request, error) }
    }

    /// Fails a request that has been removed from the table. For a watch, that ends its creation or its stream.
    func refuse(_ request: PendingRequest, _ error: EtcdError) {
        guard case .watch(.revision(let id, _, _))? = request.body else {
            return responses.refuse(request.address, error)
        }
        let refusal: FeedResponse = if case .token = request.stage { watchRefusal(error) } else { .unavailable(error) }
        responses.report(.answer(refusal, to: id, header), to: request.address.sink)
    }
}
