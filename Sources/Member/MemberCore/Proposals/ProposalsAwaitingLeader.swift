internal import Base
internal import Platform
internal import RaftCore

/// Holds the proposals that followers forward while leadership is changing, and passes each on once. Raft would drop
/// them, and their clients would wait for a timeout. A follower cannot resend a proposal itself, because it cannot know
/// that the first copy is lost.
struct ProposalsAwaitingLeader {
    private static let byteLimit: Int = 64 << 20
    /// The memory overhead that is counted for each entry in addition to its data.
    private static let entryBytes: Int = 128

    private var held: [(message: Message, bytes: Int, until: Instant)] = []
    private var bytes: Int = 0

    /// Keeps a forwarded proposal that raft has refused, and returns false if it has to be dropped instead.
    mutating func hold(_ message: Message, refusedFor reason: ProposalError, _ context: MemberContext) -> Bool {
        if context.configuration.has(.dropForwardedProposals) { return false }
        let size: Int = message.entries.reduce(0) { $0 + $1.data.count + Self.entryBytes }
        guard reason.endsWithLeaderChange, bytes + size <= Self.byteLimit else { return false }
        var own: Message = message
        // Make this member the sender, because the next leader may be the member that forwarded the proposal.
        own.from = context.localID
        held.append((own, size, context.now + context.configuration.electionTimeout * 2))
        bytes += size
        return true
    }

    /// Hands the held proposals to raft in order, as far as raft accepts them now, and drops the expired ones.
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
