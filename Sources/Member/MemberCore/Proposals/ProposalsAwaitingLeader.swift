internal import Base
internal import Platform
internal import RaftCore

/// Proposals that followers have forwarded while leadership was changing hands. Raft drops them, and their clients
/// would wait for a timeout: a follower cannot send one again, since it cannot know that the first is lost. So the
/// member that has it keeps it, and passes it on once.
struct ProposalsAwaitingLeader {
    private static let byteLimit: Int = 64 << 20
    /// Counted for each entry besides its data.
    private static let entryBytes: Int = 128

    private var held: [(message: Message, bytes: Int, until: Instant)] = []
    private var bytes: Int = 0

    /// - Returns: false if the proposal is dropped.
    mutating func hold(_ message: Message, refusedFor reason: ProposalError, _ context: MemberContext) -> Bool {
        if context.configuration.has(.dropForwardedProposals) { return false }
        let size: Int = message.entries.reduce(0) { $0 + $1.data.count + Self.entryBytes }
        guard reason.endsWithLeaderChange, bytes + size <= Self.byteLimit else { return false }
        var own: Message = message
        // The next leader may be the member that has sent it.
        own.from = context.localID
        held.append((own, size, context.now + context.configuration.electionTimeout * 2))
        bytes += size
        return true
    }

    /// Hands raft those that it takes now, in their order.
    mutating func submit(_ context: MemberContext) {
        var done: Int = 0
        for (message, size, until) in held {
            do throws(StepError) {
                if context.now < until { try context.node.step(message) }
            } catch {
                if case .proposal(let reason) = error, reason.endsWithLeaderChange { break }
            }
            done += 1
            bytes -= size
        }
        if done > 0 { held.removeFirst(done) }
    }
}

extension ProposalError {
    fileprivate var endsWithLeaderChange: Bool {
        switch self {
        case .noLeader, .transferInProgress: true
        default: false
        }
    }
}
