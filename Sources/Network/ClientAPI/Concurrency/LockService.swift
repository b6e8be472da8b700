internal import FoundationEssentials
internal import MartletEtcdProto
internal import SwiftProtobuf

/// Implements `v3lockpb.Lock` with transactions, ranges and watches.
package struct LockService: Sendable {
    private let member: LocalMember

    package init(member: LocalMember) { self.member = member }

    /// Waits until the client holds the lock, and then responds. A call that ends earlier leaves the lock's queue.
    package func lock(_ message: [UInt8]) async throws -> [UInt8] {
        let request = try V3lockpb_LockRequest(serializedBytes: message)
        let candidacy = try await Candidacy(request.name, value: nil, lease: request.lease, member)
        let turn: Candidacy.Turn = try await candidacy.awaitTurn()
        return try V3lockpb_LockResponse.with {
            $0.header = turn.confirmed
            $0.key = candidacy.key
        }.serializedBytes()
    }

    func unlock(_ message: [UInt8]) async throws -> [UInt8] {
        let response = try await member.delete(try V3lockpb_UnlockRequest(serializedBytes: message).key)
        return try V3lockpb_UnlockResponse.with { $0.header = response.header }.serializedBytes()
    }
}
