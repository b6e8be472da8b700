internal import Base
internal import MartletApply
internal import MartletAuth
internal import MartletEtcdProto
internal import MartletMVCC
internal import MartletWatch
internal import Platform

// These methods identify clients while authentication is on. `Authorization.swift` checks their permissions.
extension Member {
    /// Identifies the request's user by its credentials. If its token was created by an entry that this member has not
    /// applied yet, the request waits for that entry, and asks for a read index in case it does not exist.
    func authenticate(_ request: consuming ClientRequest, from sink: SinkID) {
        assert(context.applier.auth.isEnabled, "without authentication a client has no identity")
        do throws(EtcdError) {
            let recognition = try context.applier.auth.recognize(
                request.credentials, at: context.now, applied: context.appliedIndex.rawValue,
                timeToLive: context.configuration.tokenTimeToLive)
            switch recognition {
            case .known(let identity):
                request.identity = identity
                process(request, from: sink)
            case .later(let index):
                assert(index > context.appliedIndex.rawValue, "the token is made by an entry that is applied already")
                let deadline = min(request.deadline ?? context.requestLimit, context.requestLimit)
                request.deadline = deadline
                let id = context.pending.insert(
                    PendingRequest(request.address(at: sink), .token, until: deadline, body: request.body, caller: nil))
                admission.awaitingTokens.append(
                    .init(id: id, request: copy request, index: index, round: rounds.requestRound()))
            }
        } catch {
            refuse(request, error, from: sink)
        }
    }

    /// Resumes the requests that waited for this member to apply the entry that created their auth token, and refuses
    /// those whose entry does not exist.
    func acceptAwaitingTokens() {
        let applied: UInt64 = context.appliedIndex.rawValue
        for waiting in admission.awaitingTokens.takeReady(applied: applied, round: rounds.appliedRound) {
            guard waiting.index <= applied else {
                // A login is committed before its client gets the token, so this token is from another log, such as
                // the one before a recovery.
                context.refuse(waiting.id, .invalidAuthToken)
                continue
            }
            if let resumed = context.resume(waiting.id) { admit([waiting.request], from: resumed.address.sink) }
        }
    }

    /// Whether ``acceptAwaitingTokens()`` has work.
    var hasDecidedTokens: Bool {
        admission.awaitingTokens.hasReady(applied: context.appliedIndex.rawValue, round: rounds.appliedRound)
    }

    private func refuse(_ request: ClientRequest, _ error: EtcdError, from sink: SinkID) {
        guard case .watch(let feed) = request.body else {
            return context.responses.refuse(request.address(at: sink), error)
        }
        // Only the creation of a watch carries credentials.
        guard case .revision(let id, _, _) = feed else { preconditionFailure("refused \(feed)") }
        context.responses.report(.answer(context.watchRefusal(error), to: id, context.header), to: sink)
    }
}
