internal import Base
internal import Platform

/// Decides when a voter campaigns after its start, unless a leader contacts it first.
///
/// A single voter campaigns at once. Otherwise each voter waits until it reaches a quorum, and then for a time that
/// grows with its position in the order of the IDs, to avoid split votes. See docs/internals/consensus.md.
struct FirstElection {
    /// After a start, voters campaign one after another in the order of their IDs, this many ticks apart.
    private static let spacing = 2

    /// Whether the first election is over for this voter, because there has been a leader or it has campaigned.
    var isOver = false
    private var quorumSince: Instant?

    /// Returns true, once, when the voter should campaign.
    /// - Parameters:
    ///   - voters: The IDs of all voters, in ascending order.
    ///   - tick: The heartbeat interval.
    ///   - isReached: Returns whether another member is connected.
    mutating func isDue(
        _ localID: MemberID, among voters: [MemberID], at now: Instant, tick: Duration,
        isReached: (MemberID) -> Bool
    ) -> Bool {
        assert(zip(voters, voters.dropFirst()).allSatisfy { $0 < $1 }, "two voters could have the same place")
        guard !isOver, let place = voters.firstIndex(of: localID) else { return false }
        let reached = voters.count { $0 == localID || isReached($0) }
        guard reached > voters.count / 2 else {
            quorumSince = nil
            return false
        }
        let since = quorumSince ?? now
        quorumSince = since
        let wait = voters.count == 1 ? 0 : 1 + Self.spacing * place
        isOver = now - since >= tick * wait
        return isOver
    }
}
