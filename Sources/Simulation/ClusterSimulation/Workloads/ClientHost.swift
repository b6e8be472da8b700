package import Base
package import MartletAuth
package import MartletEtcdProto
package import MartletMemberCore
internal import MartletMembership
package import MartletWatch
package import Platform
internal import Simulation

/// An event of the stream of a client's watch.
package enum WatchStreamEvent: Sendable {
    case response(Etcdserverpb_WatchResponse)
    /// The stream has ended; the client continues on another.
    case lost
}

/// What a client can do with the stream of its watch. Both do nothing once the stream has ended.
package struct WatchControls {
    var requestProgress: () -> Void
    /// The client receives nothing afterwards.
    var close: () -> Void

    package init(requestProgress: @escaping () -> Void, close: @escaping () -> Void) {
        self.requestProgress = requestProgress
        self.close = close
    }
}

/// What clients work on: a simulated cluster, or servers on real machines. One thread calls it, and it calls back on
/// the same one.
package protocol ClientHost: AnyObject {
    var now: Instant { get }
    /// The places of the members that clients know.
    var members: [Int] { get }
    /// The members that answer linearizable reads: learners do not.
    var servingMembers: [Int] { get }
    /// The newest revision up to which a client has requested a compaction.
    var compactedRevision: Int64 { get set }

    func id(of member: Int) -> MemberID

    func schedule(after delay: Duration, _ action: @escaping () throws -> Void)

    /// Opens a stream with one watch.
    /// - Parameters:
    ///   - slowness: how long the client needs for each response.
    ///   - receive: called later, for each response in order, and once when the stream is lost.
    /// - Returns: nil if there is no connection with the member; `receive` is then never called.
    func watch(
        _ description: WatchDescription, at member: Int, slowness: Duration,
        _ receive: @escaping (WatchStreamEvent) throws -> Void
    ) -> WatchControls?

    /// Calls a member.
    /// - Parameters:
    ///   - credentials: nil for those of an administrator.
    ///   - timeout: after which the client gives up.
    ///   - done: called once, later.
    func call(
        _ body: ClientRequest.Body, at member: Int, credentials: ClientCredentials?, timeout: Duration,
        _ done: @escaping (CallResult) throws -> Void)
}

extension World: ClientHost {
    package func id(of member: Int) -> MemberID { cluster.id(member) }

    package func schedule(after delay: Duration, _ action: @escaping () throws -> Void) {
        scheduler.schedule(after: delay, action)
    }
}

/// What an operator does on the members' machines. It may happen after the call has returned.
package protocol MachineHost: AnyObject {
    /// The peer URL of a machine that no member has used.
    func makePeerURL() -> String

    /// Starts the members of a list that have no machine yet.
    func startNewMembers(of cluster: JoinedCluster) throws

    /// Stops a member in an orderly way, and starts it with or without `--raise-cluster-version`.
    func restart(_ member: Int, raisesClusterVersion: Bool) throws
}

extension World: MachineHost {
    package func makePeerURL() -> String {
        peerURLsMade += 1
        return "http://new\(peerURLsMade):2380"
    }

    package func startNewMembers(of cluster: JoinedCluster) throws {
        for member in cluster.members where !machines.indices.contains(where: { id(of: $0) == member.id }) {
            try join(member.id, url: member.peerURLs[0], cluster)
        }
    }

    package func restart(_ member: Int, raisesClusterVersion: Bool) throws {
        cluster.configure(member) { $0.raisesClusterVersion = raisesClusterVersion }
        // A member that is down gets the flag when its fault ends.
        guard cluster.members[member] != nil else { return }
        try stop(member)
        try start(member)
    }
}
