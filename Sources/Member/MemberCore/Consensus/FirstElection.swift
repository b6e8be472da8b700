internal import Base
internal import Platform

/// When a voter campaigns after its start, if no leader contacts it before.
///
/// A single voter campaigns at once. Otherwise each voter waits until it reaches a quorum, and then for a time that
/// grows with its position in the order of the IDs, to avoid split votes. See docs/internals/consensus.md.
struct FirstElection {
    /// Ticks between two voters' campaigns.
    private static let spacing = 2

    /// There has been a leader, or this voter has campaigned.
    var isOver = false
    private var quorumSince: Instant?

    /// - Parameters:
    ///   - voters: ascending.
    ///   - tick: the interval of heartbeats.
    ///   - isReached: whether another member is connected.
    /// - Returns: true once, when the voter is to campaign.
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
