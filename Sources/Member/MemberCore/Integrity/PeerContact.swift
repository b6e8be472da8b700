internal import Base
internal import MartletApply
internal import MartletBackend
internal import MartletMembership
internal import Platform

/// Schedules a comparison of this member's data with its peers' when a peer connects, and after each full verification
/// of the backend file. A connecting peer may have been restored from a backup under the same IDs, which raft cannot
/// detect.
struct PeerContact {
    /// The delay before data are compared with the peers. It lets this member catch up and the other peers connect.
    private static let delay: Duration = .seconds(1)
    /// The average read rate that data comparisons may cause. Each one reads the whole store, and a flapping link would
    /// otherwise trigger them constantly.
    private static let bytesPerSecond: Int = 16 << 20

    private var due: Instant?
    private var earliest: Instant = Instant(nanoseconds: 0)

    mutating func requestComparison(_ context: MemberContext) {
        guard context.configuration.comparesOnContact, due == nil else { return }
        due = max(earliest, context.now + Self.delay)
    }

    mutating func takeDueComparison(_ context: MemberContext) -> Bool {
        guard let due, context.now >= due, context.startup.isCaughtUp else { return false }
        let peers: [MemberID] = context.applier.cluster.members.map(\.id).filter {
            context.peers.activity(of: $0) != nil
        }
        // It takes two peers to prove a member's data wrong. They must run Martlet, because releases of etcd differ in
        // what they hash.
        guard peers.count >= 2, peers.allSatisfy(context.peers.isMartlet) else { return false }
        self.due = nil
        earliest = context.now + .seconds(context.applier.backend.sizeInUse / Self.bytesPerSecond)
        return true
    }
}
