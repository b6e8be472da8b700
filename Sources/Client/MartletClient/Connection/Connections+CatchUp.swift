internal import GRPCCore
internal import MartletEtcdProto
internal import SwiftProtobuf

extension Connections {
    /// Makes a linearizable read. A member that answers it follows the leader, and has applied all that is committed.
    /// - Parameter key: one that the user may read; nil to list the members, which etcd 3.4 does at once.
    /// - Returns: zeros if the member refuses the read, which etcd does after it has caught up.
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
        } catch let status as RPCError {
            let verdict = Verdict(status, from: "")
            guard verdict.isUnapplied, verdict.remedy == .none || verdict.remedy == .newToken && !canLogIn else {
                throw status
            }
            return WatchTable.Point()
        }
    }
}
