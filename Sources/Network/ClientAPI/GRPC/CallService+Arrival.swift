internal import MartletEtcdProto
internal import MartletHTTP2
internal import MartletMemberCore

// etcd checks a call in this order:
// 1. the encoding of a unary request;
// 2. the client's API version;
// 3. whether there is a leader, if the client requires one;
// 4. the request's content.
//
// Health probes rely on that order: they send an invalid request, so that they need no user. The member runs these
// checks for the calls that reach it. This extension runs them for the calls that are answered without the member.
extension CallService {
    /// Whether the member knows no leader, so that a call which requires one is refused whatever its content.
    var lacksLeader: Bool {
        let state: MemberState = member.currentState
        return state.contains(.cutOff) || state.contains(.electing)
    }

    /// Returns the error that etcd would report for a call that failed with `error`. If the call also fails the check
    /// for a leader, and etcd runs that check earlier, its error is returned instead.
    func firstError(_ error: EtcdError, of method: Method, _ metadata: CallMetadata?) -> EtcdError {
        if error == .invalidClientAPIVersion || error == .malformedRequest && !method.isServerStream { return error }
        return metadata?.requiresLeader == true && lacksLeader ? .noLeader : error
    }
}
