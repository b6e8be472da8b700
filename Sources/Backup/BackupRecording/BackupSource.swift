internal import FoundationEssentials
package import MartletBackupFormat
internal import MartletClient
internal import MartletEtcdProto
internal import SwiftProtobuf

/// A cluster's ID, revision and raft index at one moment.
package struct ClusterHead: Sendable {
    let clusterID: UInt64
    package let revision: Int64
    /// A raft index that is at least the cluster's commit index from before the member was asked.
    let raftIndex: UInt64
    /// The cluster's auth revision, or nil if the cluster was not asked for it or did not answer.
    package var users: UsersVersion?

    package init(clusterID: UInt64, revision: Int64, raftIndex: UInt64) {
        self.clusterID = clusterID
        self.revision = revision
        self.raftIndex = raftIndex
    }
}

/// A client for the one member that a backup reads from until something fails. It uses only etcd's public API.
struct BackupSource: Sendable {
    private static let concurrentLookups: Int = 64
    /// The timeout for counting keys, which is slow at a member that has just deleted many.
    private static let countTimeout: Duration = .seconds(60)

    let endpoint: String
    private let client: EtcdClient
    private let unlimitedClient: EtcdClient

    /// A source for the same member that has no limit on the size of responses.
    var unlimited: BackupSource {
        BackupSource(endpoint: endpoint, client: unlimitedClient, unlimitedClient: unlimitedClient)
    }

    /// Asks all members, and returns the first that serves a linearizable read.
    /// - Parameter avoided: endpoints that are not asked.
    static func first(of client: EtcdClient, unlimited: EtcdClient, avoiding avoided: Set<String>) async throws
        -> BackupSource
    {
        try await withThrowingTaskGroup(of: BackupSource.self) { group in
            for (member, other) in zip(client.eachEndpoint, unlimited.eachEndpoint)
            where !avoided.contains(member.endpoint) {
                group.addTask {
                    let source: BackupSource = BackupSource(
                        endpoint: member.endpoint, client: member.client, unlimitedClient: other.client)
                    _ = try await source.head()
                    return source
                }
            }
            defer { group.cancelAll() }
            var failure: (any Error)?
            while let result = await group.nextResult() {
                // Reports the first error, since later ones are usually timeouts.
                do { return try result.get() } catch { failure = failure ?? error }
            }
            throw failure ?? CancellationError()
        }
    }

    func head() async throws -> ClusterHead {
        // After a linearizable read the member has caught up with the cluster, so its local status is recent enough.
        let read: Etcdserverpb_RangeResponse = try await client.call(
            "KV/Range",
            Etcdserverpb_RangeRequest.with {
                $0.key = Data([0])
                $0.countOnly = true
            }, as: .retryable)
        let status: Etcdserverpb_StatusResponse = try await client.call(
            "Maintenance/Status", Etcdserverpb_StatusRequest(), as: .local)
        return ClusterHead(
            clusterID: read.header.clusterID, revision: read.header.revision, raftIndex: status.raftIndex)
    }

    func keyCount(at revision: Int64) async throws -> Int {
        try await client.withTimeout(Self.countTimeout).page(.all, limit: 0, at: revision).count
    }

    /// Returns the cluster's auth revision. etcd 3.4 lacks `AuthStatus`, so for it the result is revision 0 if there
    /// are no users or roles, and nil if there are.
    func users(within limit: Duration? = nil) async throws -> UsersVersion? {
        let client = limit.map(client.withTimeout) ?? client
        do {
            let status: Etcdserverpb_AuthStatusResponse = try await client.call(
                "Auth/AuthStatus", Etcdserverpb_AuthStatusRequest(), as: .retryable)
            return UsersVersion(revision: status.authRevision, isEnabled: status.enabled)
        } catch let error as ClientError where error.answer == .anyUnknownMethod {
            return try await (client.users() + client.roles()).isEmpty ? UsersVersion() : nil
        }
    }

    /// Watches all keys at this member alone. The client's own watch would fail over to another endpoint, which might
    /// belong to a different cluster.
    func watch(
        from revision: Int64, inFragments: Bool,
        receive: @escaping @Sendable (EncodedWatchResponse) async throws -> Void
    ) async throws {
        let request: Etcdserverpb_WatchRequest = .with {
            $0.createRequest.key = Data([0])
            $0.createRequest.rangeEnd = Data([0])
            $0.createRequest.startRevision = revision
            $0.createRequest.fragment = inFragments
        }
        try await client.call("Watch/Watch", request, as: .retryable, receive: receive)
    }

    func snapshot(receive: @escaping @Sendable ([UInt8]) async throws -> Void) async throws {
        try await client.call("Maintenance/Snapshot", Etcdserverpb_SnapshotRequest(), as: .local) {
            (part: Etcdserverpb_SnapshotResponse) in try await receive(Array(part.blob))
        }
    }

    /// Looks up the granted TTL in seconds of each lease, which is 0 for an expired lease. The lookup stops at the
    /// first failed request, and returns that error with the TTLs found so far.
    func timesToLive(of leases: [Int64], until deadline: ContinuousClock.Instant? = nil) async -> (
        found: [Int64: Int64], failure: (any Error)?
    ) {
        await withThrowingTaskGroup(of: (lease: Int64, seconds: Int64).self) { group in
            var found: [Int64: Int64] = [:]
            var rest = leases[...]
            do {
                while true {
                    if leases.count - rest.count - found.count < Self.concurrentLookups, let lease = rest.popFirst() {
                        let asked: EtcdClient = deadline.map { client.withTimeout($0 - .now) } ?? client
                        group.addTask {
                            let response: Etcdserverpb_LeaseTimeToLiveResponse = try await asked.call(
                                "Lease/LeaseTimeToLive", Etcdserverpb_LeaseTimeToLiveRequest.with { $0.id = lease },
                                as: .retryable)
                            return (lease, response.grantedTtl)
                        }
                    } else if let answer = try await group.next() {
                        found[answer.lease] = answer.seconds
                    } else {
                        return (found, nil)
                    }
                }
            } catch {
                group.cancelAll()
                return (found, error)
            }
        }
    }
}
