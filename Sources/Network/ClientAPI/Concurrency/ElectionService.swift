internal import FoundationEssentials
internal import MartletEtcdProto
internal import SwiftProtobuf

/// `v3electionpb.Election`, made of transactions, ranges and watches.
struct ElectionService: Sendable {
    private static let notLeader = UnlistedError(.failedPrecondition, "election: not leader")
    private static let noLeader = UnlistedError(.notFound, "election: no leader")
    private static let missingLeader = UnlistedError(.invalidArgument, #""leader" field must be provided"#)

    let member: LocalMember

    /// Responds when the client leads. A call that ends earlier withdraws its candidacy.
    func campaign(_ message: [UInt8]) async throws -> [UInt8] {
        let request = try V3electionpb_CampaignRequest(serializedBytes: message)
        let candidacy = try await Candidacy(request.name, lease: request.lease, member)
        let place = try await candidacy.enter(value: request.value)
        let leader = V3electionpb_LeaderKey.with {
            $0.name = request.name
            $0.key = candidacy.key
            $0.rev = place.revision
            $0.lease = candidacy.lease
        }
        // A key that was there before may be that of the holder, who must not lose it to a failed read.
        var isWaiting = place.former == nil
        do {
            if let former = place.former, former != request.value { _ = try await proclaim(request.value, by: leader) }
            try await candidacy.awaitPredecessors(of: place.revision, isWaiting: &isWaiting)
            return try V3electionpb_CampaignResponse.with {
                // As in etcd, the header is that of the entry into the queue, not of the election.
                $0.header = place.header
                $0.leader = leader
            }.serializedBytes()
        } catch {
            if isWaiting { await Task.detached { await candidacy.withdraw() }.value }
            throw Candidacy.failure(afterEntry: error)
        }
    }

    func proclaim(_ message: [UInt8]) async throws -> [UInt8] {
        let request = try V3electionpb_ProclaimRequest(serializedBytes: message)
        guard request.hasLeader else { throw Self.missingLeader }
        let header = try await proclaim(request.value, by: request.leader)
        return try V3electionpb_ProclaimResponse.with { $0.header = header }.serializedBytes()
    }

    private func proclaim(
        _ value: Data, by leader: V3electionpb_LeaderKey
    ) async throws -> Etcdserverpb_ResponseHeader {
        let response = try await member.txn(
            .with {
                $0.compare = [.createRevision(of: leader.key, is: leader.rev)]
                $0.success = [.put(leader.key, value, lease: leader.lease)]
            })
        guard response.succeeded else { throw Self.notLeader }
        return response.header
    }

    /// Resigns leadership; without effect for a client that does not lead.
    func resign(_ message: [UInt8]) async throws -> [UInt8] {
        let request = try V3electionpb_ResignRequest(serializedBytes: message)
        guard request.hasLeader else { throw Self.missingLeader }
        let response = try await member.txn(
            .with {
                $0.compare = [.createRevision(of: request.leader.key, is: request.leader.rev)]
                $0.success = [.delete(request.leader.key)]
            })
        return try V3electionpb_ResignResponse.with { $0.header = response.header }.serializedBytes()
    }

    func leader(_ message: [UInt8]) async throws -> [UInt8] {
        let prefix = try V3electionpb_LeaderRequest(serializedBytes: message).name + Data("/".utf8)
        let response = try await first(below: prefix)
        guard let leader = response.kvs.first else { throw Self.noLeader }
        return try V3electionpb_LeaderResponse.with {
            $0.header = response.header
            $0.kv = leader
        }.serializedBytes()
    }

    private func first(below prefix: Data) async throws -> Etcdserverpb_RangeResponse {
        try await member.range(
            .with {
                $0.key = prefix
                $0.rangeEnd = Candidacy.end(of: prefix)
                $0.sortOrder = .ascend
                $0.sortTarget = .create
                $0.limit = 1
            })
    }

    /// Sends the leader, each value that it proclaims, and its successors, until the call ends.
    func observe(_ message: [UInt8], _ send: @Sendable ([UInt8]) async -> Void) async throws {
        let prefix = try V3electionpb_LeaderRequest(serializedBytes: message).name + Data("/".utf8)
        func sendLeader(_ leader: Mvccpb_KeyValue, _ header: Etcdserverpb_ResponseHeader) async throws {
            await send(
                try V3electionpb_LeaderResponse.with {
                    $0.header = header
                    $0.kv = leader
                }.serializedBytes())
        }
        while true {
            try Task.checkCancellation()
            let response = try await first(below: prefix)
            guard let leader = response.kvs.first else {
                try await awaitCandidate(below: prefix, from: response.header.revision + 1)
                continue
            }
            try await sendLeader(leader, response.header)
            follow: for try await change in member.watch(leader.key, Data(), response.header.revision + 1) {
                for event in change.events {
                    if event.type == .delete { break follow }
                    try await sendLeader(event.kv, change.header)
                }
            }
        }
    }

    private func awaitCandidate(below prefix: Data, from revision: Int64) async throws {
        for try await change in member.watch(prefix, Candidacy.end(of: prefix), revision)
        where change.events.contains(where: { $0.type == .put }) {
            return
        }
        try Task.checkCancellation()
    }
}
