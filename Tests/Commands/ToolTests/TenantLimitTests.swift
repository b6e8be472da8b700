import Foundation
import HTTPTestSupport
import MartletClient
import MartletEtcdProto
import SwiftProtobuf
import TestSupport
import Testing

/// The limit on a tenant's space, as `martletctl tenant` sets it and as clients meet it.
@Suite(.needsOwnProcess) struct TenantLimitTests {
    private static let add = "tenant add ci --prefix=/ci/ --no-password --max-bytes=1MB"
    private static let value = ByteString(String(repeating: "v", count: 100_000))

    /// Puts new keys until the tenant is refused.
    private func fill(_ client: EtcdClient) async {
        let error = await #expect(throws: ClientError.self) {
            for number in 0..<20 { try await client.put("/ci/\(number)", Self.value) }
        }
        #expect(error?.code == .noSpace)
    }

    @Test func theLimitHoldsAfterARestartUntilItIsRemoved() async throws {
        try await RunningMember.with { member in
            try await member.ctl(Self.add).succeeded()
            await fill(member.client)
            await member.server.stop()
            let server = try await TestServer.start(member.server.program, member.server.options)
            let put = "put /ci/new"
            let refused = try await member.ctl(put, input: Self.value.description)
            #expect(refused.errorText.contains("database space exceeded") && refused.errorText.contains("tenant list"))
            #expect(try await member.ctl("put /other", input: Self.value.description).status == 0)
            #expect(try await member.ctl("alarm list").succeeded().isEmpty)
            try await member.ctl("tenant update ci --max-bytes=none").succeeded()
            #expect(try await member.ctl(put, input: Self.value.description).status == 0)
            await server.crash()
        }
    }

    @Test(arguments: [
        ("/v3/kv/put", #"{"key":"L2NpL2s="}"#), ("/v3/lock/lock", #"{"name":"L2NpL2s=","lease":"7"}"#),
    ])
    func aWriteThatWaitsForItsRateEndsWhenItsSocketCloses(path: String, body: String) async throws {
        try await RunningMember.with { member in
            try await member.ctl("tenant add ci --prefix=/ci/ --no-password --write-rate=1").succeeded()
            try await member.client.put("/ci/large", Self.value)
            func waits(_ count: Int) async throws -> Bool {
                try await member.ctl("tenant get ci").succeeded().contains("Waiting writes: \(count)")
            }
            let socket = try await HTTPSocket(port: member.server.options.clientPort)
            try await socket.post(path, body)
            try await eventually { try await waits(1) }
            await socket.close()
            try await eventually { try await waits(0) }
            #expect(try await member.client.get("/ci/k") == nil)
        }
    }

    @Test func theLimitHoldsInNestedTransactions() async throws {
        try await RunningMember.with { member in
            try await member.ctl(Self.add).succeeded()
            await fill(member.client)
            // The put lies in the branch for failure of an inner transaction, whose comparison fails.
            var inner = Etcdserverpb_TxnRequest()
            inner.compare = [
                .with {
                    $0.key = ByteString("absent").data
                    $0.version = 1
                }
            ]
            inner.failure = [
                .with {
                    $0.requestPut.key = ByteString("/ci/nested").data
                    $0.requestPut.value = Self.value.data
                }
            ]
            let outer = Etcdserverpb_TxnRequest.with { $0.success = [.with { $0.requestTxn = inner }] }
            func commit() async throws {
                let _: Etcdserverpb_TxnResponse = try await member.client.call("KV/Txn", outer, as: .change)
            }
            let error = await #expect(throws: ClientError.self) { try await commit() }
            #expect(error?.code == .noSpace)
            try await member.ctl("del /ci/0 /ci/3").succeeded()
            try await commit()
            #expect(try await member.client.get("/ci/nested") != nil)
        }
    }
}
