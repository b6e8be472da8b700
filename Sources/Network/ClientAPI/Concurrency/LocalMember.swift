internal import FoundationEssentials
internal import MartletEtcdProto
internal import MartletMemberCore
internal import SwiftProtobuf

/// The interface of the Lock and Election services to the member: internal calls and watches on behalf of one client.
/// Usable from any task.
struct LocalMember: Sendable {
    typealias Events = AsyncThrowingStream<Etcdserverpb_WatchResponse, any Error>

    /// Submits an encoded request; the result is the encoded response.
    let call: @Sendable (Method, [UInt8]) async throws -> [UInt8]
    /// Submits a request about users and roles.
    let auth: @Sendable (AuthOperation) async throws -> [UInt8]
    /// Watches keys from a revision on, until the task that reads the stream ends or is cancelled, or a compaction has
    /// removed changes that the watch needs: the stream ends then, and its reader has to look at the keys again.
    let watch: @Sendable (_ key: Data, _ rangeEnd: Data, _ revision: Int64) -> Events

    func range(_ request: Etcdserverpb_RangeRequest) async throws -> Etcdserverpb_RangeResponse {
        try Etcdserverpb_RangeResponse(serializedBytes: await call(.range, request.serializedBytes()))
    }

    func txn(_ request: Etcdserverpb_TxnRequest) async throws -> Etcdserverpb_TxnResponse {
        try Etcdserverpb_TxnResponse(serializedBytes: await call(.txn, request.serializedBytes()))
    }

    @discardableResult
    func delete(_ key: Data) async throws -> Etcdserverpb_DeleteRangeResponse {
        let request = Etcdserverpb_DeleteRangeRequest.with { $0.key = key }
        return try Etcdserverpb_DeleteRangeResponse(
            serializedBytes: await call(.deleteRange, request.serializedBytes()))
    }

    func grantLease(seconds: Int64) async throws -> Int64 {
        let request = Etcdserverpb_LeaseGrantRequest.with { $0.ttl = seconds }
        return try Etcdserverpb_LeaseGrantResponse(
            serializedBytes: await call(.leaseGrant, request.serializedBytes())
        ).id
    }
}
