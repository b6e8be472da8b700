package import NIOCore

/// Decides when a TCP gateway probes its members, and which of them it avoids. This is a pure state machine:
/// `GatewayMonitor` feeds it events and carries out the actions that it returns.
///
/// 1. A member is suspect once its probe is overdue or has failed. The other members are then probed at once.
/// 2. A suspect member is marked unfit only if there is a *witness*: another member that answers a probe sent after the
///    suspicion arose. An earlier answer proves nothing, because it may be the last answer of a failed leader that the
///    suspect member is waiting for.
/// 3. An unfit member is tried last until it serves again. After two consecutive failures, each with a witness, its
///    connections are closed. A timeout counts as such a failure only if the witness answered quickly, because all
///    members may be slow.
package struct GatewayHealth {
    package enum Action: Equatable {
        case probe(Int)
        /// Logs that the member has begun to fail while another member serves.
        case report(Int, error: String)
        case closeConnections(Int)
    }

    package struct Fault {
        let message: String
        let isTimeout: Bool

        package init(_ message: String, isTimeout: Bool) {
            self.message = message
            self.isTimeout = isTimeout
        }
    }

    private struct Member {
        /// The times at which the last probe was sent and ended. `ended` is nil while that probe is in flight.
        var sent: NIODeadline = .distantPast
        var ended: NIODeadline? = .distantPast
        /// The failure of the last completed probe, or nil if that probe succeeded.
        var fault: Fault?
        /// The time of the earliest probe failure that has not yet been counted against this member in `strikes`, or
        /// nil if there is none.
        var failed: NIODeadline?
        var strikes: Int = 0
        var isUnfit: Bool = false
        var isReported: Bool = false
        /// Whether a client was connected to the member after its last probe was sent.
        var hasNewClient: Bool = false

        /// The time from which the unanswered probe counts as too slow. It is nil if no probe is in flight, or if the
        /// gateway already avoids this member.
        var overdue: NIODeadline? { ended == nil && !isUnfit ? sent + GatewayHealth.quickTime : nil }
    }

    /// A probe that takes longer than this time is overdue.
    private static let quickTime: TimeAmount = .milliseconds(500)
    private static let pause: TimeAmount = .seconds(2)

    private var members: [Member]

    /// - Parameter unfit: the indexes of the members that the gateway was avoiding when it last stopped probing.
    package init(count: Int, unfit: Set<Int> = []) { members = (0..<count).map { Member(isUnfit: unfit.contains($0)) } }

    /// The indexes of the members to try last. The set is empty while all members fail, because none is worse than
    /// another.
    package var unfit: Set<Int> {
        members.allSatisfy { $0.fault != nil } ? [] : Set(members.indices.filter { members[$0].isUnfit })
    }

    /// The time at which ``tick(at:)`` next has a probe to send, or nil while every member has a probe in flight.
    package var nextTick: NIODeadline? { members.indices.compactMap { nextProbe(of: $0) }.min() }

    package mutating func tick(at now: NIODeadline) -> [Action] {
        let due: [Int] = members.indices.filter { index in nextProbe(of: index).map { $0 <= now } ?? false }
        for index in due {
            members[index].sent = now
            members[index].ended = nil
            members[index].hasNewClient = false
        }
        return due.map { .probe($0) }
    }

    package mutating func connected(to index: Int) { members[index].hasNewClient = true }

    /// Records the result of a member's probe, and returns the actions that follow from it.
    /// - Parameter fault: the probe's failure, or nil if the member serves.
    package mutating func probeEnded(_ index: Int, with fault: Fault?, at now: NIODeadline) -> [Action] {
        let member: Member = members[index]
        if let fault {
            // If no other member has shown that the cluster was serving after this member's previous failure, restart
            // the count of consecutive failures.
            if member.failed != nil { members[index].strikes = 0 }
            members[index].ended = now
            members[index].fault = fault
            members[index].failed = member.failed ?? now
            return []
        }
        members[index] = Member(sent: member.sent, ended: now, hasNewClient: member.hasNewClient)
        var actions: [Action] = []
        for other in members.indices where other != index {
            // If this member and the other both refused their probes, both were waiting for a leader. One has to
            // recover first, so do not hold that failure against the other member.
            if member.fault != nil, members[other].fault?.isTimeout == false { members[other].failed = nil }
            actions += judge(other, byProbeSent: member.sent, isQuick: now - member.sent <= Self.quickTime)
        }
        return actions
    }

    /// Decides whether to avoid or disconnect the member at `index`. It is called when a different member has
    /// successfully answered a probe that was sent at `sent`.
    private mutating func judge(_ index: Int, byProbeSent sent: NIODeadline, isQuick: Bool) -> [Action] {
        if let overdue = members[index].overdue, overdue <= sent { members[index].isUnfit = true }
        guard let fault = members[index].fault, let failed = members[index].failed, failed <= sent else { return [] }
        var actions: [Action] = members[index].isReported ? [] : [.report(index, error: fault.message)]
        members[index].isUnfit = true
        members[index].isReported = true
        guard isQuick || !fault.isTimeout else { return actions }
        members[index].failed = nil
        members[index].strikes += 1
        if members[index].strikes >= 2 { actions.append(.closeConnections(index)) }
        return actions
    }

    /// Returns the time at which the member's next probe is due, or nil while its probe is in flight.
    private func nextProbe(of index: Int) -> NIODeadline? {
        let member: Member = members[index]
        guard let ended = member.ended else { return nil }
        // Until another member is seen to serve, this member's failure may just be an election. So probe again soon, to
        // see when the election ends.
        guard member.fault == nil else { return ended + (member.isUnfit ? Self.pause : Self.quickTime) }
        let doubts: [NIODeadline] = members.flatMap { [$0.failed, $0.overdue] }.compactMap { $0 }
        let regular: NIODeadline = ended + (member.hasNewClient ? Self.quickTime : Self.pause)
        return doubts.filter { $0 > member.sent }.reduce(regular) { min($0, $1) }
    }
}
