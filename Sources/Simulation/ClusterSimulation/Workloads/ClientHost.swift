package import Base
package import MartletAuth
package import MartletEtcdProto
package import MartletMemberCore
internal import MartletMembership
package import MartletWatch
package import Platform
internal import Simulation

/// An event that a client receives on its watch stream.
package enum WatchStreamEvent: Sendable {
    case response(Etcdserverpb_WatchResponse)
    /// The stream has ended; the client continues on another.
    case lost
}

/// The actions that a client can take on its watch stream. Both do nothing once the stream has ended.
package struct WatchControls {
    var requestProgress: () -> Void
    /// Closes the stream. The client receives no further events.
    var close: () -> Void

    package init(requestProgress: @escaping () -> Void, close: @escaping () -> Void) {
        self.requestProgress = requestProgress
        self.close = close
    }
}

/// The cluster that a workload's clients run against: a simulated one, or servers on real machines. A single thread
/// calls the host, and the host calls back on that thread.
package protocol ClientHost: AnyObject {
    var now: Instant { get }
    /// The indexes of the members that clients know.
    var members: [Int] { get }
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

    /// Sends a client's request to a member.
    /// - Parameters:
    ///   - credentials: the client's credentials; nil for an administrator's.
    ///   - timeout: the time after which the client gives up.
    ///   - done: called exactly once, after this method has returned.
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

/// The actions that an operator takes on the members' machines. An action may take effect after its method has
/// returned.
package protocol MachineHost: AnyObject {
    /// Returns a peer URL for a new machine, which no member has used before.
    func makePeerURL() -> String

    /// Starts a machine for each member of `cluster` that does not have one yet.
    func startNewMembers(of cluster: JoinedCluster) throws

    /// Shuts a member down cleanly, and starts it again with or without `--raise-cluster-version`.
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
        // Leave a member that is down. It gets the new setting when it restarts at the end of its fault.
        guard cluster.members[member] != nil else { return }
        try stop(member)
        try start(member)
    }
}
