internal import MartletEtcdProto
internal import MartletHTTP2
internal import MartletMemberCore

// etcd checks a call in this order:
// 1. the encoding of a unary request;
// 2. whether a learner may serve the call;
// 3. the client's API version;
// 4. whether there is a leader, if the client requires one;
// 5. the request's content.
//
// Health probes rely on that order: they send an invalid request, so that they need no user. The member runs these
// checks for the calls that reach it. This extension runs them for the calls that are answered without the member.
extension CallService {
    /// Returns the error with which etcd would refuse the call before it looks at the request's content, or nil.
    func refusalOnArrival(of method: Method, _ message: [UInt8] = [], requiresLeader: Bool) -> EtcdError? {
        let state: MemberState = member.currentState
        if state.isServingLearner, !Self.isServedByLearner(method, message) { return .notSupportedForLearner }
        return requiresLeader && (state.contains(.cutOff) || state.contains(.electing)) ? .noLeader : nil
    }

    /// Returns the error that etcd would report for a call that failed with `error`. If the call also fails a check
    /// that etcd runs earlier, such as the one for a leader, that check's error is returned instead.
    func firstError(_ error: EtcdError, of method: Method, _ message: [UInt8], _ metadata: CallMetadata?) -> EtcdError {
        if error == .malformedRequest, !method.isServerStream { return error }
        let requiresLeader: Bool = error != .invalidClientAPIVersion && metadata?.requiresLeader == true
        return refusalOnArrival(of: method, message, requiresLeader: requiresLeader) ?? error
    }

    private static func isServedByLearner(_ method: Method, _ message: [UInt8]) -> Bool {
        switch method {
        // A learner serves reflection too: etcd has no reflection service, so there is no refusal to imitate.
        case .status, .snapshot, .reflection, .reflectionAlpha: true
        case .range: (try? RangeCommand(message))?.isSerializable == true
        default: false
        }
    }
}
