internal import FoundationEssentials
internal import MartletEtcdProto
internal import SwiftProtobuf

/// Implements `v3electionpb.Election` with transactions, ranges and watches.
package struct ElectionService: Sendable {
    private static let notLeader = UnlistedError(.failedPrecondition, "election: not leader")
    private static let noLeader = UnlistedError(.notFound, "election: no leader")
    private static let missingLeader = UnlistedError(.invalidArgument, #""leader" field must be provided"#)

    private let member: LocalMember

    package init(member: LocalMember) { self.member = member }

    /// Waits until the client is the election's leader, and then responds. A call that ends earlier withdraws its
    /// candidacy.
    package func campaign(_ message: [UInt8]) async throws -> [UInt8] {
        let request = try V3electionpb_CampaignRequest(serializedBytes: message)
        let candidacy = try await Candidacy(request.name, value: request.value, lease: request.lease, member)
        let turn: Candidacy.Turn = try await candidacy.awaitTurn()
        return try V3electionpb_CampaignResponse.with {
            // As in etcd, the header is from when the candidate entered the queue, not from when it won.
            $0.header = turn.entered
            $0.leader = .with {
                $0.name = request.name
                $0.key = candidacy.key
                $0.rev = turn.createRevision
                $0.lease = candidacy.lease
            }
        }.serializedBytes()
    }

    func proclaim(_ message: [UInt8]) async throws -> [UInt8] {
        let request = try V3electionpb_ProclaimRequest(serializedBytes: message)
        guard request.hasLeader else { throw Self.missingLeader }
        let response = try await member.txn(
            .with {
                $0.compare = [.createRevision(of: request.leader.key, is: request.leader.rev)]
                $0.success = [.put(request.leader.key, request.value, lease: request.leader.lease)]
            })
        guard response.succeeded else { throw Self.notLeader }
        return try V3electionpb_ProclaimResponse.with { $0.header = response.header }.serializedBytes()
    }

    /// Gives up the election's leadership. The call has no effect if the client is not the leader.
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

    /// Sends the leader, each new value that it proclaims, and its successors, until the call ends.
    func observe(_ message: [UInt8], _ send: @Sendable ([UInt8]) async -> Void) async throws {
        let prefix = try V3electionpb_LeaderRequest(serializedBytes: message).name + Data("/".utf8)
        try await ElectionService(member: member.authenticatedOnce()).observe(below: prefix, send)
    }

    private func observe(below prefix: Data, _ send: @Sendable ([UInt8]) async -> Void) async throws {
        var sent: Mvccpb_KeyValue?
        func sendLeader(_ leader: Mvccpb_KeyValue, _ header: Etcdserverpb_ResponseHeader) async throws {
            // A retried campaign rewrites the leader's key without changing it, so skip such duplicates.
            if let sent,
                (sent.key, sent.createRevision, sent.value) == (leader.key, leader.createRevision, leader.value)
            {
                return
            }
            sent = leader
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
            follow: for try await change in member.watch(leader.key, to: Data(), from: response.header.revision + 1) {
                for event in change.events {
                    if event.type == .delete { break follow }
                    try await sendLeader(event.kv, change.header)
                }
            }
        }
    }

    private func awaitCandidate(below prefix: Data, from revision: Int64) async throws {
        for try await change in member.watch(prefix, to: Candidacy.end(of: prefix), from: revision)
        where change.events.contains(where: { $0.type == .put }) {
            return
        }
        try Task.checkCancellation()
    }
}
