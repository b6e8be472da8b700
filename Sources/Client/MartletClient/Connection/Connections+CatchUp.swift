internal import MartletEtcdProto
internal import SwiftProtobuf

extension Connections {
    /// Makes a linearizable read to verify that the member follows the leader and has applied all committed entries.
    /// - Parameter key: a key that the user may read. If nil, the method lists the members instead, which etcd 3.4
    ///   answers without catching up.
    /// - Returns: the cluster's ID and revision. Both are 0 if there is no key, or if the member refuses the read,
    ///   which etcd does only after it has caught up.
    @discardableResult func catchUp(_ attempt: Attempt, reading key: ByteString?) async throws -> WatchTable.Point {
        do {
            guard let key else {
                let _: Etcdserverpb_MemberListResponse = try await attempt.unary(
                    "Cluster/MemberList", Etcdserverpb_MemberListRequest.with { $0.linearizable = true })
                return WatchTable.Point()
            }
            let response: Etcdserverpb_RangeResponse = try await attempt.unary(
                "KV/Range",
                Etcdserverpb_RangeRequest.with {
                    $0.key = key.data
                    $0.countOnly = true
                })
            return WatchTable.Point(cluster: response.header.clusterID, revision: response.header.revision)
        } catch let status as CallError {
            let verdict = AttemptFailure(status, from: "")
            guard verdict.isUnapplied, verdict.remedy == .none || verdict.remedy == .newToken && !canLogIn else {
                throw status
            }
            return WatchTable.Point()
        }
    }
}
