import Base
import Foundation
import MartletAuth
import MartletClientAPI
import MartletEtcdProto
import MartletHTTP2
import MartletMVCC
import MartletMemberCore
import MartletMemberRuntime
import MartletWatch
import NIOCore
import NIOPosix
import Platform
import SwiftProtobuf
import Synchronization
import TestSupport
import Testing

/// `Lock` at a server whose member the test plays.
@Suite(.timeLimit(.minutes(patience.components.seconds / 60)), .needsOwnProcess) struct LockWaitTests {
    private let member = FakeMember()

    /// The next request that the member is asked, but for news that nobody watches any more.
    private func next(_ taken: inout Int) async throws -> ClientRequest {
        var next: ClientRequest?
        _ = await becomesTrue {
            for request in member.submissions.flatMap(\.self).dropFirst(taken) {
                taken += 1
                if case .watch(.leave) = request.body { continue }
                next = request
                break
            }
            return next != nil
        }
        return try #require(next)
    }

    private func answer(_ request: ClientRequest, _ response: any Message) throws {
        member.answer([(request.callID, .success(try response.serializedBytes()))])
    }

    private static func range(_ created: Int64?, at revision: Int64) -> Etcdserverpb_RangeResponse {
        .with {
            $0.header.revision = revision
            if let created {
                $0.kvs = [
                    .with {
                        $0.key = Data("l/\(created)".utf8)
                        $0.createRevision = created
                    }
                ]
            }
        }
    }

    /// The response to a transaction that has found the call's predecessor, or none.
    private static func queue(behind created: Int64?, at revision: Int64) -> Etcdserverpb_TxnResponse {
        .with {
            $0.header.revision = revision
            $0.succeeded = true
            $0.responses = [.with { $0.responseRange = range(created, at: revision) }]
        }
    }

    private func answerWatch(_ request: ClientRequest, _ response: FeedResponse) throws {
        guard case .watch(.revision(let question, _, _)) = request.body else { throw EtcdError.malformedRequest }
        var batch = ResponseBatch()
        let header = ResponseHeader(clusterID: ClusterID(1), memberID: MemberID(1), term: Term(1))
        batch.watches = [.answer(response, to: question, header)]
        member.deliver(batch)
    }

    private func withClient(_ body: (GRPCClientConnection) async throws -> Void) async throws {
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        let server = ClientServer(
            configuration: .init(), member: member, group: group, authentication: passwords,
            processStatistics: { ProcessStatistics() },
            logger: silent)
        let address = try await server.serveClients(at: .tcp(host: "127.0.0.1", port: 0))
        let client = try await GRPCClientConnection.connect(
            host: "127.0.0.1", port: try #require(address?.port), group: group
        ).get()
        try await body(client)
        try await client.close().get()
        await server.shutdown(drain: .zero)
        try await group.shutdownGracefully()
    }

    /// The keys that clients name are checked as in other calls, before the member is asked.
    @Test func refusesEmptyKeys() async throws {
        try await withClient { client in
            // The empty message, and one with an empty `leader`.
            for (path, message, error) in [
                ("v3lockpb.Lock/Unlock", [], EtcdError.emptyKey.message),
                ("v3electionpb.Election/Proclaim", [], #""leader" field must be provided"#),
                ("v3electionpb.Election/Proclaim", [0x0A, 0], EtcdError.emptyKey.message),
                ("v3electionpb.Election/Resign", [], #""leader" field must be provided"#),
                ("v3electionpb.Election/Resign", [0x0A, 0], EtcdError.emptyKey.message),
            ] as [(String, [UInt8], String)] {
                let status = await #expect(throws: GRPCStatus.self, "\(path)") {
                    try await client.call(path: "/" + path, message: message, deadline: .now() + TimeAmount(patience))
                        .get()
                }
                #expect(status?.message == error, "\(path)")
            }
            #expect(member.submissions.isEmpty)
        }
    }

    /// The key would block all behind it for as long as its lease is renewed.
    @Test func theCleanUpOutlastsItsCallAndActsAsRoot() async throws {
        try await withClient { client in
            let request = V3lockpb_LockRequest.with { ($0.name, $0.lease) = (Data("l".utf8), 7) }
            let lock = client.call(path: "/v3lockpb.Lock/Lock", message: try request.serializedBytes() as [UInt8])
            var taken = 0
            try answer(try await next(&taken), Self.queue(behind: 3, at: 5))
            try answerWatch(try await next(&taken), .unavailable(.leaderChanged))
            member.answer([(try await next(&taken).callID, .failure(.timeout))])
            await #expect(throws: GRPCStatus.self) { try await lock.get() }
            let repeated = try await next(&taken)
            guard case .txn(let bytes, .write) = repeated.body else { throw EtcdError.malformedRequest }
            #expect(
                try Etcdserverpb_TxnRequest(serializedBytes: bytes).success.first?.requestDeleteRange.key.count == 3)
            #expect(repeated.credentials == .root)
            try answer(repeated, Etcdserverpb_TxnResponse.with { $0.succeeded = true })
        }
    }

    @Test func theLackOfALeaderGoesFirstAndKeepsItsCode() async throws {
        let error: EtcdError = .noLeader
        member.state.withLock { $0.currentState = MemberState(.cutOff) }
        try await withClient { client in
            for path in ["v3lockpb.Lock/Unlock", "v3electionpb.Election/Proclaim", "v3electionpb.Election/Resign"] {
                let status = await #expect(throws: GRPCStatus.self, "\(path)") {
                    try await client.call(path: "/" + path, message: [], metadata: [("hasleader", "true")]).get()
                }
                #expect(status?.code == error.code.rawValue && status?.message == error.message, "\(path)")
                let malformed = await #expect(throws: GRPCStatus.self, "\(path)") {
                    try await client.call(path: "/" + path, message: [0xFF], metadata: [("hasleader", "true")]).get()
                }
                #expect(malformed?.code == EtcdError.malformedRequest.code.rawValue, "\(path)")
            }
        }
    }

    @Test(
        arguments: ["/v3lockpb.Lock/Lock", "/v3electionpb.Election/Campaign"],
        [EtcdError.tooManyRequests, .retryElsewhere])
    func noRefusalFollowsTheEntryIntoTheQueue(path: String, refusal: EtcdError) async throws {
        try await withClient { client in
            let request = V3lockpb_LockRequest.with { ($0.name, $0.lease) = (Data("l".utf8), 7) }
            let call = client.call(path: path, message: try request.serializedBytes() as [UInt8])
            var taken = 0
            try answer(try await next(&taken), Self.queue(behind: 3, at: 5))
            try answerWatch(try await next(&taken), .unavailable(refusal))
            // The deletion of the key.
            try answer(try await next(&taken), Etcdserverpb_TxnResponse.with { $0.succeeded = true })
            let status = await #expect(throws: GRPCStatus.self) { try await call.get() }
            #expect(status?.message == EtcdError.timeout.message)
        }
    }

    /// Between the look at the keys and the watch a compaction passes the revision from which the watch begins.
    @Test func looksAgainAfterACompaction() async throws {
        try await withClient { try await looksAgain($0) }
    }

    private func looksAgain(_ client: GRPCClientConnection) async throws {
        let request = V3lockpb_LockRequest.with {
            $0.name = Data("l".utf8)
            $0.lease = 7
        }
        let lock = client.call(path: "/v3lockpb.Lock/Lock", message: try request.serializedBytes() as [UInt8])
        var taken = 0
        // Another call came before.
        try answer(try await next(&taken), Self.queue(behind: 3, at: 5))
        try answerWatch(try await next(&taken), .revision(current: 10, compacted: 9, published: 10))
        // Its key has gone meanwhile.
        try answer(try await next(&taken), Self.queue(behind: nil, at: 10))
        let response = try V3lockpb_LockResponse(serializedBytes: try await lock.get())
        #expect(response.key == Data("l/7".utf8) && response.header.revision == 10)
    }
}
