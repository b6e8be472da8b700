internal import MartletEtcdProto
internal import MartletHTTP2
internal import MartletMemberCore

// etcd checks a call in this order: the encoding of a unary request; whether a learner serves it; the client's API
// version; the leader, if the client requires one; the request's content. Probes rely on that: they send an invalid
// request, which needs no user. The member checks the calls that reach it. These functions are for the others.
extension CallService {
    /// Why etcd would refuse the call before it looks at its content; nil if it would not.
    func refusalOnArrival(of method: Method, _ message: [UInt8] = [], requiresLeader: Bool) -> EtcdError? {
        let state: MemberState = member.currentState
        if state.isServingLearner, !Self.isServedByLearner(method, message) { return .notSupportedForLearner }
        return requiresLeader && (state.contains(.cutOff) || state.contains(.electing)) ? .noLeader : nil
    }

    /// The error of a call that has failed a check with `error`.
    func firstError(_ error: EtcdError, of method: Method, _ message: [UInt8], _ metadata: CallMetadata?) -> EtcdError {
        if error == .malformedRequest, !method.isServerStream { return error }
        let requiresLeader: Bool = error != .invalidClientAPIVersion && metadata?.requiresLeader == true
        return refusalOnArrival(of: method, message, requiresLeader: requiresLeader) ?? error
    }

    private static func isServedByLearner(_ method: Method, _ message: [UInt8]) -> Bool {
        switch method {
        // etcd has no reflection.
        case .status, .snapshot, .reflection, .reflectionAlpha: true
        case .range: (try? RangeCommand(message))?.isSerializable == true
        default: false
        }
    }
}
