internal import FoundationEssentials
internal import MartletEtcdProto
internal import SwiftProtobuf

/// `v3lockpb.Lock`, made of transactions, ranges and watches.
struct LockService: Sendable {
    let member: LocalMember

    /// Responds when the client holds the lock; until then the call waits. A call that ends earlier leaves the queue.
    func lock(_ message: [UInt8]) async throws -> [UInt8] {
        let request = try V3lockpb_LockRequest(serializedBytes: message)
        let candidacy = try await Candidacy(request.name, lease: request.lease, member)
        let place = try await candidacy.enter(value: Data())
        // A key that was there before may be that of the holder, who must not lose it to a failed read.
        var isWaiting = place.former == nil
        do {
            let header = try await candidacy.awaitPredecessors(of: place.revision, isWaiting: &isWaiting)
            return try V3lockpb_LockResponse.with {
                $0.header = header
                $0.key = candidacy.key
            }.serializedBytes()
        } catch {
            if isWaiting { await Task.detached { await candidacy.withdraw() }.value }
            throw Candidacy.failure(afterEntry: error)
        }
    }

    func unlock(_ message: [UInt8]) async throws -> [UInt8] {
        let response = try await member.delete(try V3lockpb_UnlockRequest(serializedBytes: message).key)
        return try V3lockpb_UnlockResponse.with { $0.header = response.header }.serializedBytes()
    }
}
