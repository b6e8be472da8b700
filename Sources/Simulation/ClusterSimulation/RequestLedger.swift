package import MartletMemberCore

/// Checks that every call that a member accepts ends exactly once.
///
/// The caller passes each iteration's requests to `accept` and its responses to `end`. It then calls `reconcile` with
/// the number of calls that the member says are waiting.
package struct RequestLedger {
    package enum Violation: Error, Equatable {
        /// The member has answered a call that was answered before, or never made.
        case unexpectedResponse(callID: UInt64)
        /// The member does not hold exactly the unanswered calls, so some would never end or would end twice.
        case mismatch(unanswered: Int, waiting: Int)
        /// The member has failed without refusing all of its calls.
        case waitingAfterFailure(Int)
    }

    /// The number of unanswered calls with each call ID. Different clients may use the same ID.
    private var open: [UInt64: Int] = [:]
    package private(set) var openCount: Int = 0
    package private(set) var hasMemberFailed: Bool = false

    package init() {}

    /// Records the requests that need a response, which are all but cancellations and requests about watches.
    package mutating func accept(_ requests: [ClientRequest]) {
        for request in requests {
            switch request.body {
            case .cancel, .withdraw, .watch: continue
            default:
                open[request.callID, default: 0] += 1
                openCount += 1
            }
        }
    }

    /// Records the responses to these calls.
    package mutating func end(_ callIDs: [UInt64]) throws(Violation) {
        for callID in callIDs {
            guard let count = open[callID] else { throw .unexpectedResponse(callID: callID) }
            open[callID] = count > 1 ? count - 1 : nil
            openCount -= 1
        }
    }

    /// Checks that the member holds exactly the unanswered calls, and none after it has failed.
    package mutating func reconcile(waiting: Int, hasMemberFailed: Bool) throws(Violation) {
        self.hasMemberFailed = hasMemberFailed
        guard waiting == openCount else { throw .mismatch(unanswered: openCount, waiting: waiting) }
        guard !hasMemberFailed || waiting == 0 else { throw .waitingAfterFailure(waiting) }
    }
}
