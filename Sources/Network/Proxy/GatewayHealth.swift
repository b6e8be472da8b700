package import NIOCore

/// Decides when a gateway probes its members, and which of them it avoids. Pure: `GatewayMonitor` carries out its
/// actions.
///
/// 1. A member is in doubt once its probe is overdue or has failed. The other members are then probed at once.
/// 2. Only a *witness* turns the doubt into a verdict: another member that serves a probe sent after the doubt arose.
///    An earlier answer proves nothing, because it may be the last one of the leader whom the doubted member waits for.
/// 3. A member with a verdict is tried last until it serves. After two failures in a row, each with a witness, its
///    connections are closed. A timeout counts for that only beside a quick witness: all members may be slow.
package struct GatewayHealth {
    package enum Action: Equatable {
        case probe(Int)
        /// The member has begun to fail while another one serves.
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
        /// When the last probe was sent, and when it ended; `ended` is nil while that probe is open.
        var sent: NIODeadline = .distantPast
        var ended: NIODeadline? = .distantPast
        /// The result of the last probe that has ended.
        var fault: Fault?
        /// When the first of the faults came that have not counted as a strike; nil if there is none.
        var failed: NIODeadline?
        var strikes: Int = 0
        var isUnfit: Bool = false
        var isReported: Bool = false
        /// The member has got a connection since its last probe was sent.
        var hasNewClient: Bool = false

        /// When the open probe is overdue; nil if that would change nothing.
        var overdue: NIODeadline? { ended == nil && !isUnfit ? sent + GatewayHealth.quickTime : nil }
    }

    /// A probe that takes longer is overdue.
    private static let quickTime: TimeAmount = .milliseconds(500)
    private static let pause: TimeAmount = .seconds(2)

    private var members: [Member]

    /// - Parameter unfit: the members that were avoided when the probes last stopped.
    package init(count: Int, unfit: Set<Int> = []) { members = (0..<count).map { Member(isUnfit: unfit.contains($0)) } }

    /// The members to try last. While all fail, none is worse than another.
    package var unfit: Set<Int> {
        members.allSatisfy { $0.fault != nil } ? [] : Set(members.indices.filter { members[$0].isUnfit })
    }

    /// When `tick` has something to do; nil while all probes are open.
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

    /// - Parameter fault: nil if the member serves.
    package mutating func probeEnded(_ index: Int, with fault: Fault?, at now: NIODeadline) -> [Action] {
        let member: Member = members[index]
        if let fault {
            // A failure without a witness breaks the row.
            if member.failed != nil { members[index].strikes = 0 }
            members[index].ended = now
            members[index].fault = fault
            members[index].failed = member.failed ?? now
            return []
        }
        members[index] = Member(sent: member.sent, ended: now, hasNewClient: member.hasNewClient)
        var actions: [Action] = []
        for other in members.indices where other != index {
            // Members that have refused together have waited for a leader, and one of them is the first to serve again.
            if member.fault != nil, members[other].fault?.isTimeout == false { members[other].failed = nil }
            actions += judge(other, byProbeSent: member.sent, isQuick: now - member.sent <= Self.quickTime)
        }
        return actions
    }

    /// Another member has served that probe.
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

    /// Nil while the member's probe is open.
    private func nextProbe(of index: Int) -> NIODeadline? {
        let member: Member = members[index]
        guard let ended = member.ended else { return nil }
        // A failure without a witness may be an election, whose end the gateway should see soon.
        guard member.fault == nil else { return ended + (member.isUnfit ? Self.pause : Self.quickTime) }
        let doubts: [NIODeadline] = members.flatMap { [$0.failed, $0.overdue] }.compactMap { $0 }
        let regular: NIODeadline = ended + (member.hasNewClient ? Self.quickTime : Self.pause)
        return doubts.filter { $0 > member.sent }.reduce(regular) { min($0, $1) }
    }
}
